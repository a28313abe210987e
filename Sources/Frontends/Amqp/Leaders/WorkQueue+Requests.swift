// Calls that a queue leader handles in order and may have to defer: channel requests such as get, consume and purge,
// and appends to a reject-publish queue.
//
// A deferred call blocks those behind it. It may wait for a log read, for confirmation of leadership, or for the
// delivery reservation (the stored bound on delivered offsets) to cover the next message. `.sync` responds once the
// sender's earlier calls are applied, and `.flush` once its dispositions (acks and rejects) are also stored.

import Basics
import Bytes
import Environment
import MetadataService
import Records

extension WorkQueue {
    func processRequests() {
        while let (call, broker) = requests.first, !broker.isAttached || handle(call, of: broker) {
            requests.removeFirst()
        }
    }

    /// Returns false if the call must wait.
    private func handle(_ call: QueueCall, of broker: AttachedBroker) -> Bool {
        switch call {
        case .append(let number, let batch, _): return admit(batch, number: number, from: broker)
        case .request(let number, let request):
            let respond = { [weak self, weak broker] (response: QueueResponse) in
                var response = response
                response.consumerCount = self?.consumers.count ?? 0
                broker?.send(.response(number: number, response))
            }
            return handleRequest(request, of: broker, respond: respond)
        default: preconditionFailure("only appends and requests belong in the request queue")
        }
    }

    private func handleRequest(
        _ request: QueueRequest, of broker: AttachedBroker, respond: @escaping (QueueResponse) -> Void
    ) -> Bool {
        switch request {
        case .flush where broker.dispositionCount > broker.storedCount:
            broker.flushes.append((broker.dispositionCount, { respond(QueueResponse()) }))
            flushNow {}
        case .sync, .flush: respond(QueueResponse())
        case .count:
            // Dispatch first, so that the count excludes expired, overflowing and immediately deliverable messages.
            dispatch()
            guard !isAwaitingReservation else { return false }
            markUsed()
            respond(QueueResponse(readyCount: store.readyCount))
        case .purge:
            let count = store.readyCount
            store.purge()
            flushNow { respond(QueueResponse(readyCount: count)) }
        case .consume(let options):
            // Clients expect ready messages immediately after consume-ok.
            if case .found(let entry) = store.first(), !reserveDelivery(entry) { return false }
            respond(subscribe(options, of: broker))
        case .get:
            dispatch()
            guard store.mayDeliver() else { return false }
            var found: QueuedMessage?
            switch canAcquireMore ? head() : .none {
            case .pending: return false
            case .none: break
            case .found(let entry):
                guard reserveDelivery(entry) else { return false }
                found = acquire(entry, by: broker.node, consumer: nil) ? entry : nil
            }
            // Drop expired messages at the new head, so that the count excludes them.
            if found != nil { _ = head() }
            markUsed()
            respond(QueueResponse(readyCount: store.readyCount, entry: found))
        }
        return true
    }

    // MARK: Batches

    /// Appends a batch if all of it fits the queue's limits. Otherwise stores nothing and reports which messages would
    /// fit, for the sender to resend. Returns false while the length is unknown.
    private func admit(_ batch: ByteSlice, number: Int64, from broker: AttachedBroker) -> Bool {
        dispatch()
        guard !isAwaitingReservation, let readyBytes = settings.maxBytes < .max ? store.readyByteCount() : 0 else {
            return false
        }
        // Messages that consumers can take immediately bypass the limits. `count` is negative while such capacity
        // remains.
        var count =
            store.readyCount + appending.count - consumerCapacity
            + (settings.retriesDeadLetters ? pendingDeadLetterCount : 0)
        var bytes = count > 0 ? readyBytes + appending.bytes : 0
        var fitting: [Int] = []
        var fittingBytes = 0
        var rejected: [Record] = []
        for (index, record) in records(of: batch).enumerated() {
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
            reject(rejected) { broker.send(.appended(number: number, .full(fittingIndices: fitting))) }
            return true
        }
        append(batch, number: number, reserving: (fitting.count, fittingBytes), isRetry: false, from: broker)
        return true
    }

    /// How many more messages the consumers could take immediately.
    private var consumerCapacity: Int {
        guard store.readyCount == 0 else { return 0 }
        let maximum = min(
            WorkQueue.messagesPerIteration, max(0, store.maxAcquired - unacked.count - pendingDeadLetterCount))
        let available = activeConsumers.lazy.filter { self.engine.leaders.hasCapacity($0, in: self.queue.id) }
        return min(
            maximum,
            available.reduce(0) { $0 + ($1.options.prefetch == 0 ? maximum : $1.options.prefetch - $1.unackedCount) })
    }

    /// Dead-letters rejected records for reject-publish-dlx. If too many dead letters are in flight, the callback waits
    /// for these, to apply backpressure.
    private func reject(_ records: [Record], completion: @escaping () -> Void) {
        guard settings.overflow == .rejectPublishDLX else { return completion() }
        let mustWait = deadLetterBytesInFlight >= WorkQueue.maxDeadLetterBytes
        gather(records.map { Message.of($0, in: queue.name) }) { message, done in
            deadLetterBytesInFlight += message.memoryBytes
            if settings.deadLetterExchange != nil { engine.countDeadLetter(in: queue, reason: .maxLength) }
            let (deadLetter, route) =
                engine.deadLetter(of: message, in: queue, reason: .maxLength) ?? (message, Route(queues: []))
            engine.publish(deadLetter, by: route) { [self] _ in
                deadLetterBytesInFlight -= message.memoryBytes
                done(())
                engine.leaders.markDue(queue.id)
            }
        } completion: { (_: [Void]) in
            if mustWait { completion() }
        }
        if !mustWait { completion() }
    }

    /// Stores a batch without checking limits. `reserving` counts toward the queue length until the append completes.
    /// Retries to a temporary queue are deduplicated here by batch number; a log deduplicates by producer sequence.
    func append(
        _ batch: ByteSlice, number: Int64, reserving: (count: Int, bytes: Int) = (0, 0), isRetry: Bool,
        from broker: AttachedBroker
    ) {
        if isRetry, lastBatches[broker.node] == number { return broker.send(.appended(number: number, .stored)) }
        appending = (appending.count + reserving.count, appending.bytes + reserving.bytes)
        appendsInFlight += 1
        store.append(batch) { [self] result in
            appendsInFlight -= 1
            appending = (appending.count - reserving.count, appending.bytes - reserving.bytes)
            if case .stored = result, queue.temporaryHome != nil { lastBatches[broker.node] = number }
            queue.countAppend(batch, result: result, at: engine.loop.now)
            broker.send(.appended(number: number, result))
            engine.leaders.markDue(queue.id)
        }
    }
}
