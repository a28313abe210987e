// Builds StreamsGroupHeartbeat responses: member epoch, statuses and tasks.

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
        var response = StreamsGroupHeartbeatResponse()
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
}
