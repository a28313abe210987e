// Judges the history of one queue after it has been drained.
//
// - Q1: A confirmed message leaves only by a rule that applies to it: an ack, a reject, its TTL, a length limit, a purge
//   or a deletion. If the queue has dead letters, a discarded message becomes one.
// - Q2: A confirmed message is in the queue, so purges, gets, polls, browsers, counts and length limits see it.
// - Q3: A queue with room accepts.
// - Q4: A waiting consumer is served. One without a prefetch limit loses no message to a TTL or a length limit.
// - Q5: An aborted, uncommitted, delayed or acknowledged message is not delivered, nor one whose own TTL has passed.
// - Q6: Messages are delivered by priority, and then in the order in which they were confirmed.
// - Q7: A message group has one consumer at a time.
// - Q8: Every request is answered.
//
// During a fault, only Q1, Q5, Q8 and the parts of Q2 about browsers and counts apply.

struct QueueRules {
    private static let latency = QueueHistory.latency
    private static let maxWait = 4 * QueueCluster.second
    /// The broker fails a request after 30 seconds, and a commit of unknown outcome after 60.
    private static let maxWaitAfterFault = 100 * QueueCluster.second

    let history: QueueHistory
    let queue: ModelQueue

    private var latency: Int64 { QueueRules.latency }
    private var disturbances: [Period] { history.faults + history.memoryShortages + queue.outages }

    private func isCalm(_ times: ClosedRange<Int64>) -> Bool { !disturbances.contains { $0.overlaps(times) } }

    private func expect(_ condition: Bool, _ rule: String, _ text: @autoclosure () -> String) {
        if !condition { history.recordViolation("\(rule) \(queue.plan.name): \(text())") }
    }

    func check() {
        let possible = queue.messages.map { (size: $0.size, times: possiblyReadyTimes(of: $0)) }
        for message in queue.messages {
            checkVisibility(of: message)
            checkDeparture(of: message, among: possible)
            checkRefusal(of: message, among: possible)
            checkBrowses(for: message)
        }
        let certain = queue.messages.compactMap { message in certainlyReadyTimes(of: message).map { (message, $0) } }
        for (message, times) in certain { checkService(of: message, readyDuring: times) }
        checkCounts(against: certain.map(\.1))
        checkOrder()
        checkGroups()
    }

    static func checkRequests(in history: QueueHistory) {
        for request in history.requests {
            let times = request.period.start...min(request.period.end, history.now)
            let excuses =
                history.faults + (request.queue?.outages ?? [])
                + (request.mayWaitForMemory ? history.memoryShortages : [])
            let limit = excuses.contains { $0.overlaps(times) } ? maxWaitAfterFault : maxWait
            guard times.upperBound - times.lowerBound > limit else { continue }
            history.recordViolation("Q8 the \(request.name) at \(times.lowerBound / 1000) us is not answered in time")
        }
    }

    // MARK: The lists

    /// The time from which no delivery that was lost before `end` can have held a message.
    private func endOfDoubt(before end: Int64) -> Int64 {
        let losses = queue.consumers.filter(\.mayHaveLostMessages).map { consumer in
            switch consumer.kind {
            case .notReading, .shareGroup, .get: (start: consumer.period.start, end: consumer.period.end)
            case .subscription: (start: consumer.period.end, end: consumer.period.end)
            }
        }
        let doubts = losses + disturbances.map { ($0.start, $0.end) }
        return doubts.filter { $0.start <= end }.map { min($0.end, history.now) + latency }.max() ?? 0
    }

    /// Known only in retrospect, from the message's first delivery.
    private func certainlyReadyTimes(of message: ModelMessage) -> ClosedRange<Int64>? {
        guard let readyAt = message.readyAt, let first = message.deliveries.first else { return nil }
        let start = max(readyAt, endOfDoubt(before: first.receivedAt))
        return start <= first.earliest ? start...first.earliest : nil
    }

    /// Whether the message enters the queue after its confirmation, and a fault may have held that up.
    private func mayEnterLate(_ message: ModelMessage, readyAt: Int64) -> Bool {
        let entersLater = message.delay > 0 || message.source == .kafkaTransaction
        return entersLater && history.faults.contains { $0.overlaps(message.sentAt...readyAt) }
    }

    /// Whether the leader may have delivered the message by `end`. During a fault, it can deliver to a consumer that has
    /// ended.
    private func mayBeAcquired(_ message: ModelMessage, by end: Int64) -> Bool {
        let times = message.sentAt...max(message.sentAt, end)
        let start = history.faults.filter { $0.overlaps(times) }.reduce(message.sentAt) { min($0, $1.start) }
        return queue.consumers.contains { $0.period.overlaps(start - latency...times.upperBound) }
    }

    /// Whether no consumer can have had a message that was delivered after `period`, whatever faults there were.
    private func isUntouched(_ message: ModelMessage, during period: Period) -> Bool {
        guard let readyAt = message.readyAt, !message.deliveries.isEmpty else { return false }
        return readyAt <= period.start && !mayEnterLate(message, readyAt: readyAt)
            && !mayBeAcquired(message, by: period.end)
    }

    /// The messages of an open transaction take room too.
    private func possiblyReadyTimes(of message: ModelMessage) -> ClosedRange<Int64> {
        var end = message.deadAt ?? Int64.max
        if let last = message.deliveries.last, let (kind, time) = last.settlement,
            ![.requeue, .uncertainAck].contains(kind),
            isCalm(last.earliest...time + latency)
        {
            end = min(end, last.receivedAt)
        } else if let readyAt = message.readyAt, message.deliveries.isEmpty, message.deadAt == nil {
            let purge = queue.removals.first {
                $0.kind == .purge && $0.period.start >= max(readyAt, endOfDoubt(before: $0.period.end))
            }
            end = purge?.period.end ?? end
        } else if case .nacked(let time) = message.outcome, isCalm(message.sentAt...time) {
            end = time
        } else if case .aborted(let time, _) = message.outcome, isCalm(message.sentAt...time + latency) {
            end = time + latency
        }
        return message.sentAt...max(message.sentAt, end)
    }

    private func isShareGroup(_ consumer: ModelConsumer) -> Bool {
        if case .shareGroup = consumer.kind { true } else { false }
    }

    private typealias Backlog = [(size: Int, times: ClosedRange<Int64>)]

    private func mayExceedLimit(during times: ClosedRange<Int64>, rejecting: Bool, backlog: Backlog) -> Bool {
        let sizes = backlog.filter { $0.times.overlaps(times) }.map(\.size)
        return queue.limits.contains { limits, period in
            period.overlaps(times) && (limits.overflow != .dropHead) == rejecting
                && (sizes.count > limits.length ?? .max || sizes.reduce(0, +) > limits.bytes ?? .max)
        }
    }

    /// Whether a consumer without a prefetch limit was waiting while the message arrived. Share consumers apply TTLs by
    /// their own rules, and a message group waits for its own consumer.
    private func isAwaited(_ message: ModelMessage, until end: Int64) -> Bool {
        let times = message.sentAt...end + latency
        guard isCalm(times), message.group == nil,
            !queue.consumers.contains(where: { isShareGroup($0) && $0.period.overlaps(times) }),
            endOfDoubt(before: times.upperBound) <= message.sentAt
        else { return false }
        return queue.consumers.contains { consumer in
            guard case .subscription(0) = consumer.kind else { return false }
            return consumer.waits.contains { $0.covers(times) }
        }
    }

    // MARK: Rules for one message

    private func checkVisibility(of message: ModelMessage) {
        let name = message.name
        let sightings = [message.deliveries.first?.receivedAt ?? message.deadAt, message.browsedAt]
        guard let seenAt = sightings.compactMap(\.self).min() else { return }
        if case .aborted = message.outcome { expect(false, "Q5", "\(name) is aborted, but was seen") }
        if case .nacked(let time) = message.outcome, isCalm(message.sentAt...time) {
            expect(message.deliveries.isEmpty, "Q5", "\(name) is nacked, but was delivered")
        }
        // The broker's clock has milliseconds.
        let earliest = message.releasedAt.map { $0 + max(0, message.delay - 1_000_000) } ?? .max
        expect(seenAt >= earliest, "Q5", "\(name) was seen before its commit or its due time")
        let commitCount = message.deliveries.count { $0.settlement?.kind == .committedAck }
        expect(commitCount <= 1, "Q5", "two commits have acknowledged \(name)")
        if let time = message.ackStoredAt, isCalm(message.sentAt...time) {
            let isGone = message.deliveries.allSatisfy { $0.receivedAt <= time }
            expect(isGone, "Q5", "\(name) is delivered after its ack was stored")
        }
        for (earlier, later) in zip(message.deliveries, message.deliveries.dropFirst()) {
            let isQuiet = isCalm(message.sentAt...later.receivedAt)
            let isReturned =
                earlier.settlement.map { [.requeue, .uncertainAck].contains($0.kind) }
                ?? (earlier.consumer.period.end <= later.receivedAt)
            expect(isReturned || !isQuiet, "Q5", "\(name) is delivered again without a reason")
            guard let (kind, time) = earlier.settlement, kind == .committedAck else { continue }
            expect(later.earliest < time, "Q5", "\(name) is delivered after its ack was committed")
        }
    }

    private func checkDeparture(of message: ModelMessage, among backlog: Backlog) {
        guard let readyAt = message.readyAt else { return }
        let name = message.name
        let settlements = message.deliveries.compactMap(\.settlement?.kind)
        guard settlements.allSatisfy({ $0 == .requeue || $0 == .reject }) else { return }
        let mayBeRemoved = queue.removals.contains { mayRemove(message, readyAt: readyAt, by: $0) }
        guard message.deadAt != nil || !mayBeRemoved else { return }
        expect(
            message.deadAt != nil || queue.plan.deadLetters == .none, "Q1",
            "\(name) is neither acknowledged nor a dead letter")
        guard !settlements.contains(.reject) else { return }
        let end = message.deadAt ?? history.now
        // A Kafka transaction can use up the TTL of its own messages.
        let isSpared = message.deliveries.isEmpty && isAwaited(message, until: readyAt)
        let mayExpire = message.effectiveTtl.map { message.sentAt + Int64($0 - 1) * 1_000_000 <= end } ?? false
        if mayExpire, !isSpared || message.source == .kafkaTransaction { return }
        guard !isSpared else { return expect(false, "Q4", "\(name) is dropped although a consumer was waiting") }
        // Dead letters that go to a topic can lag, because the broker creates it on demand.
        let isPrompt = queue.plan.deadLetters == .exchange && isCalm(message.sentAt...max(message.sentAt, end))
        let times = (isPrompt ? max(message.sentAt, end - 2 * latency) : message.sentAt)...max(message.sentAt, end)
        // A publish that is resent after a fault can be rejected first and confirmed later.
        let mayBeRejected = !isPrompt && mayExceedLimit(during: times, rejecting: true, backlog: backlog)
        expect(
            mayExceedLimit(during: times, rejecting: false, backlog: backlog) || mayBeRejected && message.deadAt != nil,
            "Q1", "\(name) has left, although no rule applies to it")
    }

    private func mayRemove(
        _ message: ModelMessage, readyAt: Int64, by removal: (kind: ModelQueue.Removal, period: Period)
    ) -> Bool {
        let period = removal.period
        guard message.sentAt <= period.end else { return false }
        guard removal.kind == .deletionIfEmpty, readyAt <= period.start else { return true }
        // Unacked messages and pending dead letters do not count, so the message must have been ready.
        let mayBeDropped =
            message.effectiveTtl != nil || queue.limits.contains { $0.limits.length ?? $0.limits.bytes != nil }
        return mayBeDropped || mayEnterLate(message, readyAt: readyAt)
            || mayBeAcquired(message, by: min(period.end, history.now))
    }

    private func checkRefusal(of message: ModelMessage, among backlog: Backlog) {
        let end: Int64
        switch message.outcome {
        case .nacked(let time), .aborted(let time, isFull: true): end = time
        case .unknown, .confirmed, .aborted: return
        }
        let times = (message.releasedAt ?? message.sentAt)...end
        guard isCalm(times) else { return }
        expect(
            mayExceedLimit(during: times, rejecting: true, backlog: backlog), "Q3",
            "\(message.name) is refused, although the queue has room")
        // Messages that wait for their group's consumer can fill the queue.
        guard !queue.plan.hasGroups else { return }
        expect(!isAwaited(message, until: end), "Q4", "\(message.name) is refused although a consumer was waiting")
    }

    private func checkService(of message: ModelMessage, readyDuring times: ClosedRange<Int64>) {
        let isPurged = queue.removals.contains { times.contains($0.period.start) && times.contains($0.period.end) }
        expect(!isPurged, "Q2", "\(message.name) has survived a purge")
        if let ttl = message.ttl, let first = message.deliveries.first, !isShareGroup(first.consumer) {
            // A consumer that is catching up may suspend expiry for three seconds.
            let maxAge = Int64(ttl) * 1_000_000 + 3 * latency
            expect(times.upperBound - times.lowerBound <= maxAge, "Q5", "\(message.name) has outlived its TTL")
        }
        guard message.group == nil else { return }
        let longestWait = queue.consumers.map { $0.longestIdleWait(during: times) }.max() ?? 0
        expect(longestWait < 2 * latency, "Q4", "\(message.name) is ready beside a waiting consumer")
    }

    /// Browsers also show unacked messages, so lost deliveries raise no doubt.
    private func checkBrowses(for message: ModelMessage) {
        guard let readyAt = message.readyAt, let first = message.deliveries.first else { return }
        guard !mayEnterLate(message, readyAt: readyAt) else { return }
        // A browser skips an expired message, which a waiting consumer may still receive.
        let expiry = message.effectiveTtl.map { message.sentAt + Int64($0 - 1) * 1_000_000 } ?? .max
        for (names, period) in queue.browses where readyAt <= period.start && period.end <= first.earliest {
            guard !queue.outages.contains(where: { $0.overlaps(period.start...period.end) }) else { continue }
            expect(names.contains(message.name) || expiry <= period.end, "Q2", "a browser misses \(message.name)")
        }
    }

    // MARK: Rules for several messages

    private func checkCounts(against ready: [ClosedRange<Int64>]) {
        for (count, period) in queue.counts {
            let least = max(
                ready.count { $0.contains(period.start) && $0.contains(period.end) },
                queue.messages.count { isUntouched($0, during: period) })
            expect(count >= least, "Q2", "\(count) messages are reported while at least \(least) are ready")
            // A consumer may suspend the limit for three seconds after a message has arrived.
            let times = period.start - 5 * latency...period.end
            let maySpare =
                queue.consumers.contains { $0.period.overlaps(times) }
                && queue.messages.contains { times.overlaps($0.sentAt...max($0.sentAt, $0.readyAt ?? history.now)) }
            guard let limits = queue.plan.limits, limits.overflow == .dropHead, let length = limits.length,
                isCalm(times), !maySpare, !queue.plan.isTiered
            else { continue }
            expect(count <= length, "Q2", "\(count) messages are reported with a limit of \(length)")
        }
    }

    private func checkOrder() {
        let delivered = queue.messages.compactMap { message in message.deliveries.first.map { (message, $0) } }
        for (passed, late) in delivered where !isShareGroup(late.consumer) {
            guard let readyAt = passed.readyAt, endOfDoubt(before: late.receivedAt) <= passed.sentAt else { continue }
            let overtaker = delivered.first { other, early in
                let isEarlier =
                    early.consumer === late.consumer ? early.sequence < late.sequence : early.receivedAt < late.earliest
                guard isEarlier, passed.group == nil || passed.group?.id == other.group?.id else { return false }
                let (level, otherLevel) = (passed.priority ?? 0, other.priority ?? 0)
                return level > otherLevel ? readyAt <= early.earliest : level == otherLevel && readyAt <= other.sentAt
            }
            expect(overtaker == nil, "Q6", "\(overtaker?.0.name ?? "") overtakes \(passed.name)")
        }
    }

    private func checkGroups() {
        let deliveries = queue.messages.flatMap { message in
            message.deliveries.compactMap { delivery -> (id: String, delivery: ModelMessage.Delivery)? in
                guard case .subscription = delivery.consumer.kind, let group = message.group else { return nil }
                return (group.id, delivery)
            }
        }
        let closedIds = Set(queue.messages.filter { $0.group?.isLast == true }.compactMap(\.group?.id))
        for (id, held) in deliveries where !closedIds.contains(id) {
            let end = held.settlement?.at ?? min(held.consumer.period.end, history.now)
            guard isCalm(held.earliest...max(held.earliest, end)) else { continue }
            let isShared = deliveries.contains {
                $0.id == id && $0.delivery.consumer !== held.consumer && $0.delivery.sequence > held.sequence
                    && $0.delivery.receivedAt < end
            }
            expect(!isShared, "Q7", "two consumers hold messages of the group \(id)")
        }
    }
}
