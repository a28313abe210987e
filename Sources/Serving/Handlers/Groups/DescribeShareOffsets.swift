// DescribeShareGroupOffsets: where a share group begins to read in each partition, and how many records are left (KIP-1226).

import Authorization
import Basics
import ClusterImage
import Coordinators
import Groups
import Metadata
import Operations
import Peers
import Replicas
import Replication
import Shares
import WireProtocol

enum DescribeShareOffsetsHandler {
    private typealias Group = DescribeShareGroupOffsetsResponse.DescribeShareGroupOffsetsResponseGroup
    private typealias Topic = DescribeShareGroupOffsetsResponse.DescribeShareGroupOffsetsResponseTopic
    private typealias Partition = DescribeShareGroupOffsetsResponse.DescribeShareGroupOffsetsResponsePartition

    static func handle(_ request: DescribeShareGroupOffsetsRequest, _ call: Call) {
        call.waitsForOthers()
        let isServed = call.shard.shares.isServed
        GroupResponseCollector<Group>.collect(request.groups, call) {
            failed($0.groupId, $1)
        } request: { asked, add in
            guard isServed else { return add(failed(asked.groupId, .unsupportedVersion)) }
            guard !asked.groupId.isEmpty else { return add(failed("", .invalidGroupId)) }
            if let topics = asked.topics {
                return describe(asked.groupId, topics.map { ($0.topicName, $0.partitions) }, call, then: add)
            }
            call.shard.groups.ask(asked.groupId) { core, token, _ in
                core.sharePartitions(of: asked.groupId, token)
            } then: { outcome in
                switch outcome {
                case .success(let known):
                    let topics = known.compactMap { id, partitions in
                        call.shard.view.topic(id).map { (name: $0.name, partitions: partitions) }
                    }
                    describe(asked.groupId, topics.sorted { $0.name < $1.name }, call, then: add)
                case .failure(let error): add(failed(asked.groupId, error.code))
                }
            }
        } done: { groups in
            call.answer(DescribeShareGroupOffsetsResponse { $0.groups = groups })
        }
    }

    private static func failed(_ groupId: String, _ code: ErrorCode) -> Group { Group(refused: code) { $0.groupId = groupId } }

    private static func describe(
        _ groupId: String, _ topics: [(name: String, partitions: [Int32])], _ call: Call, then add: @escaping (Group) -> Void
    ) {
        let view = call.shard.view
        var keys: Set<SharePartitionKey> = []
        for topic in topics {
            guard let id = view.topic(topic.name)?.id else { continue }
            for partition in topic.partitions {
                keys.insert(SharePartitionKey(groupId: groupId, topicId: id, partition: partition))
            }
        }
        summarize(keys, call) { summaries in
            let started = summaries.filter { key, found in
                (try? found.get()).map { $0.startOffset != nil && $0.completeCount != nil } ?? false
            }.keys
            let partitions = started.compactMap { key in
                view.topic(key.topicId).map { TopicPartition($0.name, key.partition) }
            }
            findEnds(of: partitions, call.shard.context) { ends in
                add(
                    Group {
                        $0.groupId = groupId
                        $0.topics = topics.map { name, partitions in
                            Topic {
                                $0.topicName = name
                                $0.topicId = view.topic(name)?.id ?? .zero
                                let id = $0.topicId
                                $0.partitions = partitions.map { partition in
                                    let key = SharePartitionKey(groupId: groupId, topicId: id, partition: partition)
                                    return described(partition, summaries[key], ends[TopicPartition(name, partition)])
                                }
                            }
                        }
                    })
            }
        }
    }

    /// Finds the high watermarks of partitions, at this broker or at the brokers that lead them.
    private static func findEnds(
        of partitions: [TopicPartition], _ context: LoopContext, then: @escaping ([TopicPartition: PeerOffset]) -> Void
    ) {
        var own: [TopicPartition: PeerOffset] = [:]
        for id in partitions {
            let topic = context.view.topic(id.topic)
            if topic == nil { own[id] = PeerOffset(.unknownTopicOrPartition) }
            guard let replica = topic?.replicas[id.partition], replica.leader != nil else { continue }
            own[id] = PeerOffset(.none, replica.highWatermark)
        }
        context.peers.find(.end, of: partitions.filter { own[$0] == nil }, timeout: .seconds(10)) { then(own.merging($0) { $1 }) }
    }

    private typealias Summary = Result<ShareStateSummary, ShareStateError>

    private static func summarize(
        _ keys: Set<SharePartitionKey>, _ call: Call, then: @escaping ([SharePartitionKey: Summary]) -> Void
    ) {
        guard !keys.isEmpty else { return then([:]) }
        var summaries: [SharePartitionKey: Summary] = [:]
        for key in keys.sorted() {
            call.shard.shares.states.summarize(key) { result in
                summaries[key] = result
                if summaries.count == keys.count { then(summaries) }
            }
        }
    }

    private static func described(
        _ partition: Int32, _ found: Summary?, _ end: PeerOffset?
    ) -> Partition {
        Partition {
            $0.partitionIndex = partition
            // A partition that does not exist has no state, which is no error in Kafka.
            if let code = found?.code, code.isError, code != .unknownTopicOrPartition {
                ($0.errorCode, $0.errorMessage) = (code, code.message)
            }
            let summary = try? found?.get()
            $0.startOffset = summary?.startOffset ?? -1
            $0.leaderEpoch = summary?.leaderEpoch ?? 0
            guard let start = summary?.startOffset, let count = summary?.completeCount else { return }
            guard let offset = end?.offset else {
                $0.errorCode = end?.code ?? .leaderNotAvailable
                $0.errorMessage = $0.errorCode.message
                return
            }
            $0.lag = max(0, offset.rawValue - start - Int64(count))
        }
    }
}
