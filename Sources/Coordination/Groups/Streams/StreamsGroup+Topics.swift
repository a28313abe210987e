// Topic changes and internal topic creation for streams groups.
//
// A member's heartbeat triggers the creation of missing topics, with that client's permissions. The response does not
// wait for it. The group retries every two heartbeat intervals and tells members why the last attempt failed.

import Acl
import Basics
import ClusterImage
import CoordinatorKit
import KafkaProtocol

/// Retry state for internal topic creation.
struct InternalTopicCreation: Sendable {
    /// The controller's partition limit per CreateTopics request.
    static let maxPartitions = 10_000

    /// No attempt begins before this time.
    var nextAttempt: Instant?
    /// Why the last attempt failed. Appended to the status detail.
    var failure = ""
}

extension StreamsGroup {
    /// Handles topic changes. Returns whether the next heartbeat must revalidate the topology.
    mutating func topicsChanged(_ changes: TopicChanges) -> Bool {
        guard !changes.names.isDisjoint(with: requiredTopics) else { return false }
        hasTopicChanges = true
        return true
    }

    /// Stores the result of validating the topology against the current topics.
    mutating func setConfiguredTopology(_ checked: ConfiguredTopology, context: GroupContext) {
        if checked.problem != configured?.problem {
            creation = InternalTopicCreation()
            if let problem = checked.problem {
                history.record(.notReady, reason: problem.detail, topics: requiredTopics, moment: context.moment)
            }
        }
        notReadySince = checked.problem == nil ? nil : notReadySince ?? context.moment.now
        // Added partitions can change the endpoints without changing any task.
        if let configured, configured.problem == nil, configured.taskCounts == checked.taskCounts,
            configured.partitions != checked.partitions
        {
            bumpEndpointEpoch()
        }
        configured = checked
        hasTopicChanges = false
    }

    /// Returns the group's not-ready status, and the internal topics to create now on this client's behalf. Returning
    /// topics starts the retry interval. None are returned if the client lacks permission to create any one of them.
    mutating func topicProblem(
        for client: GroupClient, context: GroupContext
    ) -> (StreamsStatus?, [CreateTopicsRequest.CreatableTopic]) {
        guard var status = configured?.problem, let missing = configured?.missingTopics, !missing.isEmpty else {
            return (configured?.problem, [])
        }
        func canCreate(_ resource: Resource) -> Bool {
            client.subject?.isAuthorized(.create, resource: resource, by: context.image.acls) ?? true
        }
        let denied = canCreate(.cluster) ? [] : missing.map(\.name).filter { !canCreate(Resource(.topic, name: $0)) }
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

    /// Records why topic creation failed. `failures` is empty on success.
    mutating func endCreation(_ failures: [(topic: String, reason: String)]) {
        let texts = failures.prefix(3).map { "\($0.topic) (\($0.reason))" }.joined(separator: ", ")
        let more = failures.count > 3 ? " and \(failures.count - 3) more" : ""
        creation.failure = failures.isEmpty ? "" : "; Creation failed: \(texts)\(more)."
    }
}

extension Topology.TopicInfo {
    /// A replication factor of 0 in the topology selects the broker default, which is -1 in CreateTopics.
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
