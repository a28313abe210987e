// OffsetForLeaderEpoch (KIP-320): returns an epoch's end offset in the leader's log. Consumers use it to detect log
// truncation below their position. Martlet followers also use it to request a queue's reclaimable ranges.

import Basics
import DataPath
import KafkaProtocol
import Log
import Partitions
import ReplicaManagement

enum OffsetForLeaderEpochHandler {
    static func handle(_ request: OffsetForLeaderEpochRequest, call: Call) {
        // A queue has at most one range per segment and group. Reporting it only once limits the response size.
        var reportedQueues: Set<Uuid> = []
        call.respond(
            OffsetForLeaderEpochResponse {
                $0.topics = request.topics.map { topic in
                    let view = call.shard.view.topic(topic.topic)
                    return OffsetForLeaderEpochResponse.OffsetForLeaderTopicResult {
                        $0.topic = topic.topic
                        $0.partitions = topic.partitions.map {
                            endOffset($0, of: view, shard: call.shard, reportedQueues: &reportedQueues)
                        }
                    }
                }
            })
    }

    private static func endOffset(
        _ requested: OffsetForLeaderEpochRequest.OffsetForLeaderPartition, of topic: TopicView?, shard: Shard,
        reportedQueues: inout Set<Uuid>
    ) -> OffsetForLeaderEpochResponse.EpochEndOffset {
        var result = OffsetForLeaderEpochResponse.EpochEndOffset { $0.partition = requested.partition }
        do throws(PartitionError) {
            let replica = try shard.context.replica(requested.partition, of: topic)
            _ = try replica.leader(expectedEpoch: LeaderEpoch(requested.currentLeaderEpoch))
            if let found = replica.log.end(of: LeaderEpoch(requested.leaderEpoch)) {
                result.leaderEpoch = found.epoch.rawValue
                result.endOffset = found.end.rawValue
            }
            if requested.queueId == replica.topicId, reportedQueues.insert(replica.topicId).inserted {
                result.reclaimable = replica.reclaimableRanges(in: LeaderEpoch(requested.currentLeaderEpoch)).map {
                    range in
                    OffsetForLeaderEpochResponse.ReclaimableRange {
                        $0.startOffset = range.lowerBound.rawValue
                        $0.endOffset = range.upperBound.rawValue
                    }
                }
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
