// Writes records that are given up to the dead-letter topic of their group, one request after the other. Only then are they archived: while
// the topic takes nothing they keep their places in the window, and the writer tries again.
//
// Owner: the loop of the group.

import Basics
import Channel
import ClusterImage
import Configuration
import Environment
import Metadata
import Monitoring
import Operations
import Peers
import Replicas
import Replication
import WireProtocol

final class DeadLetters {
    /// Records of one request.
    private static let countMax = 500
    /// The key of a group that names its topic.
    static let nameKey = "errors.deadletterqueue.topic.name"

    /// The owner of this writer. Closures that wait for a response have references of their own, so that it exists until they
    /// run.
    private unowned let partition: SharePartitionLeader
    /// An attempt, or the delay after it, is in progress.
    private var isBusy = false
    private var backoff = Backoff(from: .seconds(1), to: .seconds(30))
    /// Fewer than `countMax` after the topic has refused a request for its size. `1 <= count <= countMax`.
    private var count = DeadLetters.countMax
    /// Why the last attempt failed; nil after a success.
    private(set) var problem: String?
    /// Whether the problem needs somebody to mend it.
    var isFailing: Bool { problem != nil && !isProblemExpected }
    private var isProblemExpected = false

    init(_ partition: SharePartitionLeader) { self.partition = partition }

    private var context: LoopContext { partition.context }
    private var settings: ShareDeliverySettings { partition.group.settings }

    /// Where the next letters go.
    private struct Destination {
        var topic: TopicView
        var partition: Int32
        var leader: NodeId
    }

    /// Writes the next letters, unless a request is in flight or a retry is scheduled.
    func begin() {
        guard !isBusy, let next = partition.window.nextDeadLetters(max: count) else { return }
        guard !settings.deadLetterTopic.isEmpty else { return forgetAll() }
        isBusy = true
        guard let destination = destination() else { return }
        let source = context.view.topic(partition.key.topicId)?.name ?? "\(partition.key.topicId)"
        let letters = DeadLetterBatch(
            log: partition.replica.log, range: next.range, topic: source, partition: partition.key.partition,
            groupId: partition.group.id, deliveryCount: next.deliveryCount, cause: next.cause,
            copiesRecords: settings.copiesRecords, isCommittedOnly: settings.isCommittedOnly,
            bytesMax: destination.topic.configuration.messageBytesMax, time: context.node.wallClock)
        partition.runOnPool(letters.encoded) { encoded in
            switch encoded {
            case .success(let encoded):
                if let offset = encoded.omitted { self.logOmission(offset, destination.topic.name) }
                let range = next.range.lowerBound...encoded.last
                guard let records = encoded.records else { return self.finish(.none, range, count: 0, destination.topic.name) }
                self.send(records, for: range, count: encoded.count, to: destination)
            case .failure(let error): self.retry("\(error)")
            }
        }
    }

    private func logOmission(_ offset: Int64, _ topic: String) {
        context.logger.warning(
            "share", "a dead letter has no content, since the record is too large: raise max.message.bytes of the topic",
            [("topic", topic), ("record", "\(partition.replica.id) \(offset)"), ("group", partition.group.id)],
            atMostEvery: .seconds(30))
    }

    /// Archives the records without letters: the group has no topic for them any more.
    private func forgetAll() {
        problem = nil
        var returned = SharePartition.Returned()
        while let next = partition.window.nextDeadLetters(max: .max) {
            let finished = partition.window.finishDeadLetters(next.range, partition.moment)
            returned.isDeliverable = returned.isDeliverable || finished.isDeliverable
        }
        partition.handle(returned)
    }

    /// Returns where letters go; nil if nobody takes them now.
    private func destination() -> Destination? {
        let name = settings.deadLetterTopic
        // The rules for names may be stricter than when the group got its topic.
        let cluster = context.view.image.configuration(.broker, "")
        if let problem = context.node.configuration.problem(withDeadLettersOf: [DeadLetters.nameKey: name], cluster) {
            retry("the topic may take no dead letters: \(problem.reason)")
            return nil
        }
        guard let topic = context.view.topic(name) else {
            create(name)
            return nil
        }
        guard isTrue(context.view.image.configuration(.topic, name)["errors.deadletterqueue.group.enable"] ?? "false") else {
            retry("the topic \(name) takes no dead letters: set its errors.deadletterqueue.group.enable to true")
            return nil
        }
        let index = partition.key.partition % Int32(clamping: max(1, topic.image.partitions.count))
        guard let leader = context.peers.leader(of: TopicPartition(name, index)) else {
            retry("partition \(index) of \(name) has no leader")
            return nil
        }
        return Destination(topic: topic, partition: index, leader: leader)
    }

    private func create(_ name: String) {
        guard isTrue(context.replicas.setting("errors.deadletterqueue.auto.create.topics.enable") ?? "false") else {
            return retry("there is no topic \(name): create it, or set errors.deadletterqueue.auto.create.topics.enable to true")
        }
        var topic = CreateTopicsRequest.CreatableTopic(automatic: name, on: context.node.configuration)
        topic.configs = [("errors.deadletterqueue.group.enable", "true"), ("message.timestamp.type", "CreateTime")].map {
            key, value in
            CreateTopicsRequest.CreatableTopicConfig {
                $0.name = key
                $0.value = value
            }
        }
        let request = CreateTopicsRequest { $0.topics = [topic] }
        context.node.sendToController(request, timeout: .seconds(10), on: partition.loop) { [self, partition] result in
            guard !partition.isClosed else { return }
            let created = (try? result.get())?.topics.first
            switch created?.errorCode ?? .requestTimedOut {
            case .none, .topicAlreadyExists: retry("the topic \(name) is being created", isExpected: true)
            case let code: retry("the topic \(name) cannot be created: \(created?.errorMessage ?? code.message)")
            }
        }
    }

    private func send(_ records: RecordsField, for range: ClosedRange<Int64>, count: Int, to destination: Destination) {
        let request = ProduceRequest {
            $0.acks = -1
            $0.timeoutMs = 30_000
            $0.topicData = [
                ProduceRequest.TopicProduceData {
                    $0.name = destination.topic.name
                    $0.topicId = destination.topic.id
                    $0.partitionData = [
                        ProduceRequest.PartitionProduceData {
                            $0.index = destination.partition
                            $0.records = records
                        }
                    ]
                }
            ]
        }
        context.peers.ask(destination.leader, request, .deadLetters, timeout: .seconds(40)) { [self, partition] response in
            guard !partition.isClosed else { return }
            let written = response?.responses.first?.partitionResponses.first
            finish(written?.errorCode ?? .requestTimedOut, range, count: count, destination.topic.name)
        }
    }

    private func finish(_ code: ErrorCode, _ range: ClosedRange<Int64>, count written: Int, _ topic: String) {
        switch code {
        case .none:
            isBusy = false
            backoff.reset()
            (count, problem) = (DeadLetters.countMax, nil)
            partition.group.localGroups.counters.deadLetters += written
            partition.handle(partition.window.finishDeadLetters(range, partition.moment))
        case .messageTooLarge where count > 1:
            count = max(1, Int(range.upperBound - range.lowerBound + 1) / 2)
            isBusy = false
            begin()
        default: retry("the topic \(topic) refused them: \(code.message)")
        }
    }

    private func retry(_ reason: String, isExpected: Bool = false) {
        (problem, isProblemExpected) = (reason, isExpected)
        if !isExpected {
            partition.group.localGroups.counters.failedDeadLetters += 1
            context.logger.warning(
                "share",
                "cannot write dead letters; trying again. Until then their records count against"
                    + " share.partition.max.record.locks",
                [("group", partition.group.id), ("partition", "\(partition.replica.id)"), ("reason", reason)],
                atMostEvery: .seconds(30))
        }
        _ = partition.loop.schedule(at: partition.loop.now + backoff.next()) { [self, partition] in
            guard !partition.isClosed else { return }
            isBusy = false
            begin()
        }
    }
}
