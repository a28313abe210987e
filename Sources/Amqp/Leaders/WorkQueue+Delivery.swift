// Which consumer gets which message, and which messages expire or have no room. Only ready messages count for the length, and only the first
// of them is looked at for its expiry.

import Basics
import Environment
import Metadata

extension WorkQueue {
    /// Messages that leave the queue in one turn of the loop, and that wait for their dead letters.
    static let messagesPerTurn = 1000
    /// The time that a consumer is given for a message that has expired while it was stored.
    static let storingMilliseconds: Int64 = 1000

    /// Gives the consumers what they have room for, and keeps the rest within the limits.
    func dispatch() {
        isAwaitingReservation = false
        for _ in 0..<WorkQueue.messagesPerTurn {
            let index = mayHoldMore ? nextTaker() : nil
            switch head(awaitedBy: index.map { takers[$0] }) {
            case .later: return
            case .none: return offeredEnd = store.end
            case .found(let entry):
                guard let index, store.mayDeliver() else {
                    offeredEnd = store.end
                    guard !(isTooLong && drop(entry, .length)) else { continue }
                    return watchExpiry(of: entry)
                }
                let taker = takers[index]
                isAwaitingReservation = !isReserved(entry)
                guard !isAwaitingReservation, hold(entry, by: taker.guest.node, taker) else { return }
                host.leaders.deliver(entry, to: taker)
                // It goes behind the others of its priority.
                if takers.count > 1, !settings.hasOneActiveConsumer { add(takers.remove(at: index)) }
            }
        }
        host.leaders.markDue(queue.id)
    }

    /// Whether the next leader would mark the message as redelivered. If not, the queue works again when that has changed.
    func isReserved(_ entry: QueuedMessage) -> Bool {
        guard let reservation = store.reservation else { return true }
        return !isHandingOver && reservation.covers(entry.id, level: settings.level(of: entry.mark.priority))
    }

    var mayHoldMore: Bool { holds.count + burialCount < store.heldMax }

    /// The consumers that may get messages. The one active consumer of a quorum queue waits for the one that its priority has displaced.
    var activeTakers: ArraySlice<Taker> {
        guard settings.hasOneActiveConsumer else { return takers[...] }
        return settings.kind == .quorum && takers.dropFirst().contains { $0.heldCount > 0 } ? [] : takers.prefix(1)
    }

    private func nextTaker() -> Int? { activeTakers.firstIndex { host.leaders.hasRoom($0, in: queue.id) } }

    func hold(_ entry: QueuedMessage, by node: NodeId, _ taker: Taker?) -> Bool {
        let mark = entry.mark
        guard store.hold(mark) else { return false }
        let former = holds.updateValue(Hold(mark: mark, node: node, consumer: taker?.terms.id ?? 0), forKey: entry.id)
        precondition(former == nil, "a message is held by one broker at a time")
        store.reservation?.recordDelivery(mark.id, level: settings.level(of: mark.priority))
        traffic.delivered.add(1, at: host.loop.now)
        if entry.isRedelivered { traffic.redelivered.add(1, at: host.loop.now) }
        return true
    }

    // MARK: Expiry and length

    func expiry(of entry: QueuedMessage) -> Timestamp? {
        // The record of any other message says what the policy was when it came.
        let ofPolicy = entry.message.source == .kafka ? settings.policyTimeToLive : nil
        let lifetime = min(settings.timeToLive ?? .max, entry.message.timeToLive ?? .max, ofPolicy ?? .max)
        guard lifetime < .max, entry.arrival.milliseconds >= 0 else { return nil }
        return Timestamp(milliseconds: entry.arrival.milliseconds + min(Int64(lifetime), .max - entry.arrival.milliseconds))
    }

    /// The first ready message that has not expired. `taker` has room for it.
    func head(awaitedBy taker: Taker? = nil) -> Lookup {
        for _ in 0..<WorkQueue.messagesPerTurn {
            let first = store.first()
            guard case .found(let entry) = first, let expiry = expiry(of: entry), expiry <= host.node.wallClock else {
                return first
            }
            if let taker, entry.id >= offeredEnd, !entry.isRedelivered, expiry == entry.arrival || hasWaited(taker, for: entry) {
                return first
            }
            guard drop(entry, .expired) else { return .later }
        }
        host.leaders.markDue(queue.id)
        return .later
    }

    /// A message does not expire for a consumer that has waited while it was written and replicated.
    private func hasWaited(_ taker: Taker, for entry: QueuedMessage) -> Bool {
        taker.start <= entry.arrival
            && host.node.wallClock.milliseconds - entry.arrival.milliseconds < WorkQueue.storingMilliseconds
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

    /// Whether the message that leaves next must make room, whatever its priority.
    private var isTooLong: Bool {
        settings.overflow == .dropHead
            && (store.readyCount > settings.countMax || settings.bytesMax < .max && store.readyByteCount() ?? 0 > settings.bytesMax)
    }

    /// Gives up a ready message, unless too many wait for their dead letters.
    private func drop(_ entry: QueuedMessage, _ reason: DeadLetter.Reason) -> Bool {
        guard burials.count < WorkQueue.messagesPerTurn, burialCount < store.heldMax, store.mayDeliver(), store.hold(entry.mark)
        else { return false }
        giveUp([entry.id], reason)
        return true
    }
}
