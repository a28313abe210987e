// The known differences between Martlet's and Kafka's responses to recorded Kafka Streams requests, with reasons.

import KafkaProtocol

enum StreamsDifference: CaseIterable {
    /// A member that reports other tasks than it should have gets them again. Kafka sends tasks only once: a member
    /// whose response was lost does not run them until the next rebalance. Java's client ignores an assignment that it
    /// knows.
    case tasksAgain
    /// The names of missing topics are sorted. Kafka has them in the order of a hash table.
    case orderOfNames
    /// Kafka asks for the same topics with each heartbeat, and reports that they exist already. That is no failure.
    case existingTopics
    /// A subtopology that comes twice makes the topology invalid. Kafka fails with UNKNOWN_SERVER_ERROR.
    case subtopologyTwice
    /// In these scenarios Kafka had a plug-in that keeps descriptions of topologies. Martlet responds as Kafka does
    /// without one.
    case plugIn
    /// After a restart Kafka describes internal topics without their partitions for a while.
    case partitionsAfterLoad
    /// The refusal of a new topology also says how to replace it.
    case topologyAdvice

    /// Groups whose log has one more target assignment: at the end of the initial delay Kafka makes none if the group
    /// has had only the heartbeat that created it. No response differs by that.
    static let earlyTargets: Set = ["alive", "c-bad", "c-none", "fixed", "half", "mismatch"]

    /// The exchanges with this difference.
    var exchanges: [String] {
        switch self {
        case .tasksAgain: ["88v1-160", "88v1-172", "88v1-358", "88v1-359", "88v1-360"]
        case .orderOfNames: ["88v1-111", "88v1-112", "88v1-234", "88v1-235"]
        case .existingTopics: ["88v1-264"]
        case .partitionsAfterLoad: ["89v1-21"]
        case .topologyAdvice: ["88v1-39", "88v1-40", "88v1-204", "88v1-202", "88v1-203"]
        case .subtopologyTwice: ["88v1-148"]
        case .plugIn: ["88v1-228", "89v1-22", "88v1-234", "89v1-24", "88v1-240", "88v1-249", "88v1-250"]
        }
    }

    /// Changes Kafka's response by this difference.
    static func normalize(
        _ kind: StreamsDifference, _ recorded: inout StreamsGroupHeartbeatResponse,
        _ found: StreamsGroupHeartbeatResponse
    ) {
        func change(_ detail: (String) -> String) {
            for (index, status) in (recorded.status ?? []).enumerated() where status.statusCode == 3 {
                recorded.status?[index].statusDetail = detail(status.statusDetail)
            }
        }
        switch kind {
        case .tasksAgain where recorded.activeTasks == nil:
            recorded.activeTasks = found.activeTasks
            recorded.standbyTasks = found.standbyTasks
            recorded.warmupTasks = found.warmupTasks
        case .orderOfNames:
            change { detail in
                let parts = detail.split(separator: ": ")
                return detail.contains(";")
                    ? detail : "\(parts[0]): " + parts[1].split(separator: ", ").sorted().joined(separator: ", ")
            }
        case .existingTopics: change { String($0.split(separator: "; Creation failed")[0]) }
        case .subtopologyTwice where recorded.errorCode == .unknownServerError:
            recorded.errorCode = .streamsInvalidTopology
            recorded.errorMessage = "Subtopology 0 comes twice in the topology."
        case .topologyAdvice:
            guard let kafka = recorded.errorMessage, let ours = found.errorMessage else { break }
            if ours.hasPrefix(kafka), ours.contains("martlet group delete") { recorded.errorMessage = ours }
        case .plugIn: recorded.topologyDescriptionRequired = false
        default: break
        }
    }

    static func normalize(
        _ kind: StreamsDifference, _ recorded: inout StreamsGroupDescribeResponse.DescribedGroup,
        _ found: StreamsGroupDescribeResponse.DescribedGroup
    ) {
        if kind == .partitionsAfterLoad, var topology = found.topology {
            for index in (topology.subtopologies ?? []).indices {
                var part = topology.subtopologies?[index] ?? .init()
                for place in part.stateChangelogTopics.indices { part.stateChangelogTopics[place].partitions = 0 }
                for place in part.repartitionSourceTopics.indices { part.repartitionSourceTopics[place].partitions = 0 }
                topology.subtopologies?[index] = part
            }
            if recorded.topology == topology { recorded.topology = found.topology }
        }
        guard kind == .plugIn, recorded.topologyDescription != nil else { return }
        recorded.topologyDescription = nil
        recorded.topologyDescriptionStatus = 1
    }
}
