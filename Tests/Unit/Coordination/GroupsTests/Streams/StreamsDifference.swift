// The known differences between Martlet's and Kafka's responses to recorded Kafka Streams requests, with reasons.

import KafkaProtocol

enum StreamsDifference: CaseIterable {
    /// Martlet resends the assignment until the member reports it. Kafka sends tasks only once, so a member whose
    /// response was lost does not run them until the next rebalance. The Java client ignores a repeated assignment.
    case tasksAgain
    /// Martlet sorts the names of missing topics. Kafka lists them in hash table order.
    case orderOfNames
    /// Kafka tries to create the same topics on every heartbeat and reports that they already exist. Martlet does not
    /// treat that as a failure.
    case existingTopics
    /// Martlet rejects a duplicate subtopology as an invalid topology. Kafka fails with UNKNOWN_SERVER_ERROR.
    case subtopologyTwice
    /// In these scenarios, Kafka had a plug-in that stores topology descriptions. Martlet responds as Kafka does
    /// without the plug-in.
    case plugIn
    /// After a restart Kafka describes internal topics without their partitions for a while.
    case partitionsAfterLoad
    /// When Martlet rejects a changed topology, the error message also explains how to replace the topology.
    case topologyAdvice
    /// Martlet rejects an offset commit for a task that the member does not run. Kafka accepts it in the member's
    /// current epoch, so a former owner can overwrite the offsets of the new one.
    case commitWithoutTask
    /// Martlet bumps the endpoint epoch when a member leaves. With Kafka, the other members keep the departed member's
    /// endpoint until a task moves.
    case departedEndpoint
    /// Martlet lists a task between owners at its next owner, or withholds the endpoints until it has one. Kafka omits
    /// the task, and clients then hash keys over too few partitions.
    case partialEndpoints
    /// Martlet accepts the previous epoch in a heartbeat that omits its tasks, if the member has released none since.
    /// Kafka fences the member, which a single delayed heartbeat can cause.
    case previousEpochWithoutTasks

    /// Groups for which Martlet writes one extra target assignment. When the initial delay ends, Kafka computes none if
    /// the group has received only the heartbeat that created it. This does not affect any response.
    static let earlyTargets: Set = ["alive", "c-bad", "c-none", "fixed", "half", "mismatch"]

    /// The exchanges with this difference.
    var exchanges: [String] {
        switch self {
        case .tasksAgain: ["88v1-160", "88v1-172", "88v1-181", "88v1-358", "88v1-359", "88v1-360"]
        case .orderOfNames: ["88v1-111", "88v1-112", "88v1-234", "88v1-235"]
        case .existingTopics: ["88v1-264"]
        case .partitionsAfterLoad: ["89v1-21"]
        case .topologyAdvice: ["88v1-39", "88v1-40", "88v1-204", "88v1-202", "88v1-203"]
        case .commitWithoutTask: ["8v9-08"]
        case .departedEndpoint: [42, 44, 60, 299, 301, 303, 304, 307, 308, 333, 335].map { "88v1-\($0)" }
        case .previousEpochWithoutTasks: ["88v1-159"]
        case .partialEndpoints:
            [
                22, 28, 32, 34, 42, 266, 267, 268, 279, 280, 281, 282, 283, 284, 285, 287, 289, 299,
                301, 303, 312, 314, 316, 317, 319, 320, 333,
            ].map { "88v1-\($0)" }
        case .subtopologyTwice: ["88v1-148"]
        case .plugIn: ["88v1-228", "89v1-22", "88v1-234", "89v1-24", "88v1-240", "88v1-249", "88v1-250"]
        }
    }

    /// Martlet sends one entry per endpoint. Kafka sends one per member, of which Kafka Streams 4.3 keeps only the last.
    static func merged(
        _ endpoints: [StreamsGroupHeartbeatResponse.EndpointToPartitions]
    ) -> [StreamsGroupHeartbeatResponse.EndpointToPartitions] {
        typealias Topic = StreamsGroupHeartbeatResponse.TopicPartition
        func merged(_ topics: [Topic]) -> [Topic] {
            Dictionary(grouping: topics, by: \.topic).values.map { entries in
                var topic = entries[0]
                topic.partitions = entries.flatMap(\.partitions).sorted()
                return topic
            }
        }
        return Dictionary(grouping: endpoints) { "\($0.userEndpoint)" }.values.map { entries in
            var endpoint = entries[0]
            endpoint.activePartitions = merged(entries.flatMap(\.activePartitions))
            endpoint.standbyPartitions = merged(entries.flatMap(\.standbyPartitions))
            return endpoint
        }
    }

    private static func activePartitions(_ response: StreamsGroupHeartbeatResponse) -> Set<String> {
        var found: Set<String> = []
        for endpoint in response.partitionsByUserEndpoint ?? [] {
            for topic in endpoint.activePartitions {
                found.formUnion(topic.partitions.map { "\(endpoint.userEndpoint) \(topic.topic)-\($0)" })
            }
        }
        return found
    }

    /// Applies a known difference to Kafka's recorded response, so that it can be compared with Martlet's.
    static func normalize(
        _ kind: StreamsDifference, _ recorded: inout StreamsGroupHeartbeatResponse,
        _ actual: StreamsGroupHeartbeatResponse
    ) {
        func change(_ detail: (String) -> String) {
            for (index, status) in (recorded.status ?? []).enumerated() where status.statusCode == 3 {
                recorded.status?[index].statusDetail = detail(status.statusDetail)
            }
        }
        switch kind {
        case .tasksAgain where recorded.activeTasks == nil && recorded.errorCode == .none:
            recorded.activeTasks = actual.activeTasks
            recorded.standbyTasks = actual.standbyTasks
            recorded.warmupTasks = actual.warmupTasks
        case .orderOfNames:
            change { detail in
                let parts = detail.split(separator: ": ")
                return detail.contains(";")
                    ? detail : "\(parts[0]): " + parts[1].split(separator: ", ").sorted().joined(separator: ", ")
            }
        case .existingTopics: change { String($0.split(separator: "; Creation failed")[0]) }
        case .subtopologyTwice where recorded.errorCode == .unknownServerError:
            recorded.errorCode = .streamsInvalidTopology
            recorded.errorMessage = "Subtopology 0 appears more than once in the topology."
        case .topologyAdvice:
            guard let kafka = recorded.errorMessage, let ours = actual.errorMessage else { break }
            if ours.hasPrefix(kafka), ours.contains("martlet group delete") { recorded.errorMessage = ours }
        case .departedEndpoint where actual.endpointInformationEpoch > recorded.endpointInformationEpoch:
            recorded.endpointInformationEpoch = actual.endpointInformationEpoch
            recorded.partitionsByUserEndpoint = recorded.partitionsByUserEndpoint ?? actual.partitionsByUserEndpoint
        case .previousEpochWithoutTasks where recorded.errorCode == .fencedMemberEpoch && actual.errorCode == .none:
            recorded = actual
        case .partialEndpoints where actual.partitionsByUserEndpoint == nil:
            recorded.endpointInformationEpoch = actual.endpointInformationEpoch
            recorded.partitionsByUserEndpoint = nil
        case .partialEndpoints where activePartitions(actual).isStrictSuperset(of: activePartitions(recorded)):
            recorded.partitionsByUserEndpoint = actual.partitionsByUserEndpoint
        case .plugIn: recorded.topologyDescriptionRequired = false
        default: break
        }
    }

    static func normalize(_ kind: StreamsDifference, _ recorded: inout [ErrorCode], _ actual: [ErrorCode]) {
        if kind == .commitWithoutTask, recorded == [.none], actual == [.staleMemberEpoch] { recorded = actual }
    }

    static func normalize(
        _ kind: StreamsDifference, _ recorded: inout StreamsGroupDescribeResponse.DescribedGroup,
        _ actual: StreamsGroupDescribeResponse.DescribedGroup
    ) {
        if kind == .partitionsAfterLoad, var topology = actual.topology {
            for index in (topology.subtopologies ?? []).indices {
                var subtopology = topology.subtopologies?[index] ?? .init()
                for topicIndex in subtopology.stateChangelogTopics.indices {
                    subtopology.stateChangelogTopics[topicIndex].partitions = 0
                }
                for topicIndex in subtopology.repartitionSourceTopics.indices {
                    subtopology.repartitionSourceTopics[topicIndex].partitions = 0
                }
                topology.subtopologies?[index] = subtopology
            }
            if recorded.topology == topology { recorded.topology = actual.topology }
        }
        guard kind == .plugIn, recorded.topologyDescription != nil else { return }
        recorded.topologyDescription = nil
        recorded.topologyDescriptionStatus = 1
    }
}
