// Topic changes and internal topic creation for streams groups.
//
// A member's heartbeat triggers the creation of missing topics, with that client's permissions. The response does not
// wait for it. The group retries every two heartbeat intervals and tells members why the last attempt failed.

import Acl
import Basics
import ClusterImage
import CoordinatorKit
import KafkaProtocol

/// The attempts to create internal topics.
struct InternalTopicCreation: Sendable {
    /// The controller's partition limit per CreateTopics request.
    static let maxPartitions = 10_000

    /// No attempt begins before this time.
    var nextAttempt: Instant?
    /// Why the last attempt failed. Appended to the status detail.
    var failure = ""
}

extension StreamsGroup {
    /// Handles changed topics. Returns whether the next heartbeat must look at them.
    mutating func topicsChanged(_ changes: TopicChanges) -> Bool {
        guard !changes.names.isDisjoint(with: requiredTopics) else { return false }
        hasNewTopics = true
        return true
    }

    /// Keeps the result of a check of the topics.
    mutating func recordTopics(_ checked: ConfiguredTopology, context: GroupContext) {
        if checked.problem != configured?.problem {
            creation = InternalTopicCreation()
            if let problem = checked.problem {
                history.record(.notReady, reason: problem.detail, moment: context.moment)
            }
        }
        notReadySince = checked.problem == nil ? nil : notReadySince ?? context.moment.now
        configured = checked
        hasNewTopics = false
    }

    /// Returns the status that says why the group is not ready, and the topics that this client shall create now.
    mutating func topicProblem(
        for client: GroupClient, context: GroupContext
    ) -> (StreamsStatus?, [CreateTopicsRequest.CreatableTopic]) {
        guard var status = configured?.problem, let missing = configured?.missingTopics, !missing.isEmpty else {
            return (configured?.problem, [])
        }
        func may(_ resource: Resource) -> Bool {
            client.subject?.isAuthorized(.create, resource: resource, by: context.image.acls) ?? true
        }
        let denied = may(.cluster) ? [] : missing.map(\.name).filter { !may(Resource(.topic, name: $0)) }
        var topics: [CreateTopicsRequest.CreatableTopic] = []
        if !denied.isEmpty {
            creation.failure = "; Unauthorized to CREATE on topics \(denied.summary)."
        } else if creation.nextAttempt.map({ $0 <= context.moment.now }) ?? true {
            if creation.nextAttempt == nil { creation.failure = "" }
            creation.nextAttempt = context.moment.now + context.settings.streams.heartbeatInterval * 2
            var count = 0
            for topic in missing
            where topics.isEmpty || count + Int(topic.partitions) <= InternalTopicCreation.maxPartitions {
                count += Int(topic.partitions)
                topics.append(topic.creatable)
            }
        }
        status.detail += creation.failure
        return (status, topics)
    }

    /// Keeps why topics could not be created. `failures` is empty after a success.
    mutating func endCreation(_ failures: [(topic: String, reason: String)]) {
        let texts = failures.prefix(3).map { "\($0.topic) (\($0.reason))" }.joined(separator: ", ")
        let more = failures.count > 3 ? " and \(failures.count - 3) more" : ""
        creation.failure = failures.isEmpty ? "" : "; Creation failed: \(texts)\(more)."
    }
}

extension Topology.TopicInfo {
    fileprivate var creatable: CreateTopicsRequest.CreatableTopic {
        CreateTopicsRequest.CreatableTopic {
            $0.name = name
            $0.numPartitions = partitions
            $0.replicationFactor = replicationFactor == 0 ? -1 : replicationFactor
            $0.configs = topicConfigs.map { entry in
                .init {
                    $0.name = entry.key
                    $0.value = entry.value
                }
            }
        }
    }
}
