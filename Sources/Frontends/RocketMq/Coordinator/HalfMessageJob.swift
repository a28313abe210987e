// Performs a task of `HalfMessages`: reads the message from the coordinator's log, and then asks a producer for its outcome
// or appends it to a topic.
//
// Owner: the coordinator's event loop.

import Acl
import Authorization
import Basics
import Bytes
import ClusterImage
import CoordinatorKit
import CoordinatorRuntime
import DataPath
import Environment
import KafkaProtocol
import MetadataService
import Monitoring
import Records
import Remoting
import ReplicaManagement

struct HalfMessageJob {
    private typealias Finish = (HalfMessages.Outcome) -> Void

    private let task: HalfMessages.Task
    private let leadership: CoordinatorLeadership
    private let frontend: LoopRocketMq

    init(_ task: HalfMessages.Task, leadership: CoordinatorLeadership, frontend: LoopRocketMq) {
        self.task = task
        self.leadership = leadership
        self.frontend = frontend
    }

    private var context: LoopContext { frontend.context }

    func start() {
        guard task.half.phase == .undecided else { return read(then: append) }
        guard let producer = chooseProducer() else { return report(.noProducer) }
        read { value, record, finish in ask(producer, about: record, value: value, finish: finish) }
    }

    private func report(_ outcome: HalfMessages.Outcome) {
        let operation = CoordinatorOperation<RocketMqCoordinator>(
            { [task] in $0.finish(task, outcome: outcome, token: $1, moment: $2) }, onReply: { _ in })
        frontend.coordinators.submit(task.half.producerGroup, operation: operation)
    }

    private func read(then next: @escaping (RocketMqHalfValue, Record, @escaping Finish) -> Void) {
        // The stored record, and its copy in a batch or frame.
        context.memoryGrants.reserve(2 * task.half.byteCount, for: .delayedReleases) { grant in
            let finish: Finish = { outcome in
                context.memoryGrants.release(grant)
                report(outcome)
            }
            guard let replica = frontend.coordinators.replica(leadership), let offset = task.half.offset else {
                return finish(.failed)
            }
            frontend.reader.firstRecord(in: replica, from: offset) { result in
                guard case .success(let stored?) = result, let key = stored.key,
                    case .half(task.id, let value?) = try? RocketMqRecord(key: key, value: stored.value),
                    let record = try? Record(soleRecordOf: value.record)
                else { return finish(.failed) }
                next(value, record, finish)
            }
        }
    }

    // MARK: Asking a producer

    /// A check contains the message, and anybody can claim a producer group, so the producer must be one that may write
    /// to the topic. Successive checks go to different producers.
    private func chooseProducer() -> ClientDirectory.Client? {
        let producers = frontend.server.clients.producers(of: task.half.producerGroup).filter { producer in
            frontend.node.access?.client(producer.principal, host: producer.host, image: context.view.image)
                .mayPerform(.write, on: Resource(.topic, name: task.half.topic)) ?? true
        }
        guard !producers.isEmpty else { return nil }
        return producers[(Int(task.id % 1024) + task.half.checkCount) % producers.count]
    }

    private func ask(
        _ producer: ClientDirectory.Client, about record: Record, value: RocketMqHalfValue, finish: @escaping Finish
    ) {
        guard let topic = WireTopic(stored: value.topic) else { return finish(.refused) }
        var half = MessageRecord(copying: record, origin: record.origin)
        half[Property.isHalf] = ByteSlice("true".utf8)
        half[Property.producerGroup] = ByteSlice(value.producerGroup.utf8)
        half["TRANSACTION_CHECK_TIMES"] = ByteSlice("\(task.half.checkCount + 1)".utf8)
        guard let annotated = try? Record(soleRecordOf: half.batch(at: record.timestamp).bytes) else {
            return finish(.failed)
        }
        let storeHost = frontend.routes.storeHost
        let source = MessageSource(
            topic: topic, partition: TopicIdPartition(.zero, partition: value.partition), storeHost: storeHost)
        var message = source.message(annotated)
        message.position = task.id
        let id = message.properties[Property.uniqueKey]?.string ?? ""
        let fields: RemotingFields = [
            "commitLogOffset": "\(task.id)", "tranStateTableOffset": "0", "msgId": id, "transactionId": id,
            "offsetMsgId": storeHost.offsetMessageId(of: task.id), "topic": topic.wireName, "bname": Routes.name,
        ]
        let done = Confined(finish, to: context.loop)
        frontend.server.notify(
            producer.connection, code: .checkTransaction, fields: fields, body: DeliveredMessage.encode([message])
        ) {
            isSent in done.confinement.post { done.value(isSent ? .asked : .noProducer) }
        }
    }

    // MARK: Appending

    private func append(_ value: RocketMqHalfValue, record: Record, finish: @escaping Finish) {
        var copy = MessageRecord(copying: record, origin: record.origin)
        guard task.half.phase == .committed else {
            copy[Property.realTopic] = ByteSlice((WireTopic(stored: value.topic)?.wireName ?? value.topic).utf8)
            return abandon(copy, finish: finish)
        }
        guard let topic = context.view.topic(value.topic), topic.image.partitions[value.partition] != nil else {
            return finish(.refused)
        }
        frontend.writers.append([copy], to: TopicIdPartition(topic.id, partition: value.partition)) { result in
            guard case .failure(let refusal) = result else { return finish(.appended) }
            log("cannot append a committed RocketMQ message", reason: refusal.reason)
            finish(refusal.code == .unavailable ? .failed : .refused)
        }
    }

    private func abandon(_ record: MessageRecord, finish: @escaping Finish) {
        let handle = { (result: Result<PartitionWriters.Appended, Refusal>) in
            guard case .failure(let refusal) = result else {
                frontend.counters.abandonedCount += 1
                log("moved a RocketMQ half message to \(RocketMqTopic.abandoned)", reason: "it was never delivered")
                return finish(.appended)
            }
            log("cannot move a RocketMQ half message to \(RocketMqTopic.abandoned)", reason: refusal.reason)
            finish(.failed)
        }
        frontend.topics.ensureForFailures(RocketMqTopic.abandoned) { result in
            switch result {
            case .success(let topic):
                frontend.writers.append([record], to: TopicIdPartition(topic.id, partition: 0), completion: handle)
            case .failure(let refusal): handle(.failure(refusal))
            }
        }
    }

    private func log(_ text: String, reason: String) {
        context.logger.warning(
            "coordinator", message: text,
            fields: [("group", task.half.producerGroup), ("topic", task.half.topic), ("reason", reason)],
            atMostEvery: .seconds(10))
    }
}
