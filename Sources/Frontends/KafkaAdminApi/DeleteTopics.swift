// Handles DeleteTopics. The leaders of tiered topics first upload their remaining records, so that a restore can undo
// the deletion. The wait is bounded, because a topic must be deletable while the bucket is unreachable.

import Authorization
import Basics
import ClusterImage
import Configuration
import DataPath
import Environment
import KafkaApi
import KafkaProtocol
import MetadataService
import Peers
import ReplicaManagement

enum DeleteTopicsHandler {
    private static let maxWait = Duration.seconds(10)
    private static let pollInterval = Duration.milliseconds(100)

    static func handle(_ request: DeleteTopicsRequest, call: Call) {
        let partitions = call.context.origin.isForControllers ? [] : tieredPartitions(in: request, call: call)
        let wait = min(maxWait, .milliseconds(Int64(request.timeoutMs)) / 3)
        guard !partitions.isEmpty, wait > .zero else { return ControllerHandler.handle(request, call: call) }
        call.markWaiting()
        flush(partitions, until: call.loop.now + wait, call: call) {
            // A client that has disconnected may already have created a new topic with the same name.
            if call.isDisconnected {
                call.respond(request.errorResponse(.requestTimedOut))
            } else {
                ControllerHandler.handle(request, call: call)
            }
        }
    }

    private static func tieredPartitions(in request: DeleteTopicsRequest, call: Call) -> [TopicPartition] {
        let view = call.shard.view
        let owners = splitList(view.image.configuration(.broker, name: "")[TieringConfiguration.ownerKey] ?? "")
        guard call.shard.node.configuration.hasBucket, !owners.contains(TieringConfiguration.readOnlyOwner) else {
            return []
        }
        let names = request.topicNames + request.topics.compactMap { $0.name ?? view.topic($0.topicId)?.name }
        return Set(names).compactMap(view.topic).filter { topic in
            topic.configuration.tiering?.isUploadEnabled == true && call.access?.mayDelete(topic: topic.name) ?? true
        }.flatMap { topic in topic.image.partitions.keys.map { TopicPartition(topic.name, $0) } }.sorted()
    }

    private static func flush(
        _ partitions: [TopicPartition], until deadline: Instant, call: Call, completion: @escaping () -> Void
    ) {
        call.shard.context.peers.listOffsets(.flushToBucket, of: partitions, timeout: deadline - call.loop.now) {
            remaining in
            let pending = partitions.filter { remaining[$0]?.offset ?? .zero > .zero }
            guard let first = pending.first else { return completion() }
            guard call.loop.now + pollInterval * 2 < deadline else {
                call.shard.logger.warning(
                    "bucket",
                    message: """
                        deleting a topic before its latest records were uploaded to tiered storage; they cannot \
                        be restored
                        """,
                    fields: [("partition", "\(first)")])
                return completion()
            }
            _ = call.loop.schedule(at: call.loop.now + pollInterval) {
                flush(pending, until: deadline, call: call, completion: completion)
            }
        }
    }
}
