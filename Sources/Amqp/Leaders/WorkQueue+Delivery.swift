// Which consumer gets which message, and which messages expire or have no room. Only ready messages count for the length, and only the first
// of them is looked at for its expiry.

import Basics
import Environment
import Metadata

extension WorkQueue {
    /// Messages that leave the queue in one turn of the loop, and that wait for their dead letters.
    private static let messagesPerTurn = 1000
    /// The weight of the dead letters that are under way.
    static let buryingMax = 1 << 20

    /// Gives the consumers what they have room for, and keeps the rest within the limits.
    func dispatch() {
        for _ in 0..<WorkQueue.messagesPerTurn {
            let index = holds.count < store.heldMax ? nextTaker() : nil
            switch head(isAwaited: index != nil) {
            case .later: return
            case .none: return offeredEnd = store.end
            case .found(let entry):
                guard let index, store.mayDeliver() else {
                    offeredEnd = store.end
                    guard !dropOldest() else { continue }
                    return watchExpiry(of: entry)
                }
                let taker = takers[index]
                guard hold(entry, by: taker.guest.node, taker) else { return }
                host.leaders.deliver(entry, to: taker)
                // It goes behind the others of its priority.
                if takers.count > 1, !settings.hasOneActiveConsumer { add(takers.remove(at: index)) }
            }
        }
        host.leaders.markDue(queue.id)
    }

    private func nextTaker() -> Int? {
        (settings.hasOneActiveConsumer ? takers.prefix(1) : takers[...]).firstIndex { host.leaders.hasRoom($0, in: queue.id) }
    }

    func hold(_ entry: QueuedMessage, by node: NodeId, _ taker: Taker?) -> Bool {
        let mark = entry.mark
        guard store.hold(mark) else { return false }
        let former = holds.updateValue(Hold(mark: mark, node: node, consumer: taker?.terms.id ?? 0), forKey: entry.id)
        precondition(former == nil, "a message is held by one broker at a time")
        traffic.delivered.add(1, at: host.loop.now)
        if entry.isRedelivered { traffic.redelivered.add(1, at: host.loop.now) }
        return true
    }

    // MARK: Expiry and length

    private func expiry(of entry: QueuedMessage) -> Timestamp? {
        let lifetime = min(settings.timeToLive ?? .max, entry.message.timeToLive ?? .max)
        guard lifetime < .max, entry.arrival.milliseconds >= 0 else { return nil }
        return Timestamp(milliseconds: entry.arrival.milliseconds + min(Int64(lifetime), .max - entry.arrival.milliseconds))
    }

    /// The first ready message that has not expired. `isAwaited`: a consumer has room for it.
    func head(isAwaited: Bool = false) -> Lookup {
        for _ in 0..<WorkQueue.messagesPerTurn {
            let first = store.first(isOldest: false)
            guard case .found(let entry) = first, let expiry = expiry(of: entry), expiry <= host.node.wallClock else {
                return first
            }
            if isAwaited, expiry == entry.arrival, entry.id >= offeredEnd, !entry.isRedelivered { return first }
            guard drop(entry, .expired) else { return .later }
        }
        host.leaders.markDue(queue.id)
        return .later
    }

    private func watchExpiry(of entry: QueuedMessage) {
        guard let time = expiry(of: entry), expiryTimer.map({ time < $0.time }) ?? true else { return }
        if let expiryTimer { host.loop.cancel(expiryTimer.token) }
        // The wall clock may be set meanwhile.
        let delay = min(max(time.milliseconds - host.node.wallClock.milliseconds, 1), 60_000)
        let token = host.loop.schedule(at: host.loop.now + .milliseconds(delay)) { [self] in
            expiryTimer = nil
            host.leaders.markDue(queue.id)
        }
        expiryTimer = (token, time)
    }

    /// Returns whether the queue was too long, and has given up a message.
    private func dropOldest() -> Bool {
        guard settings.overflow == .dropHead,
            store.readyCount > settings.countMax || settings.bytesMax < .max && store.readyByteCount() ?? 0 > settings.bytesMax,
            case .found(let oldest) = store.first(isOldest: true)
        else { return false }
        return drop(oldest, .length)
    }

    /// Gives up a ready message, unless too many wait for their dead letters.
    private func drop(_ entry: QueuedMessage, _ reason: DeadLetter.Reason) -> Bool {
        guard burials.count < WorkQueue.messagesPerTurn, store.mayDeliver(), store.hold(entry.mark) else { return false }
        giveUp([entry.id], reason)
        return true
    }

    // MARK: Dead letters

    /// Gives up held messages. They are done when their dead letters are stored.
    func giveUp(_ ids: [Int64], _ reason: DeadLetter.Reason) {
        guard !ids.isEmpty else { return }
        traffic.finished.add(ids.count, at: host.loop.now)
        guard settings.deadLetterExchange == nil else { return burials += ids.map { ($0, reason) } }
        store.finish(ids, reason)
        storeSoon(0)
    }

    func bury() {
        defer { burials.forgetRemoved() }
        while buryingWeight < WorkQueue.buryingMax, let (id, reason) = burials.first {
            switch store.held(id) {
            case .later: return
            case .none: finishBurial(id)
            case .found(let entry):
                let weight = entry.message.weight
                buryingWeight += weight
                host.bury(entry.message, of: queue, reason) { [self] fate in
                    guard !isClosed else { return }
                    buryingWeight -= weight
                    if fate == .failed { after(.seconds(1)) { $0.burials.append((id, reason)) } } else { finishBurial(id) }
                    host.leaders.markDue(queue.id)
                }
            }
            burials.removeFirst()
        }
    }

    private func finishBurial(_ id: Int64) {
        store.finish([id], nil)
        for guest in guests.all { guest.rejections[id] = nil }
        storeSoon(0)
    }
}
