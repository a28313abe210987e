// The state of a `consumer` protocol member, from joining until it leaves or is fenced.

import Basics
import Environment
import KafkaProtocol

extension ConsumerProtocolMembership {
    /// The fields that a heartbeat carries. Each case includes the ones before it.
    enum HeartbeatContent: Comparable {
        /// Only the member and its epoch.
        case keepAlive
        /// The partitions that the member owns.
        case ownedPartitions
        /// The subscription and all settings of the member.
        case full
    }

    enum HeartbeatState {
        /// The timer will send the next heartbeat. The timer is nil before the first heartbeat.
        case scheduled(TimerToken?, HeartbeatContent)
        /// A heartbeat is in flight. If `next` is set, another is sent as soon as the response arrives.
        case inFlight(HeartbeatContent, next: HeartbeatContent?)
    }

    /// Progress from the current assignment to the target assignment.
    enum Reconciliation {
        /// The member owns the partitions of the last target.
        case complete
        /// The member has not begun to apply this target.
        case pending([TopicPartition])
        /// The consumer is revoking partitions. Afterward, the member applies the target and then `next`, a newer
        /// target that arrived during the revocation.
        case revoking([TopicPartition], next: [TopicPartition]?)
    }

    final class Session {
        var owned: [TopicPartition] = []
        var heartbeat = HeartbeatState.scheduled(nil, .full)
        /// The number of assignments received, used to ignore topic name lookups for superseded assignments.
        var assignmentCount = 0
        /// Retries resolving the assigned topic IDs to names.
        var topicResolutionTimer: TimerToken?
        var reconciliation = Reconciliation.complete

        /// Whether the in-flight heartbeat lists the owned partitions. The member accepts no new partitions until the
        /// response arrives, because the coordinator would treat any unlisted partition as revoked.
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
    /// Groups partitions by topic ID, omitting unknown topics.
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
