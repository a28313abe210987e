// Implements `x-delayed-message` exchanges. A message with an `x-delay` header is stored in a delay log (a partition of
// the internal topic for its due day). When it is due, that log's leader releases it by calling `route`, which uses the
// bindings at that time. Its record has an extra header, `amqp-wait`:
//
//     virtual host (short string) | exchange (short string) | routing keys, including BCC (short strings)
//
// Topic-backed queues deduplicate by the release's producer ID and sequence number, and the delay log records which
// of them an unfinished release has reached. A temporary queue can get a duplicate if the delay log's leader changes during the release.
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
import Transactions

final class DelayedMessages {
    static let headerName = "amqp-wait"
    /// Messages are added to a delayed batch until it reaches this size.
    private static let targetBatchBytes = 1 << 20
    /// How long a commit's messages wait for a delay log, such as one with a full disk.
    private static let commitTimeout = Duration.seconds(600)
    /// A release that is not retried for this long has moved to another leader.
    private static let progressLifetime = Duration.seconds(300)

    private struct ReleaseId: Hashable {
        var producerId: Int64
        var sequence: Int32
    }

    /// A message in the form in which a delay log stores it.
    struct Scheduled {
        let message: Message
        let due: Timestamp
        let wait: ByteSlice

        var memoryBytes: Int { message.memoryBytes + wait.count }
    }

    private struct Item {
        let scheduled: Scheduled
        let isInCommit: Bool
        let completion: (PublishOutcome) -> Void
    }

    private unowned let engine: LoopEngine
    /// Messages accumulating for each exchange that has a batch in flight.
    private var waiting: [Uuid: Deque<Item>] = [:]
    private var producerId: Int64?
    private var sequence: Int32 = 0
    private var unfinishedReleases: [ReleaseId: DelayedFanout.Progress] = [:]
    private var isSweepScheduled = false

    init(_ engine: LoopEngine) { self.engine = engine }

    // MARK: Storing

    private func dueTime(after delay: Route.Delay) -> Timestamp {
        // Add 1 because the clock truncates to milliseconds.
        Timestamp(milliseconds: engine.node.wallClock.milliseconds + Int64(delay.milliseconds) + 1)
    }

    /// Returns nil if the message's properties become too large.
    func schedule(_ message: Message, delay: Route.Delay) -> Scheduled? {
        var properties = message.properties
        // Negate the delay, as RabbitMQ does, so that the message is not delayed again.
        properties.headers?[Exchange.delayHeader] = .long(-delay.milliseconds)
        var writer = ByteWriter(capacity: 128)
        for name in [delay.exchange.declaration.host, delay.exchange.name] + delay.keys {
            writer.write(shortString: name)
        }
        guard
            let delayedMessage = try? Message(
                exchange: message.exchange, keys: message.keys, properties: properties, body: message.body,
                from: message.source)
        else { return nil }
        return Scheduled(message: delayedMessage, due: dueTime(after: delay), wait: writer.finishSlice())
    }

    func add(_ message: Message, delay: Route.Delay, isInCommit: Bool, completion: @escaping (PublishOutcome) -> Void) {
        guard let scheduled = schedule(message, delay: delay) else { return completion(.failed) }
        let id = delay.exchange.id
        let isFirst = waiting[id] == nil
        waiting[id, default: []].append(Item(scheduled: scheduled, isInCommit: isInCommit, completion: completion))
        if isFirst { engine.after(.zero) { self.send(id) } }
    }

    /// Stores messages that are due on one day, and are released only if `commit` succeeds.
    func store(
        _ messages: ArraySlice<Scheduled>, for target: DelayTarget, in commit: CommitId,
        completion: @escaping (DelayStoreResult) -> Void
    ) {
        var rest = messages
        var memoryBytes = 0
        while memoryBytes < DelayedMessages.targetBatchBytes, let next = rest.popFirst() {
            memoryBytes += next.memoryBytes
        }
        var builder = RecordBatchBuilder(capacity: memoryBytes)
        builder.join(commit, sequence: Int32(clamping: messages.startIndex))
        let batch = finish(builder, with: messages[..<rest.startIndex], for: target)
        engine.delays.store([batch], within: QueueHandle.timeout) { [self, engine] result in
            guard !engine.isClosed else { return }
            guard result == .stored, !rest.isEmpty else { return completion(result) }
            store(rest, for: target, in: commit, completion: completion)
        }
    }

    private func finish(
        _ builder: consuming RecordBatchBuilder, with messages: some Sequence<Scheduled>, for target: DelayTarget
    ) -> DelayedBatch {
        for scheduled in messages {
            let header = RecordHeader(key: DelayedMessages.headerName, value: scheduled.wait)
            Message.append([scheduled.message], to: &builder, at: scheduled.due, adding: [header])
        }
        return DelayedBatch(
            builder.finishUncompressed(), for: target, metadataOffset: engine.table.endOffset,
            sentAt: engine.node.wallClock)
    }

    /// Stores the next batch for exchange `id`. All messages in a batch are due on the same day.
    private func send(_ id: Uuid) {
        guard let first = waiting[id]?.first else {
            waiting[id] = nil
            return
        }
        guard let producerId else {
            return engine.producerIds.next { [self, engine] allocatedId in
                producerId = producerId ?? allocatedId
                guard !engine.isClosed else { return }
                if producerId == nil {
                    finish([], of: id, result: .failed)
                } else {
                    send(id)
                }
            }
        }
        var items: [Item] = []
        var memoryBytes = 0
        while memoryBytes < DelayedMessages.targetBatchBytes, let next = waiting[id]?.first,
            DueDay(of: next.scheduled.due) == DueDay(of: first.scheduled.due)
        {
            items.append(next)
            memoryBytes += next.scheduled.memoryBytes
            waiting[id]?.removeFirst()
        }
        var builder = RecordBatchBuilder(capacity: memoryBytes)
        sequence = BatchHeader.sequence(sequence, advancedBy: 1)
        builder.producerId = producerId
        builder.producerEpoch = 0
        builder.baseSequence = sequence
        let delayedBatch = finish(builder, with: items.map(\.scheduled), for: DelayTarget(exchange: id))
        let timeout = items.contains(where: \.isInCommit) ? DelayedMessages.commitTimeout : QueueHandle.timeout
        engine.delays.store([delayedBatch], within: timeout) { [self, engine] in
            if !engine.isClosed { finish(items, of: id, result: $0) }
        }
    }

    /// A failure also fails the messages queued behind `items`, since each batch would wait for the same timeout.
    /// Those of commits get their own attempt. A refusal affects only the due day of `items`.
    private func finish(_ items: [Item], of id: Uuid, result: DelayStoreResult) {
        let isStored = result == .stored
        var failed: [Item] = []
        if result == .failed {
            // Without a producer ID, there are no `items`, and no attempt is possible.
            for item in waiting.updateValue([], forKey: id) ?? [] {
                if item.isInCommit, !items.isEmpty { waiting[id]?.append(item) } else { failed.append(item) }
            }
        }
        if !isStored {
            engine.logger.warning(
                "connection",
                message:
                    """
                    failed to write delayed AMQP messages to the delay log; publishers in confirm mode receive \
                    basic.nack
                    """,
                atMostEvery: .seconds(10))
        }
        for item in items + failed { item.completion(isStored ? .stored : .failed) }
        // A refusal can be immediate, so calling `send` directly could recurse once for each waiting message.
        if isStored { send(id) } else { engine.after(.zero) { self.send(id) } }
        engine.wake()
    }

    // MARK: Routing

    /// Makes one attempt to route due messages to their queues; see `LoopDelays.Router`.
    func route(_ release: ExchangeRelease, completion: @escaping (DelayReply, Set<Uuid>) -> Void) {
        guard !engine.isClosed, engine.hasControllerSession, engine.table.endOffset >= release.metadataOffset else {
            return completion(.retry, [])
        }
        let exchange: Exchange?
        do {
            exchange = try release.validatedExchange(in: engine.table)
        } catch {
            engine.logger.warning(
                "log",
                message: """
                    delayed messages are damaged; their exchange delivers no others from this delay log until another \
                    replica leads it, or the exchange is deleted
                    """,
                fields: [("partition", release.source), ("reason", "\(error)")], atMostEvery: .seconds(30))
            return completion(.retry, [])
        }
        // Deleting an exchange drops its messages, and ends its jobs.
        guard let exchange else { return completion(.done, []) }
        let id = ReleaseId(producerId: release.batch.header.producerId, sequence: release.batch.header.baseSequence)
        let progress = unfinishedReleases[id] ?? DelayedFanout.Progress(at: engine.loop.now)
        progress.servedDurableQueues.formUnion(release.servedQueues)
        unfinishedReleases[id] = progress
        scheduleSweep()
        // Successors come first, so that a job can be canceled while its queue is full.
        SuccessorWriter.store(for: release, of: exchange, progress: progress, engine: engine) {
            [self, engine] outcome in
            DelayedFanout(release.batch, exchangeId: release.exchangeId, progress: progress, engine: engine) {
                [self] reply in
                if reply == .done, outcome == .stored { unfinishedReleases[id] = nil }
                var served = progress.servedDurableQueues
                // Not kept in `progress`, because another leader may decide otherwise unless the mark is committed.
                if case .diverted(let mark) = outcome { served.insert(mark) }
                completion(outcome == .stored ? reply : .retry, served)
            }.scheduleStep()
        }
    }

    private func scheduleSweep() {
        guard !unfinishedReleases.isEmpty, !isSweepScheduled else { return }
        isSweepScheduled = true
        engine.after(DelayedMessages.progressLifetime) { [self] in
            isSweepScheduled = false
            let now = engine.loop.now
            unfinishedReleases = unfinishedReleases.filter { now - $1.lastUsed < DelayedMessages.progressLifetime }
            scheduleSweep()
        }
    }
}
