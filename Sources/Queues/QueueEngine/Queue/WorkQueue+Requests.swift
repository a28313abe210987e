// Calls that a queue leader handles in order and may have to defer: channel requests such as get, consume and purge,
// and appends to a reject-publish queue.
//
// A deferred call blocks those behind it. It may wait for a log read, for confirmation of leadership, or for the
// delivery reservation (the stored bound on delivered offsets) to cover the next message. `.sync` responds once the
// sender's earlier calls are applied, and `.flush` once its dispositions (acks and rejects) are also stored.
//
// A get blocks only other gets, because it can wait indefinitely for memory or for an unreadable message.

import Basics
import Bytes
import Environment
import Records
import ShareGroups

extension WorkQueue {
    func processRequests() {
        serveGets()
        while purge == nil, let (call, broker) = requests.first {
            if broker.isAttached {
                let isFinished = handle(call, of: broker)
                guard isFinished else { return }
            }
            requests.removeFirst()
        }
    }

    private func serveGets() {
        while var reply = gets.first {
            if reply.broker.isAttached {
                guard let response = get(for: reply.broker) else { return }
                reply.response = response
                send(reply)
            }
            gets.removeFirst()
        }
    }

    /// Returns false if the call must wait.
    private func handle(_ call: QueueCall, of broker: AttachedBroker) -> Bool {
        switch call {
        case .append(_, let batch, _, _) where mayWronglyReject(batch): return false
        case .append(let number, let batch, _, let isBestEffort) where !settings.rejectsWhenFull:
            append(batch, as: Append(broker: broker, number: number, isBestEffort: isBestEffort), isRetry: false)
            return true
        case .append(let number, let batch, _, _): return admit(batch, number: number, from: broker)
        case .request(let number, let request): return handle(request, reply: Reply(broker: broker, number: number))
        default: preconditionFailure("only appends and requests belong in the request queue")
        }
    }

    private func handle(_ request: QueueRequest, reply: Reply) -> Bool {
        var reply = reply
        let broker = reply.broker
        switch request {
        case .flush where broker.dispositionCount > broker.storedCount:
            broker.flushRequests.append((broker.dispositionCount, reply.number))
            flush()
            return true
        case .sync, .flush: break
        case .count:
            // Dispatch first, so that the count excludes expired, overflowing and immediately deliverable messages.
            dispatch()
            guard !isAwaitingReservation else { return false }
            markUsed()
            reply.response.readyCount = readyCount
        case .purge:
            reply.response.readyCount = readyCount
            purge = Purge(remaining: .min..<store.end, reply: reply)
            _ = continuePurge()
            return true
        case .consume(let options):
            // Clients expect ready messages immediately after consume-ok.
            if consumers.isEmpty, !options.isBrowser, case .found(let entry) = store.first(), !reserveDelivery(entry) {
                return false
            }
            reply.response = subscribe(options, of: broker)
        case .get:
            gets.append(reply)
            if gets.count == 1 { serveGets() }
            return true
        case .drain(let id):
            guard let consumer = consumer(id, of: broker) ?? browser(id, of: broker) else { break }
            drains.append((consumer, reply))
            return true
        case .checkCapacity(let demand) where !store.hasSpace(for: demand): reply.response.rejection = .diskFull
        case .checkCapacity(let demand) where !settings.mayRejectPublishes || demand.count == 0: break
        case .checkCapacity(let demand):
            guard let backlog = backlogForAdmission(of: (demand.count, demand.bodyBytes)) else { return false }
            guard !fits(demand, after: backlog) else { break }
            let isFinal = isRejectionFinal()
            guard isFinal, !store.isCounting else { return false }
            reply.response.rejection = .full
        case .findMessage, .awaitVisible: preconditionFailure("this request does not involve the queue's state")
        case .prepare, .endCommit, .commit: preconditionFailure("the steps of a commit belong among the changes")
        case .read where broker.defersDeadLetters && !store.admitsDeadLetter(isRetry: false):
            reply.response.rejection = .diskFull
        case .read(let id):
            switch unacked.contains(id) ? store.message(id) : .none {
            case .pending: return false
            case .none: break
            case .found(let entry): reply.response.delivery = DeliveryRun(entry)
            }
        }
        send(reply)
        return true
    }

    /// Responds to the `.drain` requests whose consumers can receive nothing more. They wait outside `requests`, so that
    /// a long scan does not block other calls.
    func finishDrains() {
        guard !drains.isEmpty else { return }
        for (consumer, reply) in exchange(&drains, with: []) {
            if isDrained(consumer) { send(reply) } else { drains.append((consumer, reply)) }
        }
    }

    private func isDrained(_ consumer: LeaderConsumer) -> Bool {
        guard consumer.hasPrefetchCapacity else { return true }
        guard !consumer.options.isBrowser else { return !browsers.contains { $0 === consumer } }
        guard acquisitionLimit == nil, let index = consumers.position(of: consumer), activePositions.contains(index)
        else { return true }
        return readyCount == 0 || consumer.drainedIteration == iteration
    }

    /// Returns nil if the request must wait. At the limit on unacked messages, the response has no message.
    private func get(for broker: AttachedBroker) -> QueueResponse? {
        dispatch()
        guard store.mayDeliver() else { return nil }
        var found: DeliveryRun?
        switch head() {
        case .pending: return nil
        case .none: break
        case .found(let entry):
            // The memory of a large response is counted only once it reaches its connection.
            guard remainingWork > 0 || entry.message.workUnits == 1 || !consumers.isEmpty else { return nil }
            guard checkLimits(toDeliver: entry.message.memoryBytes) else {
                if reachedLimit == .deliveryMemory { return nil }
                break
            }
            guard reserveDelivery(entry) else { return nil }
            let run = DeliveryRun(entry)
            let isAcquired = acquire(run, by: broker, consumer: nil)
            if isAcquired { found = run }
        }
        // Drop expired messages at the new head, so that the count excludes them.
        if found != nil { _ = head() }
        markUsed()
        return QueueResponse(readyCount: readyCount, delivery: found)
    }

    func send(_ reply: Reply) {
        var response = reply.response
        response.consumerCount = consumers.count + store.shareConsumers.count
        emit(.send(.response(number: reply.number, response), to: reply.broker))
    }

    // MARK: Purging

    struct Purge {
        var remaining: Range<Int64>
        let reply: Reply
    }

    /// Does a bounded part of the purge in progress. Returns whether none is left.
    func continuePurge() -> Bool {
        guard let (remaining, reply) = purge.map({ ($0.remaining, $0.reply) }) else { return true }
        releaseRequeuedAtBack(limit: WorkQueue.changesPerIteration)
        guard requeuedAtBack.isEmpty else { return false }
        if let next = store.purge(remaining, limit: WorkQueue.changesPerIteration), next < remaining.upperBound {
            purge?.remaining = next..<remaining.upperBound
            remainingWork = 0
            return false
        }
        purge = nil
        flushes.replies.append(reply)
        flush()
        if !gets.isEmpty { wake(at: now) }
        return true
    }

    // MARK: Batches

    struct AppendState {
        /// The batches in flight, and the messages and bytes that they count toward the length limits.
        var batches = 0
        var count = 0
        var bytes = 0
        /// No batch in flight is below this value of the store's `storedEnd`.
        var storedEnd: Int64 = 0
        /// Until when a rejection waits for the batches in flight.
        var rejectionDeadline: Instant?
        /// Each broker's last batch number. A temporary queue has no log to detect duplicates.
        var lastNumbers: [NodeId: Int64] = [:]
    }

    /// How long another thread may take to report that a batch is stored.
    private static let maxCompletionDelay = Duration.milliseconds(500)

    /// A batch counts both as in flight and as stored until its completion arrives, so a rejection waits for the batches
    /// in flight if the store has grown. The wait is limited, because they may also be stuck behind a stalled follower.
    private func isRejectionFinal() -> Bool {
        let storedEnd = store.storedEnd
        guard appends.count > 0, storedEnd > appends.storedEnd else { return true }
        let deadline = appends.rejectionDeadline ?? now + WorkQueue.maxCompletionDelay
        appends.rejectionDeadline = deadline
        guard hasPassed(deadline) else { return false }
        appends.rejectionDeadline = nil
        appends.storedEnd = storedEnd
        return true
    }

    /// Whether the batch exceeds a limit only by a count that may be too high.
    private func mayWronglyReject(_ batch: ByteSlice) -> Bool {
        guard store.isCounting, let header = RecordBatch(batch)?.header else { return false }
        var demand = QueueDemand()
        demand.count = Int(header.recordCount)
        demand.recordBytes = batch.count
        return backlogForAdmission(of: (demand.count, 0)).map { !fits(demand, after: $0) } ?? true
    }

    /// Appends a batch if all of it fits the queue's limits. Otherwise stores nothing and reports which messages would
    /// fit, for the sender to resend. Returns false while the length is unknown.
    private func admit(_ batch: ByteSlice, number: Int64, from broker: AttachedBroker) -> Bool {
        guard let records = try? records(of: batch) else {
            emit(.send(.appended(number: number, .failed), to: broker))
            return true
        }
        guard var (count, bytes) = backlogForAdmission(of: (records.count, batch.count)) else { return false }
        var fitting: [Int] = []
        var fittingBytes = 0
        var rejected: [Record] = []
        for (index, record) in records.enumerated() {
            let size = record.value?.count ?? 0
            guard count < 0 || count < settings.maxLength && size <= settings.maxBytes - bytes else {
                rejected.append(record)
                continue
            }
            bytes = count < 0 ? 0 : bytes + size
            count += 1
            fittingBytes += size
            fitting.append(index)
        }
        guard rejected.isEmpty else {
            let isFinal = isRejectionFinal()
            guard isFinal else { return false }
            // The commit will be aborted, so its messages must not become dead letters either.
            if RecordBatch(batch)?.header.isTransactional == true { rejected = [] }
            reject(rejected, responding: .appended(number: number, .full(fittingIndices: fitting)), to: broker)
            return true
        }
        append(
            batch, as: Append(broker: broker, number: number, count: fitting.count, bytes: fittingBytes), isRetry: false
        )
        return true
    }

    /// The messages and body bytes that count against the limits, or nil while they are unknown. Messages that consumers
    /// can take immediately bypass the limits, and `count` is negative while such capacity remains.
    private func backlogForAdmission(of added: (count: Int, bytes: Int)) -> (count: Int, bytes: Int)? {
        dispatch()
        // If another thread ends a transaction during the count, its messages count as both invisible and ready. The
        // attempts are limited, because Kafka producers can move the end continuously.
        for _ in 0..<3 {
            let end = store.end
            let backlog = countBacklog(adding: added)
            if store.end == end { return backlog }
        }
        return countBacklog(adding: added)
    }

    private func countBacklog(adding added: (count: Int, bytes: Int)) -> (count: Int, bytes: Int)? {
        let deadLetterCount = settings.retriesDeadLetters ? deadLetters.count - deadLetters.inFlightCount : 0
        let spareCount = settings.maxLength - readyCount - appends.count - deadLetterCount - added.count
        guard let invisible = invisibleSize(exactAbove: spareCount) else { return nil }
        let pendingBytes = appends.bytes + invisible.bytes
        let threshold = settings.maxBytes - pendingBytes - added.bytes
        guard !isAwaitingReservation,
            let readyBytes = settings.maxBytes < .max ? store.readyByteCount(exactAbove: threshold) : 0
        else { return nil }
        let count = readyCount + appends.count + invisible.count + deadLetterCount - immediateCapacity
        return (count, count > 0 ? readyBytes + pendingBytes : 0)
    }

    /// A count up to `threshold` may be too high, so that a queue far from its limit need not read its log.
    private func invisibleSize(exactAbove threshold: Int) -> (count: Int, bytes: Int)? {
        guard settings.rejectsWhenFull else { return (0, 0) }
        let end = store.end
        let offsetCount = Int(max(0, store.storedEnd - end))
        return settings.maxBytes == .max && offsetCount <= threshold ? (offsetCount, 0) : store.invisibleSize()
    }

    private func fits(_ demand: QueueDemand, after backlog: (count: Int, bytes: Int)) -> Bool {
        guard store.admits(demand) else { return false }
        let count = backlog.count + demand.count
        guard settings.rejectsWhenFull, count > 0 else { return true }
        let addedBytes = count >= demand.count ? demand.bodyBytes : demand.bodyBytes / demand.count * count
        return count <= settings.maxLength && addedBytes <= settings.maxBytes - backlog.bytes
    }

    /// How many more messages the consumers could take immediately.
    private var immediateCapacity: Int {
        guard readyCount == 0, acquisitionLimit == nil else { return 0 }
        let maximum = min(WorkQueue.messagesPerIteration, store.maxAcquired - acquiredCount)
        let active = activePositions
        var next = active.lowerBound
        var capacity = 0
        while capacity < maximum, let index = consumers.firstWithPrefetchCapacity(from: next, upTo: active.upperBound) {
            next = index + 1
            let consumer = consumers[index]
            guard consumer.options.selector == nil, credit.hasCredit(consumer.client) else { continue }
            capacity += min(maximum, consumer.prefetchCapacity)
        }
        return min(maximum, capacity)
    }

    /// Dead-letters the records for reject-publish-dlx. It must not wait for memory, which dead letters on their way to
    /// this queue may hold.
    private func reject(_ records: [Record], responding response: QueueEvent, to broker: AttachedBroker) {
        if settings.deadLettersRejectedPublishes {
            let messages = records.map { Message.of($0, in: name) }
            let bytes = messages.reduce(0) { $0 + $1.memoryBytes }
            let hasMemory = memory.allows(bytes, for: .deadLetters)
            memory.reserve(bytes, for: .deadLetters)
            emit(.deadLetterRejected(messages, heldResponse: hasMemory ? nil : (response, broker)))
            guard hasMemory else { return }
        }
        emit(.send(response, to: broker))
    }

    /// Stores a batch without checking limits. Retries to a temporary queue are deduplicated here by batch number; a
    /// log deduplicates by producer sequence.
    func append(_ batch: ByteSlice, as append: Append, isRetry: Bool) {
        if isRetry, appends.lastNumbers[append.broker.node] == append.number {
            return emit(.send(.appended(number: append.number, .stored), to: append.broker))
        }
        if appends.count == 0, append.count > 0 { appends.storedEnd = store.storedEnd }
        if append.count > 0 { appends.rejectionDeadline = nil }
        appends.batches += 1
        appends.count += append.count
        appends.bytes += append.bytes
        emit(.append(batch, append))
    }

    func finish(_ append: Append, result: QueueAppendResult) {
        appends.batches -= 1
        appends.count -= append.count
        appends.bytes -= append.bytes
        if case .stored = result, !store.isDurable { appends.lastNumbers[append.broker.node] = append.number }
        emit(.send(.appended(number: append.number, result), to: append.broker))
    }
}
