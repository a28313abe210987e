// Calls that a queue leader handles in order and may have to defer: channel requests such as get, consume and purge,
// and appends to a reject-publish queue.
//
// A deferred call blocks those behind it. It may wait for a log read, for confirmation of leadership, or for the
// delivery reservation (the stored bound on delivered offsets) to cover the next message. `.sync` responds once the
// sender's earlier calls are applied, and `.flush` once its dispositions (acks and rejects) are also stored.
//
// A get blocks only other gets, because it can wait indefinitely for memory or for an unreadable message.

import Basics
import Environment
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
        case .request(_, let request) where request.observesQueueEnd && store.isCatchingUp: return false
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
            // A deletion with if-empty relies on this count.
            reply.response.readyCount = readyCount + store.unscannedCount + commits.withheld.count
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
            guard let hasRoom = hasRoom(for: demand) else { return false }
            if !hasRoom { reply.response.rejection = .full }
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
        case .none: if store.isCatchingUp { return nil }
        // The message is spared for a consumer.
        case .found(let entry) where hasExpired(entry, awaitedBy: nil): break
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
}

extension QueueRequest {
    /// Whether the result would leave out confirmed messages beyond the store's `end`.
    fileprivate var observesQueueEnd: Bool {
        switch self {
        case .count, .purge, .drain: true
        case .consume(let options): options.isBrowser
        // These can often be answered from the messages below `end`, and wait by themselves otherwise.
        case .get, .checkCapacity: false
        case .sync, .flush, .read, .findMessage, .prepare, .endCommit, .awaitVisible, .commit: false
        }
    }
}
