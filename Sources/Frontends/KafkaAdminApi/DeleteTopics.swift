// Handles DeleteTopics. Before a broker forwards the request to the controller, it asks the leaders of tiered topics to
// upload their remaining records, so that a restore from the bucket can undo the deletion.
//
// The upload is best effort, because a topic must be deletable while the bucket is unreachable: the broker waits for at
// most 10 seconds or a third of the request timeout, whichever is less. The deletion is dropped if the client
// disconnects meanwhile. Requests on a controller listener skip the upload.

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
        let partitions = call.context.origin.isControllerListener ? [] : tieredPartitions(in: request, call: call)
        let wait = min(maxWait, .milliseconds(Int64(request.timeoutMs)) / 3)
        guard !partitions.isEmpty, wait > .zero else { return ControllerHandler.handle(request, call: call) }
        call.startRemoteTime()
        uploadRemainingRecords(partitions, until: call.loop.now + wait, call: call) {
            // A client that has disconnected may already have created a new topic with the same name.
            if call.isDisconnected {
                call.respond(request.errorResponse(.requestTimedOut))
            } else {
                ControllerHandler.handle(request, call: call)
            }
        }
    }

    /// Returns the partitions to upload first: those of the requested topics that have uploads enabled and that the
    /// client may delete. Returns none if there is no bucket, or if the cluster's bucket ownership setting says that it
    /// only reads the bucket.
    private static func tieredPartitions(in request: DeleteTopicsRequest, call: Call) -> [TopicPartition] {
        let view = call.shard.view
        let bucketOwnerTokens = splitList(
            view.image.configuration(.broker, name: "")[TieringConfiguration.ownerKey] ?? "")
        guard call.shard.node.configuration.hasBucket, !bucketOwnerTokens.contains(TieringConfiguration.readOnlyOwner)
        else {
            return []
        }
        let names = request.topicNames + request.topics.compactMap { $0.name ?? view.topic($0.topicId)?.name }
        return Set(names).compactMap(view.topic).filter { topic in
            topic.configuration.tiering?.isUploadEnabled == true && call.access?.mayDelete(topic: topic.name) ?? true
        }.flatMap { topic in topic.image.partitions.keys.map { TopicPartition(topic.name, $0) } }.sorted()
    }

    /// Starts the uploads and polls until they finish, or logs a warning and gives up shortly before `deadline`.
    ///
    /// `.flushToBucket` is a Martlet-specific ListOffsets query. The `offset` field of its result is not an offset, but
    /// the number of records still to be uploaded. A partition whose leader is missing or does not respond is not
    /// waited for, and causes no warning.
    private static func uploadRemainingRecords(
        _ partitions: [TopicPartition], until deadline: Instant, call: Call, completion: @escaping () -> Void
    ) {
        call.shard.context.peers.listOffsets(.flushToBucket, of: partitions, timeout: deadline - call.loop.now) {
            pendingRecordCounts in
            let pending = partitions.filter { pendingRecordCounts[$0]?.offset ?? .zero > .zero }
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
                uploadRemainingRecords(pending, until: deadline, call: call, completion: completion)
            }
        }
    }
}
