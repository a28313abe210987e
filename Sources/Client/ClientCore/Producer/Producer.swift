// The producer accumulates records into per-partition batches, sends them, and reports each record's result.
//
// After `send`, a record waits for topic metadata and is then appended to its partition's open batch. The batch closes
// when it is full or stops lingering, and is sent in a Produce request, with backoff between retries. The record
// occupies buffer memory until its result is reported.
//
// Owner: the client's event loop.

import Basics
import Bytes
import Environment
import KafkaConnection
import KafkaProtocol
import Records

package final class Producer {
    /// Per-topic producer state.
    final class Topic {
        var name: String
        var info: TopicInfo?
        var queues: [PartitionQueue] = []
        /// Lower than the number of queues if the topic was created again with fewer partitions.
        var partitionCount = 0
        var sticky = StickyPartition()
        /// Batch size before compression: from the settings, or smaller if the broker rejected batches as too large.
        var batchBytes: Int
        /// The topic's `max.message.bytes`, fetched after a record is rejected as too large.
        var maxMessageBytes: String?
        /// Records waiting for the topic's metadata.
        var recordsAwaitingMetadata: [(record: ProducerRecord, charge: Int, report: DeliveryHandler?)] = []
        var isRequestingMetadata = false
        var isRefreshing = false

        init(_ name: String, batchBytes: Int) {
            self.name = name
            self.batchBytes = batchBytes
        }
    }

    package let client: ClusterClient
    package let settings: ProducerSettings
    /// Bytes of all records that have no result yet.
    package internal(set) var bufferedBytes = 0
    var bufferLimit: BufferLimit
    /// Called for failed records without a handler of their own.
    package var onFailure: ((FailedRecords) -> Void)?
    /// Whether a record that was reported as failed may be in the log, for example because its response was lost.
    package internal(set) var mayHaveStoredFailedRecords = false
    /// With acks=0, set when a flush times out or finds a broken connection, so that sent records may be lost.
    package private(set) var flushError: ClientError?
    var topics: [String: Topic] = [:]
    /// Partitions with undelivered records, in the order they became nonempty.
    var active: [PartitionQueue] = []
    var identity = ProducerIdentity()
    /// Nil for a producer without a transactional id.
    let transaction: ProducerTransaction?
    /// Produce requests in flight for each broker.
    var inFlight: [NodeId: Int] = [:]
    /// The latest connection to each broker that has carried a request with acks=0.
    var unconfirmedWrites: [NodeId: Channel] = [:]
    var isDrainScheduled = false
    var isFlushing = false
    /// Whether the latest `send` had enough records for `ProducerSettings.bulkLinger` to apply.
    private(set) var isBulkLoad = false
    /// Fires when a batch is due, or can be sent again.
    private(set) lazy var timer = EarliestTimer(on: loop) { [weak self] in self?.scheduleDrain() }
    var random: RandomSourceGenerator
    private var capacityWaiters: [() -> Void] = []
    private var flushWaiters: [() -> Void] = []

    package init(_ client: ClusterClient, settings: ProducerSettings) {
        self.client = client
        self.settings = settings
        bufferLimit = BufferLimit(settings)
        random = RandomSourceGenerator(client.environment.random)
        transaction = settings.transactionalId.map { ProducerTransaction(client, id: $0) }
    }

    var loop: any EventLoop { client.loop }

    // MARK: Accepting records

    /// Whether the buffer is full, in which case `send` fails.
    package var isFull: Bool { bufferedBytes >= bufferLimit.bytes }

    /// Sends a record to `topic`. `report` is called once with the result.
    package func send(_ record: ProducerRecord, to topic: String, report: DeliveryHandler? = nil) {
        send([record], to: topic, report: report)
    }

    /// Sends records in order, or fails them all if the buffer is full. `report` is called once per record.
    package func send(_ records: [ProducerRecord], to name: String, report: DeliveryHandler? = nil) {
        send(records, to: name, handlerFor: { _ in report })
    }

    /// Sends records in order, or fails them all if the buffer is full. Each record can have its own handler.
    package func send(_ records: [ProducerRecord], to name: String, handlerFor: (ProducerRecord) -> DeliveryHandler?) {
        loop.assertInside()
        let topic = topic(name)
        let now = client.environment.clock.wallClock
        guard !isFull else {
            let handlers = records.compactMap(handlerFor)
            return loop.runNext { for handler in handlers { handler(.failure(.bufferFull)) } }
        }
        isBulkLoad = records.count >= 100
        let awaitsMetadata = topic.info == nil || !topic.recordsAwaitingMetadata.isEmpty
        for record in records {
            let reservedBytes = record.reservedBytes
            let report = handlerFor(record)
            bufferedBytes += reservedBytes
            if awaitsMetadata {
                topic.recordsAwaitingMetadata.append((record, reservedBytes, report))
            } else {
                appendToBatch(record, reservedBytes: reservedBytes, topic: topic, now: now, report: report)
            }
        }
        guard topic.info != nil else { return requestMetadata(topic) }
        if client.isStale(topic: name) { refresh(topic) }
        scheduleDrain()
    }

    private func topic(_ name: String) -> Topic {
        if let known = topics[name] { return known }
        let fresh = Topic(name, batchBytes: settings.batchBytes)
        topics[name] = fresh
        return fresh
    }

    /// Requests the partitions of a topic, and then moves its waiting records into batches.
    func requestMetadata(_ topic: Topic) {
        guard !topic.isRequestingMetadata else { return }
        topic.isRequestingMetadata = true
        client.topic(topic.name, deadline: loop.now + settings.deliveryTimeout) { [self] result in
            topic.isRequestingMetadata = false
            switch result {
            case .failure(let error): failRecordsAwaitingMetadata(topic, error: error)
            case .success(let info):
                updateTopic(topic, info: info)
                let waiting = topic.recordsAwaitingMetadata
                topic.recordsAwaitingMetadata = []
                let now = client.environment.clock.wallClock
                for record in waiting {
                    appendToBatch(
                        record.record, reservedBytes: record.charge, topic: topic, now: now, report: record.report)
                }
                scheduleDrain()
            }
        }
    }

    /// Fails all records that are waiting for the topic's metadata.
    func failRecordsAwaitingMetadata(_ topic: Topic, error: ClientError) {
        let waiting = topic.recordsAwaitingMetadata
        topic.recordsAwaitingMetadata = []
        if !waiting.isEmpty { transaction?.fail(error) }
        let withoutHandler = waiting.filter { $0.report == nil }.map(\.record)
        if !withoutHandler.isEmpty {
            onFailure?(
                FailedRecords(
                    partition: TopicPartition(topic.name, -1), error: error, count: withoutHandler.count,
                    firstTag: withoutHandler.lazy.compactMap(\.tag).min()))
        }
        for record in waiting { releaseMemory(record.charge) { record.report?(.failure(error)) } }
    }

    func updateTopic(_ topic: Topic, info: TopicInfo) {
        // A topic never shrinks, so a lower count with the same ID comes from a broker with stale metadata.
        let knownCount = topic.info?.id == info.id ? topic.partitionCount : 0
        topic.partitionCount = max(knownCount, info.partitions.count)
        topic.info = info
        topic.sticky.update(info.partitions)
        while topic.queues.count < info.partitions.count {
            topic.queues.append(PartitionQueue(TopicPartition(topic.name, Int32(clamping: topic.queues.count))))
        }
    }

    /// Appends a record to the open batch of its partition.
    private func appendToBatch(
        _ record: ProducerRecord, reservedBytes: Int, topic: Topic, now: Timestamp, report: DeliveryHandler?
    ) {
        guard let number = partition(of: record, topic: topic), (0..<topic.partitionCount).contains(Int(number)) else {
            let reason = "topic '\(topic.name)' has no partition \(record.partition ?? -1)"
            transaction?.fail(.invalid(reason))
            // The partition may have been added since the last metadata refresh.
            refresh(topic)
            if report == nil {
                let partition = TopicPartition(topic.name, record.partition ?? -1)
                onFailure?(FailedRecords(partition: partition, error: .invalid(reason), count: 1, firstTag: record.tag))
            }
            return releaseMemory(reservedBytes) { report?(.failure(.invalid(reason))) }
        }
        openBatch(of: topic.queues[Int(number)], topic: topic, fitting: reservedBytes)
            .append(record, reservedBytes: reservedBytes, now: now, callback: report)
    }

    /// Returns the partition's open batch, or a new one if a record of `reservedBytes` does not fit.
    private func openBatch(of queue: PartitionQueue, topic: Topic, fitting reservedBytes: Int) -> OpenBatch {
        if let open = queue.open {
            if open.builder.byteCount + reservedBytes <= topic.batchBytes, open.recordCount < settings.batchRecords {
                return open
            }
            close(queue)
        }
        if !queue.isActive {
            queue.isActive = true
            active.append(queue)
        }
        // A batch usually resembles the partition's previous one. The right capacity avoids copies as a batch grows,
        // and keeps the batches of many partitions close together in memory.
        let expectedBytes = max(queue.lastBatchBytes + queue.lastBatchBytes / 4, 1024)
        let open = OpenBatch(
            openedAt: loop.now, capacity: max(reservedBytes, min(topic.batchBytes, expectedBytes)),
            isTransactional: settings.transactionalId != nil)
        queue.open = open
        return open
    }

    private func partition(of record: ProducerRecord, topic: Topic) -> Int32? {
        if let partition = record.partition { return partition }
        let count = Int32(clamping: topic.partitionCount)
        guard count > 0 else { return nil }
        if let key = record.key { return Partitioner.partition(ofKey: key, count: count) }
        return count == 1 ? 0 : topic.sticky.choose(random: &random)
    }

    /// Closes the open batch of a partition.
    func close(_ queue: PartitionQueue) {
        guard let open = queue.open else { return }
        queue.open = nil
        queue.lastBatchBytes = open.builder.byteCount
        if let topic = topics[queue.partition.topic], topic.sticky.current == queue.partition.partition {
            topic.sticky.switchPartition(random: &random)
        }
        do throws(CompressionError) {
            let number = queue.reserveNumbers(open.recordCount)
            queue.append(
                try ClosedBatch(
                    open, number: number, deadline: open.openedAt + settings.deliveryTimeout, settings: settings))
        } catch {
            let failure = ClientError.invalid("the producer cannot compress a batch: \(error)")
            report(failure, of: queue.partition, count: open.recordCount, callbacks: open.callbacks, tags: open.tags)
            releaseMemory(open.reservedBytes) {}
        }
    }

    /// Reports records that failed. Records without handlers are reported together.
    func report(
        _ error: ClientError, of partition: TopicPartition, count: Int32,
        callbacks: [(index: Int32, timestamp: Timestamp, handler: DeliveryHandler)], tags: RecordTags
    ) {
        transaction?.fail(error)
        if callbacks.count < count {
            let handled = Set(callbacks.map(\.index))
            let firstTag =
                handled.isEmpty
                ? tags.lowest : (0..<count).lazy.filter { !handled.contains($0) }.compactMap(tags.tag).min()
            onFailure?(
                FailedRecords(
                    partition: partition, error: error, count: Int(count) - callbacks.count, firstTag: firstTag)
            )
        }
        for report in callbacks { report.handler(.failure(error)) }
    }

    // MARK: Memory and flushing

    /// Calls `body` on the event loop once the buffer has capacity.
    package func whenCapacityAvailable(_ body: @escaping () -> Void) {
        guard isFull else { return loop.runNext(body) }
        capacityWaiters.append(body)
    }

    /// Sends all open batches without lingering. Calls `completion` once all records have completed.
    package func flush(_ completion: @escaping () -> Void) {
        let finish = { self.awaitUnconfirmedWrites(completion) }
        guard bufferedBytes > 0 else { return loop.runNext(finish) }
        isFlushing = true
        flushWaiters.append(finish)
        scheduleDrain()
    }

    /// With acks=0, a record completes while it may still be in the connection's send queue, which is discarded if the
    /// process exits. A broker handles requests in order, so a response proves that it has received the earlier ones.
    private func awaitUnconfirmedWrites(_ completion: @escaping () -> Void) {
        let channels = unconfirmedWrites.sorted { $0.key < $1.key }.map(\.value)
        var remaining = channels.count
        guard remaining > 0 else { return completion() }
        for channel in channels {
            let wasOpen = channel.state == .ready
            channel.send(client.pingRequest, timeout: settings.deliveryTimeout) { [self] result in
                if case .failure(let error) = result {
                    recordFlushFailure(channel.closeError ?? error, wasOpen: wasOpen)
                }
                remaining -= 1
                if remaining == 0 { completion() }
            }
        }
    }

    /// `wasOpen` tells whether the connection was open when the flush began.
    private func recordFlushFailure(_ error: ChannelError, wasOpen: Bool) {
        switch error {
        case .timedOut(let address, _): flushError = .timedOut("delivery to \(address)", last: nil)
        case .closed(_, .failed): flushError = .channel(error)
        // `unanswered` would suggest an authentication problem, but acks=0 requests never have responses.
        case .unanswered(let address, _) where wasOpen: flushError = .channel(.closed(address, .endOfStream))
        // Brokers close idle connections gracefully, and a connection that never opened has carried no records.
        default: if wasOpen { flushError = .channel(error) }
        }
    }

    /// Releases buffer memory, calls `notify` to report the results, and then wakes capacity and flush waiters.
    func releaseMemory(_ reservedBytes: Int, notify: () -> Void) {
        bufferedBytes -= reservedBytes
        notify()
        if !isFull, !capacityWaiters.isEmpty {
            let waiting = capacityWaiters
            capacityWaiters = []
            for body in waiting { loop.runNext(body) }
        }
        guard bufferedBytes == 0, !flushWaiters.isEmpty else { return }
        isFlushing = false
        let waiting = flushWaiters
        flushWaiters = []
        for body in waiting { loop.runNext(body) }
    }
}
