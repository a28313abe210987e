// A classic or quorum queue at its leader: who holds which message, and what brokers say of them. `WorkQueue+Delivery` hands messages out and
// keeps the limits; `WorkQueue+Questions` takes what may have to wait; `WorkQueue+Burials` sends dead letters.
//
// Rules: a message is held by one broker at a time. A new leader hands nothing out before the brokers have said what their channels hold. A
// disposition takes effect at once, and its broker repeats it to the next leader until it is stored.
//
// Owner: the loop of the queues.

import Basics
import Bytes
import Environment
import Metadata
import Shares

final class WorkQueue: QueueLeader {
    /// A broker that has not answered a roll call by then counts as dead.
    private static let rollCallTime = Duration.seconds(5)
    /// So many dispositions do not wait for the end of their round.
    private static let unstoredMax = 1000
    /// As long as an append may take.
    private static let expiryGrace = Duration.seconds(10)

    struct Hold {
        let mark: MessageMark
        let node: NodeId
        /// 0 after a get.
        let consumer: Int64
    }

    let queue: QueueDefinition
    let store: any QueueStore
    let host: AmqpHost
    let guests = Guests()
    /// The highest priority first, and within one in the order of their turns.
    var takers: [Taker] = []
    var holds: [Int64: Hold] = [:]
    var lastRank: Int64 = 0
    /// The exact delivery bounds that former leaders have sent during the roll call.
    var handovers: [NodeId: DeliveryBounds] = [:]
    /// A consumer has room for the next message, but the delivery bounds do not cover it yet.
    var isAwaitingReservation = false
    private var willReleaseReservation = false
    /// The exact delivery bounds are final, so nothing more is delivered.
    var isHandingOver = false
    private var hasFinishedRollCall = false
    var appendsInFlight = 0
    /// Calls that take effect as soon as the store is open; nil for a broker that is forgotten.
    private var changes: [(node: NodeId, call: (QueueCall, Guest)?)] = []
    /// Calls that also wait for the roll call, and for each other.
    var requests: ArraySlice<(call: QueueCall, guest: Guest)> = []
    /// The brokers that have not answered the roll call.
    private var awaited: Set<NodeId> = []
    private let epoch: LeaderEpoch?
    private var unstoredCount = 0
    /// `StoreRound` has it.
    var willStore = false
    /// Messages that are on their way into the log, and count for the length.
    var appending = (count: 0, bytes: 0)
    /// The last batch of each broker in a temporary queue, which has no log to find repeated ones.
    var lastBatches: [NodeId: Int64] = [:]
    /// Held messages that wait for their dead letters, and the weight of the letters under way.
    var burials: ArraySlice<Burial> = []
    var buryingWeight = 0
    /// Those whose letters were not stored, until the next attempt.
    var keptBurials: [Burial] = []
    var willRepeatBurials = false
    var burialsFailingSince: Instant?
    /// Messages from here on have not had their chance yet, which those with a very short time to live get once.
    var offeredEnd: Int64
    var expiryTimer: (token: TimerToken, time: Timestamp)?
    private var lastUse: Instant
    private var nextUseCheck = Instant.distantFuture
    /// Live brokers that have consumers of the queue and cannot be reached. The queue counts as used until these times.
    private var unreachable: [NodeId: Instant] = [:]
    var hadConsumer = false
    private var wasHeld = false
    private(set) var isClosed = false

    /// With an epoch the brokers are asked what they hold.
    init(_ queue: QueueDefinition, _ store: any QueueStore, rollCall epoch: LeaderEpoch?, _ host: AmqpHost) {
        (self.queue, self.store, self.epoch, self.host) = (queue, store, epoch, host)
        (offeredEnd, lastUse) = (store.end, host.loop.now)
        guard let epoch else {
            // The declare may still wait for other brokers, and ends with a use of the queue.
            if queue.settings.unusedMax != nil { lastUse = lastUse + host.writer.sessionTimeout }
            return
        }
        awaited = Set(host.mailroom.others + [host.nodeId])
        for node in awaited.sorted() { host.mailroom.send(.rollCall(queue: queue.id, epoch), to: node) }
        after(WorkQueue.rollCallTime) { $0.awaited = [] }
    }

    var settings: QueueSettings { queue.settings }
    var consumerCount: Int { takers.count }
    var traffic: QueueTraffic { queue.traffic(at: host.loop.now) }
    var hasEnded: Bool { store.hasEnded }

    /// Runs `action` after `delay`, and then `work`.
    func after(_ delay: Duration, _ action: @escaping (WorkQueue) -> Void) {
        host.after(delay) { [weak self] in
            guard let self, !isClosed else { return }
            action(self)
            host.leaders.markDue(queue.id)
        }
    }

    func receive(_ call: QueueCall, from guest: Guest) {
        switch call {
        case .append(let number, let batch, let isRepeated) where !settings.rejects || isRepeated:
            append(batch, number, isRepeated: isRepeated, from: guest)
        case .append, .ask: requests.append((call, guest))
        case .attach, .dispose, .cancel, .limit: changes.append((guest.node, (call, guest)))
        }
    }

    func forget(_ node: NodeId) {
        // A broker that lives is asked again: the question, or its answer, was dropped.
        if let epoch, awaited.contains(node), host.mailroom.reaches(node) {
            host.mailroom.send(.rollCall(queue: queue.id, epoch), to: node)
        } else {
            awaited.remove(node)
        }
        changes.append((node, nil))
    }

    func markPresent(_ node: NodeId, in epoch: LeaderEpoch) {
        if epoch == self.epoch, awaited.remove(node) != nil { host.leaders.markDue(queue.id) }
    }

    func work() {
        guard store.open() else { return }
        defer { store.rest() }
        for (node, call) in exchange(&changes, with: []) {
            if let (call, guest) = call { apply(call, of: guest) } else { replace(node, by: nil) }
        }
        guard awaited.isEmpty else { return }
        hasFinishedRollCall = true
        if !handovers.isEmpty { for bounds in exchange(&handovers, with: [:]).values { store.reservation?.adopt(bounds) } }
        guard !endIfUnused() else { return }
        let formerUse = lastUse
        answerRequests()
        // The first use of a new queue brings its expiry forward.
        if lastUse < formerUse { host.leaders.markDue(queue.id) }
        dispatch()
        bury()
        if takers.isEmpty { releaseReservationLater() }
    }

    /// A queue without consumers needs no reservation, and without one a crash marks no additional messages.
    private func releaseReservationLater() {
        guard store.reservation?.isActive ?? false, !exchange(&willReleaseReservation, with: true) else { return }
        after(.seconds(1)) { [lastUse] queue in
            queue.willReleaseReservation = false
            if queue.takers.isEmpty, queue.requests.isEmpty, queue.lastUse == lastUse { queue.store.reservation?.release {} }
        }
    }

    func close() {
        isClosed = true
        // The next leader decides anew.
        queue.doomedIn = nil
        if let expiryTimer { host.loop.cancel(expiryTimer.token) }
        store.close()
    }

    // MARK: Changes

    private func apply(_ call: QueueCall, of guest: Guest) {
        switch call {
        case .attach(let attachment): replace(guest.node, by: (guest, attachment))
        case .dispose(let ids, let consumer, let disposition): dispose(ids, disposition, by: guest, consumer)
        case .cancel(let id):
            takers.removeAll { $0.guest === guest && $0.terms.id == id }
            markUsed()
        case .limit(let id, let prefetch): takers.first { $0.guest === guest && $0.terms.id == id }?.terms.prefetch = prefetch
        case .append, .ask: preconditionFailure("requests have their own list")
        }
    }

    /// Replaces all that is known of a broker. What it has held and does not claim comes back.
    private func replace(_ node: NodeId, by new: (guest: Guest, attachment: Attachment)?) {
        var former = holds.filter { $0.value.node == node }
        let order = takers
        takers.removeAll { $0.guest.node == node }
        if takers.count < order.count { markUsed() }
        if let (guest, attachment) = new {
            for (mark, consumer) in attachment.claims where former.removeValue(forKey: mark.id) != nil || store.hold(mark) {
                holds[mark.id] = Hold(mark: mark, node: node, consumer: consumer)
            }
            for terms in attachment.consumers {
                restore(Taker(guest, terms, start: host.node.wallClock), active: hasFinishedRollCall ? order.first : nil)
            }
            for (id, disposition) in attachment.unstored {
                former[id] = nil
                dispose([id], disposition, by: guest, 0)
            }
        }
        if new == nil, host.mailroom.isOnlyUnreachable(node), takers.count < order.count || unreachable[node] != nil {
            // `forget` is repeated while the broker stays unreachable.
            unreachable[node] = host.loop.now + Mailroom.silenceMax * 2
            after(Mailroom.silenceMax * 2) { queue in queue.unreachable = queue.unreachable.filter { $1 > queue.host.loop.now } }
        } else {
            unreachable[node] = nil
        }
        for id in former.keys { holds[id] = nil }
        takeBack(former.values.map(\.mark).sorted { $0.id < $1.id }, wereSent: true)
    }

    private func dispose(_ ids: [Int64], _ disposition: Disposition, by guest: Guest, _ consumer: Int64) {
        var marks: [MessageMark] = []
        for id in ids {
            if let hold = holds[id] {
                // A channel may still have a tag from before the message was given to another. What it has done is done.
                guard disposition.mustBeStored || hold.node == guest.node && hold.consumer == consumer else { continue }
                holds[id] = nil
                marks.append(hold.mark)
            } else if disposition.mustBeStored, case let mark = MessageMark(id: id, bodyCount: 0, priority: nil), store.hold(mark) {
                // A former leader has delivered it, and nobody has it now.
                marks.append(mark)
            }
        }
        switch disposition {
        case .done: store.finish(marks.map(\.id), nil)
        case .rejected:
            if settings.deadLetterExchange != nil { for mark in marks { guest.rejections[mark.id] = guest.disposedCount } }
            giveUp(marks.map(\.id), .rejected)
        case .requeued, .unsent: takeBack(marks, wereSent: disposition == .requeued)
        }
        if disposition.mustBeStored { guest.disposedCount += ids.count }
        if disposition == .done {
            traffic.acknowledged.add(marks.count, at: host.loop.now)
            traffic.finished.add(marks.count, at: host.loop.now)
        }
        storeSoon(ids.count)
    }

    private func takeBack(_ marks: [MessageMark], wereSent: Bool) {
        guard !marks.isEmpty else { return }
        var marks = marks
        let count =
            wereSent && settings.returnsMax < .max
            ? marks.partition { store.deliveryCount($0.id) > settings.returnsMax } : marks.count
        store.release(Array(marks[..<count]), wereSent: wereSent)
        giveUp(marks[count...].map(\.id).sorted(), .returns)
        storeSoon(0)
    }

    // MARK: Storing

    func storeSoon(_ count: Int) {
        guard queue.home == nil else { return storeNow {} }
        unstoredCount += count
        if unstoredCount < WorkQueue.unstoredMax { host.leaders.stores.add(self) } else { storeNow {} }
    }

    /// `then` runs when all changes so far are stored, unless this leader ends before that.
    func storeNow(then: @escaping () -> Void) {
        let disposed = guests.all.map { ($0, $0.rejections.values.min() ?? $0.disposedCount) }
        unstoredCount = 0
        store.store { [self] isStored in
            guard isStored else { return after(.milliseconds(100)) { $0.storeNow(then: then) } }
            for (guest, count) in disposed where count > guest.storedCount {
                guest.storedCount = count
                if queue.home == nil { guest.send(.stored(count: count)) }
                while guest.flushes.first?.count ?? .max <= count { guest.flushes.removeFirst().respond() }
            }
            then()
        }
    }

    // MARK: Use

    /// The time for which the queue may be unused begins anew.
    func markUsed() { lastUse = host.loop.now }

    /// Deletes an auto-delete queue after its last consumer, and one with `x-expires` after that time. Returns whether the queue ends: then
    /// nothing is answered, and those who have asked find it gone.
    private func endIfUnused() -> Bool {
        guard takers.isEmpty, unreachable.isEmpty, !queue.isDoomed else { return queue.isDoomed }
        // What a channel holds after a get is a use of a quorum queue.
        if settings.kind == .quorum, exchange(&wasHeld, with: !holds.isEmpty) || wasHeld { markUsed() }
        let end = settings.unusedMax.map { lastUse + $0 } ?? .distantFuture
        let isWanted = requests.contains { if case .ask(_, .consume) = $0.call { true } else { false } }
        if queue.declaration.isAutoDelete && hadConsumer && !isWanted
            || end <= host.loop.now && requests.isEmpty && !owesDeadLetters(expiredAt: end)
        {
            host.writer.discard([queue])
        } else if end < .distantFuture {
            // A policy may shorten the time.
            let delay = end > host.loop.now ? min(end - host.loop.now, .seconds(60)) : .seconds(1)
            if host.loop.now + delay < nextUseCheck || nextUseCheck <= host.loop.now {
                nextUseCheck = host.loop.now + delay
                after(delay) { _ in }
            }
        }
        return queue.isDoomed
    }

    /// Whether an expired queue must first dead-letter messages. Delay queues expire shortly after their messages, and replication or an
    /// election can reverse that order.
    private func owesDeadLetters(expiredAt end: Instant) -> Bool {
        guard settings.deadLetterExchange != nil else { return false }
        // Publishing is not a use of the queue, so new messages can postpone its end only for a while.
        let awaitsNewMessages = host.loop.now < end + WorkQueue.expiryGrace
        if burialCount > 0 || buryingWeight > 0 || appendsInFlight > 0 && awaitsNewMessages { return true }
        switch store.first() {
        case .none: return false
        case .later: return true
        case .found(let entry):
            guard let due = expiry(of: entry)?.milliseconds else { return false }
            let expiresFirst = due - entry.arrival.milliseconds <= settings.unusedMax?.wholeMilliseconds ?? 0
            return due <= host.node.wallClock.milliseconds + (awaitsNewMessages && expiresFirst ? WorkQueue.storingMilliseconds : 0)
        }
    }
}
