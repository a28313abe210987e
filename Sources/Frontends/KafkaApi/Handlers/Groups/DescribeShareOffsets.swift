// DescribeShareGroupOffsets: a share group's start offset and lag in each partition (KIP-1226). If the request lists no
// topics (null), the group coordinator supplies the group's partitions. `findProgress` then queries the share
// coordinators and partition leaders. An unknown topic, or a partition without a start offset, reports -1 rather than
// an error.

import Authorization
import Basics
import Configuration
import CoordinatorRuntime
import Groups
import KafkaProtocol
import ReplicaManagement
import ShareGroups

enum DescribeShareOffsetsHandler {
    private typealias Group = DescribeShareGroupOffsetsResponse.DescribeShareGroupOffsetsResponseGroup
    private typealias Topic = DescribeShareGroupOffsetsResponse.DescribeShareGroupOffsetsResponseTopic
    private typealias Partition = DescribeShareGroupOffsetsResponse.DescribeShareGroupOffsetsResponsePartition

    static func handle(_ request: DescribeShareGroupOffsetsRequest, call: Call) {
        call.startRemoteTime()
        let isEnabled = call.shard.shares.isEnabled
        GroupResponseCollector<Group>.collect(request.groups, call: call) {
            failed($0.groupId, code: $1)
        } request: { requested, add in
            guard isEnabled else { return add(failed(requested.groupId, code: .unsupportedVersion)) }
            guard !requested.groupId.isEmpty else { return add(failed("", code: .invalidGroupId)) }
            if let topics = requested.topics {
                return describe(
                    requested.groupId, topics: topics.map { ($0.topicName, $0.partitions) }, call: call, add: add)
            }
            call.shard.groups.submit(requested.groupId) { coordinator, token, _ in
                coordinator.sharePartitions(of: requested.groupId, token: token)
            } completion: { outcome in
                switch outcome {
                case .success(let known):
                    var topics = known.compactMap { id, partitions in
                        call.shard.view.topic(id).map { (name: $0.name, partitions: partitions) }
                    }
                    // An AMQP queue is partition 0 of a topic, with a share group of the same name. AMQP consumers use
                    // that group without joining it, so the group coordinator knows no partitions for it.
                    if topics.isEmpty, call.shard.view.topic(requested.groupId)?.configuration.queue.isQueue == true {
                        topics = [(requested.groupId, [0])]
                    }
                    describe(requested.groupId, topics: topics.sorted { $0.name < $1.name }, call: call, add: add)
                case .failure(let error): add(failed(requested.groupId, code: error.code))
                }
            }
        } completion: { groups in
            call.respond(DescribeShareGroupOffsetsResponse { $0.groups = groups })
        }
    }

    private static func failed(_ groupId: String, code: ErrorCode) -> Group {
        Group(denied: code) { $0.groupId = groupId }
    }

    private static func describe(
        _ groupId: String, topics: [(name: String, partitions: [Int32])], call: Call, add: @escaping (Group) -> Void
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
                    $0.topicName = name
                    $0.topicId = id
                    $0.partitions = partitions.map {
                        partition($0, progress: found[SharePartitionKey(groupId: groupId, topicId: id, partition: $0)])
                    }
                }
            }
            add(
                Group {
                    $0.groupId = groupId
                    $0.topics = described
                })
        }
    }

    private static func partition(_ index: Int32, progress: ShareProgress?) -> Partition {
        Partition {
            $0.partitionIndex = index
            if let code = progress?.error {
                $0.errorCode = code
                $0.errorMessage = code.message
            }
            $0.startOffset = progress?.startOffset ?? -1
            $0.leaderEpoch = progress?.leaderEpoch ?? 0
            if let lag = progress?.lag { $0.lag = lag }
        }
    }
}
