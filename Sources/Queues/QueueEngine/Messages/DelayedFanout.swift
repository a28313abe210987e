// One attempt to copy a release, a batch of due messages of an `x-delayed-message` exchange, to its queues. It routes
// the messages in bounded steps, and then keeps only as many copies in flight as the delay log has reserved memory for.
//
// Unroutable messages and those of a deleted exchange are dropped. Temporary queues cannot deduplicate, so they get
// their copies only after all other queues have stored theirs. A temporary queue that is out of memory is
// retried, but one at its length limit loses the message.
//
// Owner: the engine's event loop.

import AmqpEncoding
import Basics
import Bytes
import DataPath
import DelayedDelivery
import Environment
import MetadataService
import Records

final class DelayedFanout {
    /// Shared by the attempts of one release, so that a retry skips the queues that have their copy.
    final class Progress {
        /// Also holds each `SuccessorMark`.
        var servedDurableQueues: Set<Uuid> = []
        fileprivate var servedTemporaryQueues: Set<Uuid> = []
        /// The indices of the messages that served temporary queues had no memory for.
        fileprivate var rejectedMessages: [Uuid: Set<Int>] = [:]
        /// Publishes to temporary queues that have not completed.
        fileprivate var pendingPublishes = 0
        var lastUsed: Instant

        init(at now: Instant) { lastUsed = now }

        fileprivate func needsMessage(_ index: Int, queue id: Uuid) -> Bool {
            guard servedTemporaryQueues.contains(id) else { return !servedDurableQueues.contains(id) }
            return rejectedMessages[id]?.contains(index) ?? false
        }
    }

    /// The messages for one queue. A bitmap keeps a wide fanout of many messages small.
    private struct Copy {
        let queue: QueueDefinition
        var bitmap: [UInt64] = []
        var byteCount = 0

        /// Indices must ascend.
        mutating func add(_ index: Int, byteCount: Int) {
            bitmap += repeatElement(0, count: index / 64 + 1 - bitmap.count)
            bitmap[index / 64] |= 1 << (index % 64)
            self.byteCount += byteCount
        }

        var indices: [Int] {
            var selected: [Int] = []
            for (word, var bits) in bitmap.enumerated() {
                while bits != 0 {
                    selected.append(word * 64 + bits.trailingZeroBitCount)
                    bits &= bits - 1
                }
            }
            return selected
        }
    }

    /// Work is measured in routing steps. Adding a message to a copy counts as one.
    private static let maxWorkPerStep = 20_000
    private static let workPerMessage = 50
    /// A stuck temporary queue must not keep the release's memory from other releases.
    private static let temporaryQueueTimeout = Duration.seconds(1)

    private let engine: LoopEngine
    private let exchangeId: Uuid
    private let header: BatchHeader
    private let progress: Progress
    private let maxInFlightBytes: Int
    /// Nil once the attempt has ended.
    private var completion: ((DelayReply) -> Void)?
    /// Nil once all messages are routed.
    private var reader: RecordReader?
    private var messages: [Message] = []
    private var copies: [Uuid: Copy] = [:]
    /// The queues whose copies have not been sent.
    private var durableQueues: Deque<Uuid> = []
    private var temporaryQueues: Deque<Uuid> = []
    private var inFlight = (count: 0, bytes: 0)
    private var hasFailed = false
    /// If set, publishes of an earlier attempt may yet be rejected, so this attempt cannot complete the release.
    private let overlapsEarlierAttempt: Bool
    private var areDurableQueuesServed = false
    private var isStepScheduled = false

    init(
        _ batch: RecordBatch, exchangeId: Uuid, progress: Progress, engine: LoopEngine,
        completion: @escaping (DelayReply) -> Void
    ) {
        self.engine = engine
        self.exchangeId = exchangeId
        self.progress = progress
        self.completion = completion
        header = batch.header
        maxInFlightBytes = ReleaseMemory(byteCount: header.byteCount, recordCount: Int(header.recordCount)).copyBytes
        reader = try? RecordReader(batch, maxDecompressedBytes: .max)
        hasFailed = reader == nil
        overlapsEarlierAttempt = progress.pendingPublishes > 0
    }

    func scheduleStep() {
        guard completion != nil, !isStepScheduled else { return }
        isStepScheduled = true
        engine.delays.steps.add { [self] in
            isStepScheduled = false
            guard !engine.isClosed else { return finish(.retry) }
            progress.lastUsed = engine.loop.now
            if reader != nil { routeMessages() }
            if reader != nil { scheduleStep() } else { sendCopies() }
            engine.wake()
        }
    }

    private func finish(_ reply: DelayReply) {
        messages = []
        copies = [:]
        completion.take()?(reply)
    }

    // MARK: Routing

    private func routeMessages() {
        var work = 0
        while work < DelayedFanout.maxWorkPerStep {
            guard let record = try? reader?.next() else {
                reader = nil
                return
            }
            guard record.header(SuccessorWriter.forwardHeader) == nil else { continue }
            let message = engine.conventions.released(Message.of(record, in: ""), at: header.baseTimestamp)
            let queues = queues(
                for: message, routingHeader: record.header(DelayedMessages.headerName) ?? .empty, steps: &work)
            for queue in queues where progress.needsMessage(messages.count, queue: queue.id) {
                copies[queue.id, default: enqueueCopy(for: queue)].add(messages.count, byteCount: message.memoryBytes)
            }
            messages.append(message)
            work += DelayedFanout.workPerMessage + queues.count
        }
    }

    private func enqueueCopy(for queue: QueueDefinition) -> Copy {
        if queue.temporaryHome == nil { durableQueues.append(queue.id) } else { temporaryQueues.append(queue.id) }
        return Copy(queue: queue)
    }

    private func queues(for message: Message, routingHeader: ByteSlice, steps: inout Int) -> [QueueDefinition] {
        var reader = FieldReader(routingHeader)
        var names: [ShortString] = []
        while !reader.isAtEnd, let name = try? reader.shortString() { names.append(name) }
        guard names.count > 2, let virtualHost = engine.table.hosts[names[0]],
            let exchange = virtualHost.exchanges[names[1]], exchange.id == exchangeId
        else { return [] }
        let routed = virtualHost.route(
            from: names[1], keys: Array(names[2...]), properties: message.properties, conventions: engine.conventions,
            steps: &steps
        ).queues
        // A binding is deleted with its queue, but a job outlives both.
        guard exchange.isScheduler, message.exchange == exchange.name,
            let name = engine.conventions.queue(ofJob: message), !routed.contains(where: { $0.name == name })
        else { return routed }
        // The job is not unroutable, so an alternate exchange gets no copy.
        if let queue = virtualHost.queues[name] { return exchange.alternate == nil ? routed + [queue] : [queue] }
        if routed.isEmpty {
            engine.logger.warning(
                "log",
                message:
                    "dropped a scheduled message because its queue does not exist; create the queue or remove the job",
                fields: [("vhost", "\(virtualHost.name)"), ("queue", "\(name)")], atMostEvery: .seconds(60))
        }
        return routed
    }

    // MARK: Copying

    /// Tries every queue, even if some fail.
    private func sendCopies() {
        if !areDurableQueuesServed {
            for copy in takeCopies(from: &durableQueues) { append(copy) }
            guard durableQueues.isEmpty, inFlight.count == 0 else { return }
            guard !hasFailed else { return finish(.retry) }
            areDurableQueuesServed = true
        }
        for copy in takeCopies(from: &temporaryQueues) { publish(copy) }
        guard temporaryQueues.isEmpty, inFlight.count == 0 else { return }
        finish(hasFailed || overlapsEarlierAttempt || progress.pendingPublishes > 0 ? .refused : .done)
    }

    /// Returns the next copies that fit, and counts them as in flight.
    private func takeCopies(from queues: inout Deque<Uuid>) -> [Copy] {
        var taken: [Copy] = []
        while inFlight.count < ReleaseMemory.maxConcurrentCopies, let copy = queues.first.flatMap({ copies[$0] }),
            inFlight.count == 0 || inFlight.bytes + copy.byteCount <= maxInFlightBytes
        {
            queues.removeFirst()
            inFlight = (inFlight.count + 1, inFlight.bytes + copy.byteCount)
            taken.append(copy)
        }
        return taken
    }

    private func complete(_ copy: Copy, isStored: Bool) {
        inFlight = (inFlight.count - 1, inFlight.bytes - copy.byteCount)
        hasFailed = hasFailed || !isStored
        scheduleStep()
    }

    private func append(_ copy: Copy) {
        var builder = RecordBatchBuilder(capacity: copy.byteCount)
        builder.producerId = header.producerId
        builder.producerEpoch = 0
        builder.baseSequence = header.baseSequence
        let headers = Message.headers(for: copy.queue)
        Message.append(copy.indices.map { messages[$0] }[...], to: &builder, at: header.baseTimestamp, adding: headers)
        engine.delays.release(
            builder.finishUncompressed(), to: DelayTarget(copy.queue.id, partition: 0), metadataOffset: .zero
        ) { [self] reply in
            if reply == .done { progress.servedDurableQueues.insert(copy.queue.id) }
            complete(copy, isStored: reply == .done)
        }
    }

    private func publish(_ copy: Copy) {
        let queue = copy.queue
        guard !engine.proxy(of: queue).blocksPublishers else { return complete(copy, isStored: false) }
        let selected = copy.indices
        let timed = TimedCompletion(
            on: engine.loop, by: engine.loop.now + DelayedFanout.temporaryQueueTimeout, timeoutValue: false
        ) { [self] in
            complete(copy, isStored: $0)
        }
        var remaining = selected.count
        var isStored = true
        progress.servedTemporaryQueues.insert(queue.id)
        progress.rejectedMessages[queue.id]?.subtract(selected)
        progress.pendingPublishes += remaining
        for index in selected {
            engine.publish(messages[index], to: [queue]) { [progress] outcome in
                if outcome == .failed || outcome == .rejected && !queue.settings.rejectsWhenFull {
                    progress.rejectedMessages[queue.id, default: []].insert(index)
                    isStored = false
                }
                progress.pendingPublishes -= 1
                remaining -= 1
                if remaining == 0 { timed.finish(isStored) }
            }
        }
    }
}
