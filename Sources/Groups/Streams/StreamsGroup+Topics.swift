// The topics of a streams group: their changes, and the creation of the internal ones.
//
// Rule: the heartbeat of a member asks for missing topics, in the name and with the rights of its client. The response does not wait for
// them. While they are missing, the group tries again after two heartbeat intervals, and tells members why the last attempt has failed.

import Access
import Basics
import ClusterImage
import Coordination
import WireProtocol

/// The attempts to create internal topics.
struct InternalTopicCreation: Sendable {
    /// The controller creates no more partitions for one request.
    static let partitionsMax = 10_000

    /// No attempt begins before this time.
    var nextAttempt: Instant?
    /// Why the last attempt has failed, as the end of the status.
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
    mutating func recordTopics(_ checked: ConfiguredTopology, _ context: GroupContext) {
        if checked.problem != configured?.problem {
            creation = InternalTopicCreation()
            if let problem = checked.problem { history.record(.notReady, problem.detail, context.moment) }
        }
        notReadySince = checked.problem == nil ? nil : notReadySince ?? context.moment.now
        (configured, hasNewTopics) = (checked, false)
    }

    /// Returns the status that says why the group is not ready, and the topics that this client shall create now.
    mutating func topicProblem(
        for client: GroupClient, _ context: GroupContext
    ) -> (StreamsStatus?, [CreateTopicsRequest.CreatableTopic]) {
        guard var status = configured?.problem, let missing = configured?.missingTopics, !missing.isEmpty else {
            return (configured?.problem, [])
        }
        func may(_ resource: Resource) -> Bool { client.subject?.may(.create, resource, by: context.image.accessRules) ?? true }
        let denied = may(.cluster) ? [] : missing.map(\.name).filter { !may(Resource(.topic, $0)) }
        var topics: [CreateTopicsRequest.CreatableTopic] = []
        if !denied.isEmpty {
            creation.failure = "; Unauthorized to CREATE on topics \(denied.summary)."
        } else if creation.nextAttempt.map({ $0 <= context.moment.now }) ?? true {
            if creation.nextAttempt == nil { creation.failure = "" }
            creation.nextAttempt = context.moment.now + context.settings.streams.heartbeatInterval * 2
            var count = 0
            for topic in missing where topics.isEmpty || count + Int(topic.partitions) <= InternalTopicCreation.partitionsMax {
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
            ($0.name, $0.numPartitions) = (name, partitions)
            $0.replicationFactor = replicationFactor == 0 ? -1 : replicationFactor
            $0.configs = topicConfigs.map { entry in .init { ($0.name, $0.value) = (entry.key, entry.value) } }
        }
    }
}
