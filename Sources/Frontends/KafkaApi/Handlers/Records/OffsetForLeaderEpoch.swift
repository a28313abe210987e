// OffsetForLeaderEpoch (KIP-320): returns an epoch's end offset in the leader's log. Consumers use it to detect log
// truncation below their position.

import Basics
import DataPath
import KafkaProtocol
import Log
import Partitions
import ReplicaManagement

enum OffsetForLeaderEpochHandler {
    static func handle(_ request: OffsetForLeaderEpochRequest, call: Call) {
        call.respond(
            OffsetForLeaderEpochResponse {
                $0.topics = request.topics.map { topic in
                    let view = call.shard.view.topic(topic.topic)
                    return OffsetForLeaderEpochResponse.OffsetForLeaderTopicResult {
                        $0.topic = topic.topic
                        $0.partitions = topic.partitions.map { endOffset($0, of: view, shard: call.shard) }
                    }
                }
            })
    }

    private static func endOffset(
        _ requested: OffsetForLeaderEpochRequest.OffsetForLeaderPartition, of topic: TopicView?, shard: Shard
    ) -> OffsetForLeaderEpochResponse.EpochEndOffset {
        var result = OffsetForLeaderEpochResponse.EpochEndOffset { $0.partition = requested.partition }
        do throws(PartitionError) {
            let replica = try shard.context.replica(requested.partition, of: topic)
            _ = try replica.leader(expectedEpoch: LeaderEpoch(requested.currentLeaderEpoch))
            if let found = replica.log.end(of: LeaderEpoch(requested.leaderEpoch)) {
                result.leaderEpoch = found.epoch.rawValue
                result.endOffset = found.end.rawValue
            }
        } catch {
            result.errorCode = error.code
        }
        return result
    }
}

extension PartitionLog {
    /// Returns the end offset of `epoch`, or of the latest earlier epoch with records. Returns nil if `epoch` is newer
    /// than the log's latest.
    fileprivate func end(of epoch: LeaderEpoch) -> (epoch: LeaderEpoch, end: Offset)? {
        let epochs = epochs
        guard let latest = epochs.latest, epoch <= latest, epoch.rawValue >= 0 else { return nil }
        return epochs.endOffset(for: epoch, end: endOffset)
    }
}
