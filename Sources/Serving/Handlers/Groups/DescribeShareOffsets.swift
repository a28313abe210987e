// DescribeShareGroupOffsets: where a share group begins to read in each partition, and how many records are left (KIP-1226).

import Authorization
import Basics
import Configuration
import Coordinators
import Groups
import Replicas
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
                    var topics = known.compactMap { id, partitions in
                        call.shard.view.topic(id).map { (name: $0.name, partitions: partitions) }
                    }
                    // AMQP consumers use the group of a queue without joining it.
                    if topics.isEmpty, call.shard.view.topic(asked.groupId)?.configuration.queue.isQueue == true {
                        topics = [(asked.groupId, [0])]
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
        call.shard.shares.findProgress(of: keys) { found in
            let described = topics.map { name, partitions in
                let id = view.topic(name)?.id ?? .zero
                return Topic {
                    ($0.topicName, $0.topicId) = (name, id)
                    $0.partitions = partitions.map {
                        partition($0, found[SharePartitionKey(groupId: groupId, topicId: id, partition: $0)])
                    }
                }
            }
            add(Group { ($0.groupId, $0.topics) = (groupId, described) })
        }
    }

    private static func partition(_ index: Int32, _ progress: ShareProgress?) -> Partition {
        Partition {
            $0.partitionIndex = index
            if let code = progress?.error { ($0.errorCode, $0.errorMessage) = (code, code.message) }
            $0.startOffset = progress?.startOffset ?? -1
            $0.leaderEpoch = progress?.leaderEpoch ?? 0
            if let lag = progress?.lag { $0.lag = lag }
        }
    }
}
