// The leader of a RabbitMQ-style stream: a log that each consumer reads from its own offset. Acknowledgements only free
// prefetch capacity, which `AttachedBroker` tracks; they remove nothing. Offsets are not stored: each consumer's broker
// sends them when it attaches to a new leader.
//
// Owner: the queue's event loop.

import Bytes
import Basics
import ClusterImage
import Configuration
import Controller
import DataPath
import Environment
import KafkaProtocol
import Log
import MetadataService
import Partitions
import Records
import ReplicaManagement

final class StreamLeader: QueueLeader {
    /// Offsets that a consumer advances per event-loop iteration.
    private static let offsetsPerIteration = 1000

    /// The topic setting that records which retention a policy has applied.
    private static let policyKey = TopicKeys.amqpPolicy.name

    private let log: QueueLog
    private let traffic: QueueTraffic
    private let engine: LoopEngine
    let attachedBrokers = AttachedBrokers()
    let length: StreamLength
    /// The consumers, each with its next offset.
    private var readers: [(consumer: LeaderConsumer, next: Int64)] = []
    /// The `.drain` requests that wait for their consumers.
    private var drains: [(consumer: Int64, broker: AttachedBroker, number: Int64)] = []
    private var reachedLimit: QueueLimit?
    private var isUpdatingRetention = false

    init(log: QueueLog, traffic: QueueTraffic, engine: LoopEngine) {
        self.log = log
        self.traffic = traffic
        self.engine = engine
        length = StreamLength(log, engine: engine)
    }

    private var queue: QueueDefinition { log.queue }
    var logCommits: LogCommits? { log.commits }
    var hasEnded: Bool { log.hasEnded }
    var consumerCount: Int { readers.count }

    func update(_ queue: QueueDefinition) { log.queue = queue }

    func receive(_ call: QueueCall, from broker: AttachedBroker) {
        func leaderConsumer(_ id: Int64) -> LeaderConsumer? {
            readers.first { $0.consumer.broker === broker && $0.consumer.options.id == id }?.consumer
        }
        let send = { [self] event in engine.leaders.send(event, of: queue.id, to: broker) }
        broker.countUnacked(in: call)
        switch call {
        case .attach(let attachment):
            removeBroker(broker.node, loss: .restarted)
            for options in attachment.consumers {
                if case .offset(let next) = options.start {
                    readers.append(
                        (LeaderConsumer(broker, options: options, registeredAt: engine.node.wallClock), next))
                }
            }
        case .append(let number, let batch, _, _):
            log.append(batch) { [self] result in
                traffic.countAppend(batch, result: result, at: engine.loop.now)
                send(.appended(number: number, result))
            }
        case .settle, .detachDelivery: break
        case .cancel(let id): readers.removeAll { $0.consumer.broker === broker && $0.consumer.options.id == id }
        case .setPrefetch(let id, let prefetch): leaderConsumer(id)?.options.prefetch = prefetch
        case .request(let number, .consume(let options)):
            resolveStartOffset(options.start, for: broker) { [self] start in
                guard broker.isAttached else { return }
                let hasCapacity = readers.count < LeaderConsumer.maxPerQueue
                if hasCapacity {
                    readers.append(
                        (LeaderConsumer(broker, options: options, registeredAt: engine.node.wallClock), start))
                }
                send(
                    .response(
                        number: number, QueueResponse(start: start, rejection: hasCapacity ? nil : .tooManyConsumers)))
                engine.leaders.markDue(queue.id)
            }
        case .request(let number, .drain(let id)): drains.append((id, broker, number))
        case .request(let number, .checkCapacity(let demand))
        where !log.replica.directory.hasSpace(for: demand.recordBytes):
            send(.response(number: number, QueueResponse(rejection: .diskFull)))
        case .request(let number, .count), .request(let number, .purge), .request(let number, .get):
            send(.response(number: number, QueueResponse(readyCount: length.count(), consumerCount: readers.count)))
        case .request(let number, _): send(.response(number: number, QueueResponse(consumerCount: readers.count)))
        }
    }

    /// Resolves `x-stream-offset`. `.last` is the start of the last batch.
    private func resolveStartOffset(
        _ start: StreamStart, for broker: AttachedBroker, completion: @escaping (Int64) -> Void
    ) {
        let end = max(log.end, log.start, log.epochStart)
        let partitionLog = log.replica.log
        let limit = Offset(end)
        switch start {
        case .next: completion(end)
        case .offset(let offset): completion(min(max(offset, log.start), end))
        case .last:
            search(on: .reads, for: broker) {
                try partitionLog.startOfLastMessageBatch(below: limit)
            } completion: {
                completion($0?.rawValue ?? end)
            }
        case .time(let time):
            search(on: .searches, for: broker) {
                try partitionLog.firstOffset(atOrAfter: time, limit: limit)?.offset
            } completion: {
                completion($0?.rawValue ?? end)
            }
        }
    }

    /// Repeats a failed search until the broker's request times out, because any other start offset could skip messages.
    private func search(
        on workload: LogWorkload, for broker: AttachedBroker, _ work: @escaping @Sendable () throws -> Offset?,
        completion: @escaping (Offset?) -> Void
    ) {
        engine.context.runOnPool(for: workload, of: log.replica) {
            Result(catching: work)
        } completion: { [self] result in
            guard !engine.isClosed, !hasEnded, broker.isAttached else { return }
            let delay: Duration
            switch result {
            case .success(let offset): return completion(offset)
            case .failure(LogReadError.storage(.notDownloaded)), .failure(StorageError.notDownloaded):
                delay = LoopContext.remoteRetryDelay
            case .failure(let error):
                delay = .seconds(1)
                engine.logger.warning(
                    "share", message: "cannot find the start offset of a stream consumer; retrying",
                    fields: [("partition", "\(log.replica.id)"), ("reason", "\(error)")], atMostEvery: .seconds(60))
            }
            engine.after(delay) { self.search(on: workload, for: broker, work, completion: completion) }
        }
    }

    func removeBroker(_ node: NodeId, loss: WorkQueue.BrokerLoss) {
        readers.removeAll { $0.consumer.broker.node == node }
    }

    func markReattached(_ node: NodeId, in epoch: LeaderEpoch) {}

    /// Sets the topic's retention from the policy, and restores the declared retention when no policy applies.
    private func applyRetentionPolicy() {
        guard !isUpdatingRetention, let topic = engine.context.view.image.topics[queue.id]?.name else { return }
        let effective = queue.settings
        let declared = queue.declared
        let policyMarker =
            effective.maxAge == declared.maxAge && effective.maxBytes == declared.maxBytes
            ? nil : "\(effective.maxAge ?? -1) \(effective.maxBytes)"
        guard engine.context.view.image.configuration(.topic, name: topic)[StreamLeader.policyKey] != policyMarker
        else { return }
        let values = [
            (StreamLeader.policyKey, policyMarker), ("retention.ms", "\(effective.maxAge ?? -1)"),
            ("retention.bytes", "\(effective.maxBytes < .max ? effective.maxBytes : -1)"),
        ]
        let request = IncrementalAlterConfigsRequest { request in
            request.resources = [
                .init {
                    $0.resourceType = ConfigurationResource.Kind.topic.rawValue
                    $0.resourceName = topic
                }
            ]
            request.resources[0].configs = values.map { key, value in
                .init {
                    $0.name = key
                    $0.value = value
                    $0.configOperation = (value == nil ? ConfigurationChange.Operation.delete : .set).rawValue
                }
            }
        }
        isUpdatingRetention = true
        engine.node.sendToController(request, timeout: .seconds(30), on: engine.loop) { [self] _ in
            engine.after(.seconds(1)) { [self] in
                isUpdatingRetention = false
                engine.leaders.markDue(queue.id)
            }
        }
    }

    func process() {
        applyRetentionPolicy()
        defer { finishDrains() }
        guard !readers.isEmpty else { return engine.leaders.heldUp.remove(queue.id) }
        let before = readers.map(\.next)
        log.watch(above: log.replica.highWatermark.rawValue)
        let end = log.end
        for index in readers.indices {
            readers[index].next = serve(readers[index].consumer, from: readers[index].next, upTo: end)
        }
        engine.leaders.heldUp.set(reachedLimit.take(), for: queue, hasProgressed: readers.map(\.next) != before)
    }

    private func finishDrains() {
        for drain in exchange(&drains, with: []) {
            let reader = readers.first {
                $0.consumer.broker === drain.broker && $0.consumer.options.id == drain.consumer
            }
            if let reader, reader.consumer.hasPrefetchCapacity, reader.next < log.end {
                drains.append(drain)
            } else {
                engine.leaders.send(.response(number: drain.number, QueueResponse()), of: queue.id, to: drain.broker)
            }
        }
    }

    /// Delivers messages while the consumer has capacity, and returns its next offset.
    private func serve(_ consumer: LeaderConsumer, from first: Int64, upTo end: Int64) -> Int64 {
        let credit = engine.leaders.credit
        var next = max(first, log.start)
        var allowance = max(1, min(StreamLeader.offsetsPerIteration, WorkMeter.unitsPerSlice / readers.count))
        while allowance > 0 {
            allowance -= 1
            guard next < end, consumer.hasPrefetchCapacity else { return next }
            guard credit.hasCredit(consumer.client) else {
                engine.leaders.wake(queue.id, onCreditFrom: consumer.client)
                return next
            }
            switch log.message(at: next) {
            case .pending:
                if log.isAwaitingMemory { reachedLimit = .readMemory }
                return next
            case .none: break
            case .found(let entry):
                if let selector = consumer.options.selector {
                    // The loop has already deducted one unit.
                    let before = allowance + 1
                    allowance = before - scanCost(bodyBytes: entry.message.body.count)
                    let isSelected = log.matches(entry, selector: selector, allowance: &allowance)
                    engine.work.spend(before - allowance)
                    guard isSelected else { break }
                }
                guard credit.hasMemory(for: entry.message.memoryBytes) else {
                    reachedLimit = .deliveryMemory
                    return next
                }
                engine.work.spend(entry.message.workUnits)
                traffic.lastUse = engine.loop.now
                traffic.delivered.add(1, at: engine.loop.now)
                engine.leaders.send(
                    credit.delivery(of: DeliveryRun(entry), to: consumer), of: queue.id, to: consumer.broker)
            }
            next += 1
        }
        engine.leaders.markDue(queue.id)
        return next
    }

    func close() {
        length.close()
        log.close()
    }
}

extension PartitionLog {
    /// Passes over a bounded number of transaction markers and aborted batches. Blocks on disk I/O.
    fileprivate func startOfLastMessageBatch(below limit: Offset) throws -> Offset? {
        var end = limit
        for _ in 0..<1000 {
            guard end > startOffset,
                let batch = try batches(from: end + -1, limit: end, maxRecords: 1, maxBytes: 1, access: .mayBlock).first
            else { return nil }
            let start = batch.header.baseOffset
            let aborted = try batch.header.isTransactional ? abortedTransactions(in: start..<end) : []
            guard batch.header.isSkipped(by: aborted) else { return start }
            end = start
        }
        return end
    }
}
