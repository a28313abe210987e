// Builds StreamsGroupHeartbeat responses: member epoch, statuses, tasks and the endpoint-to-partitions map.

import Basics
package import KafkaProtocol

package struct StreamsHeartbeatReply: Sendable {
    package var response: StreamsGroupHeartbeatResponse
    /// Internal topics to create on the client's behalf. `endTopicCreation` handles the result.
    package var topicsToCreate: [CreateTopicsRequest.CreatableTopic] = []
    /// Set if the connection may repeat the response to identical heartbeats, without involving the coordinator.
    package var lease: HeartbeatLease?
}

extension StreamsGroup {
    private typealias Response = StreamsGroupHeartbeatResponse

    /// Returns a member's statuses in Kafka's order. `version` is the request version.
    func statuses(
        of member: StreamsMember, delay: StreamsStatus?, problem: StreamsStatus?, version: Int16,
        settings: StreamsGroupSettings
    ) -> [StreamsStatus] {
        var stale: StreamsStatus?
        if let epoch = topology?.epoch, member.metadata.topologyEpoch < epoch {
            stale = StreamsStatus(
                .staleTopology,
                detail:
                    """
                    The member's topology epoch \(member.metadata.topologyEpoch) is behind the group's topology \
                    epoch \(epoch).
                    """
            )
        }
        var statuses = [stale, delay, problem, shutdownStatus].compactMap(\.self)
        let missing = settings.rackTags.filter { tag in !member.metadata.clientTags.contains { $0.key == tag } }
        if version >= 1, !missing.isEmpty {
            statuses.append(
                StreamsStatus(
                    .missingClientTags,
                    detail:
                        """
                        Missing required client tags for rack-aware standby assignment: \
                        [\(missing.joined(separator: ", "))]. Configure them via 'client.tag.<tagKey>' in your \
                        Streams config.
                        """))
        }
        return statuses
    }

    var shutdownStatus: StreamsStatus? {
        shutdownRequester.map {
            StreamsStatus(
                .shutdownApplication,
                detail:
                    """
                    Streams group member \($0) encountered a fatal error and requested a shutdown for the entire \
                    application.
                    """
            )
        }
    }

    func response(
        to memberId: String, statuses: [StreamsStatus], sendsTasks: Bool, settings: StreamsGroupSettings
    ) -> StreamsGroupHeartbeatResponse {
        var response = Response()
        response.memberId = memberId
        response.memberEpoch = members[memberId]?.epoch ?? 0
        response.heartbeatIntervalMs = Int32(clamping: settings.heartbeatInterval.wholeMilliseconds)
        response.taskOffsetIntervalMs = Int32(clamping: settings.taskOffsetInterval.wholeMilliseconds)
        response.acceptableRecoveryLag = settings.acceptableRecoveryLag
        response.status = statuses.map { status in
            .init {
                $0.statusCode = status.code.rawValue
                $0.statusDetail = status.detail
            }
        }
        if sendsTasks, let tasks = members[memberId]?.assigned {
            response.activeTasks = tasks.taskList(.active)
            response.standbyTasks = tasks.taskList(.standby)
            response.warmupTasks = tasks.taskList(.warmup)
        }
        response.endpointInformationEpoch = endpointEpoch
        return response
    }

    /// Makes every member fetch `endpoints` again.
    mutating func bumpEndpointEpoch() { endpointEpoch = (endpointEpoch &+ 1) & .max }

    /// The partitions served by each endpoint, for interactive queries. The threads of an instance are merged into one
    /// entry, because Kafka Streams 4.3 keeps only the last entry for an endpoint.
    var endpoints: [StreamsGroupHeartbeatResponse.EndpointToPartitions] {
        var topics: [String: [String]] = [:]
        for subtopology in topology?.subtopologies ?? [] { topics[subtopology.subtopologyId] = subtopology.inputTopics }
        func partitions(_ tasks: Tasks, _ role: TaskRole) -> [Response.TopicPartition] {
            (tasks.taskList(role) as [Response.TaskIds]).flatMap { entry in
                (topics[entry.subtopologyId] ?? []).compactMap { topic in
                    // A subtopology has as many tasks as its largest topic has partitions.
                    let existing = entry.partitions.filter { Int($0) < configured?.partitions[topic] ?? 0 }
                    return existing.isEmpty
                        ? nil
                        : Response.TopicPartition {
                            $0.topic = topic
                            $0.partitions = existing
                        }
                }
            }
        }
        struct Address: Hashable {
            let host: String
            let port: UInt16
        }
        var served: [Address: Tasks] = [:]
        for member in members.values {
            guard let endpoint = member.metadata.userEndpoint else { continue }
            let address = Address(host: endpoint.host, port: endpoint.port)
            served[address, default: [:]].merge(member.assigned) { $0 == .active ? $0 : $1 }
        }
        return served.sorted { ($0.key.host, $0.key.port) < ($1.key.host, $1.key.port) }.map { endpoint, tasks in
            Response.EndpointToPartitions {
                $0.userEndpoint.host = endpoint.host
                $0.userEndpoint.port = endpoint.port
                $0.activePartitions = partitions(tasks, .active)
                $0.standbyPartitions = partitions(tasks, .standby)
            }
        }
    }
}
