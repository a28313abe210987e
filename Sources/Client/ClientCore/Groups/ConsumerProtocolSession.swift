// The state of a member with the protocol `consumer` from its join until it leaves or the coordinator removes it.

import Basics
import Environment
import KafkaProtocol

extension ConsumerProtocolMembership {
    /// What a heartbeat reports; each case includes the ones before it.
    enum HeartbeatContent: Comparable {
        /// Only the member and its epoch.
        case keepAlive
        /// The partitions that the member owns.
        case ownedPartitions
        /// The subscription and all settings of the member.
        case full
    }

    enum HeartbeatState {
        /// The timer sends the next heartbeat; before the start there is no timer.
        case scheduled(TimerToken?, HeartbeatContent)
        /// A heartbeat has no response yet. If `next` is set, another heartbeat follows the response at once.
        case inFlight(HeartbeatContent, next: HeartbeatContent?)
    }

    /// Progress from the current assignment to the target assignment.
    enum Reconciliation {
        /// The member owns the partitions of the last target.
        case complete
        /// The member has not begun to apply this target.
        case pending([TopicPartition])
        /// The owner revokes partitions. Then the member applies the target, and after it `next`, which arrived
        /// meanwhile.
        case revoking([TopicPartition], next: [TopicPartition]?)
    }

    final class Session {
        var owned: [TopicPartition] = []
        var heartbeat = HeartbeatState.scheduled(nil, .full)
        /// Counts the assignments in responses: topic names that are found for an earlier one are ignored.
        var assignmentCount = 0
        /// Starts the next request for the names of assigned topics.
        var nameTimer: TimerToken?
        var reconciliation = Reconciliation.complete

        /// Whether a heartbeat in flight reports the partitions. Until its response the member takes no new ones: the
        /// coordinator would regard a partition that the heartbeat does not name as revoked.
        var reportsPartitions: Bool {
            if case .inFlight(let content, _) = heartbeat { content >= .ownedPartitions } else { false }
        }

        func setTarget(_ target: [TopicPartition]) {
            if case .revoking(let current, _) = reconciliation {
                reconciliation = .revoking(current, next: target)
            } else {
                reconciliation = .pending(target)
            }
        }
    }
}

extension ClusterMetadata {
    /// The partitions by the ids of their topics. Partitions of unknown topics are left out.
    func heartbeatPartitions(_ partitions: [TopicPartition]) -> [ConsumerGroupHeartbeatRequest.TopicPartitions] {
        byTopic(partitions).compactMap { topic, numbers in
            guard let id = self[topic]?.id else { return nil }
            return ConsumerGroupHeartbeatRequest.TopicPartitions {
                $0.topicId = id
                $0.partitions = numbers
            }
        }
    }
}
