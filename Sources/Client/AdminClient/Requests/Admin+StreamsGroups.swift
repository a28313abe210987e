// Describes streams groups (KIP-1071), including their topology and task assignments.

import Basics
import ClientCore
import KafkaProtocol

/// A subtopology, which has one task per partition.
package struct DescribedSubtopology: Hashable, Sendable {
    package var id: String
    /// Source and repartition topics.
    package var sourceTopics: [String]
    /// Repartition topics.
    package var sinkTopics: [String]
    package var changelogs: [String]
}

/// The streams-specific details of a group member. Tasks use Kafka Streams names, such as `0_2`.
package struct DescribedTasks: Hashable, Sendable {
    package struct Assignment: Hashable, Sendable {
        package var active: [String]
        package var standby: [String]
        package var warmup: [String]
    }

    package var process: String
    /// The interactive query endpoint, as `host:port`.
    package var endpoint: String?
    package var current: Assignment
    package var target: Assignment
}

extension Admin {
    /// Describes a streams group. Returns nil if the group does not exist, or the broker does not support streams
    /// groups.
    func describeStreamsGroup(
        _ coordinator: CoordinatorClient, completion: @escaping (Result<DescribedGroup, ClientError>?) -> Void
    ) {
        let request = StreamsGroupDescribeRequest { $0.groupIds = [coordinator.key] }
        let code: (StreamsGroupDescribeResponse) -> ErrorCode = { $0.groups.first?.errorCode ?? .none }
        coordinator.send(request, deadline: deadline, code: code) { result in
            if case .failure(let error) = result, !error.isUnsupported { return completion(.failure(error)) }
            guard case .success(let response) = result, let group = response.groups.first,
                group.errorCode != .groupIdNotFound, group.errorCode != .unsupportedVersion
            else { return completion(nil) }
            let error = Self.error(group.errorCode, subject: "group '\(coordinator.key)'", message: group.errorMessage)
            completion(error.map { .failure($0) } ?? .success(DescribedGroup(group)))
        }
    }
}

extension DescribedGroup {
    fileprivate init(_ group: StreamsGroupDescribeResponse.DescribedGroup) {
        self.init(
            id: group.groupId, type: "streams", state: group.groupState, protocolType: "streams",
            assignor: group.assignorName ?? "", epoch: group.groupEpoch, assignmentEpoch: group.assignmentEpoch)
        subtopologies = (group.topology?.subtopologies ?? []).map { subtopology in
            DescribedSubtopology(
                id: subtopology.subtopologyId,
                sourceTopics: subtopology.sourceTopics + subtopology.repartitionSourceTopics.map(\.name),
                sinkTopics: subtopology.repartitionSinkTopics, changelogs: subtopology.stateChangelogTopics.map(\.name))
        }
        let sourceTopics = Dictionary(subtopologies.map { ($0.id, $0.sourceTopics) }) { first, _ in first }
        func partitions(_ tasks: [StreamsGroupDescribeResponse.TaskIds]) -> [TopicPartition] {
            tasks.flatMap { entry in
                (sourceTopics[entry.subtopologyId] ?? []).flatMap { topic in
                    entry.partitions.map { TopicPartition(topic, $0) }
                }
            }.sorted()
        }
        let topics = Set(sourceTopics.values.joined()).sorted()
        members = group.members.map { member in
            DescribedMember(
                id: member.memberId, instanceId: member.instanceId, clientId: member.clientId, host: member.clientHost,
                rack: member.rackId, epoch: member.memberEpoch, subscription: topics,
                assigned: partitions(member.assignment.activeTasks),
                target: partitions(member.targetAssignment.activeTasks),
                isClassic: member.isClassic,
                streams: DescribedTasks(
                    process: member.processId, endpoint: member.userEndpoint.map { "\($0.host):\($0.port)" },
                    current: .init(member.assignment), target: .init(member.targetAssignment)))
        }
    }
}

extension DescribedTasks.Assignment {
    fileprivate init(_ assignment: StreamsGroupDescribeResponse.Assignment) {
        func names(_ tasks: [StreamsGroupDescribeResponse.TaskIds]) -> [String] {
            tasks.sorted { $0.subtopologyId < $1.subtopologyId }.flatMap { entry in
                entry.partitions.sorted().map { "\(entry.subtopologyId)_\($0)" }
            }
        }
        self.init(
            active: names(assignment.activeTasks), standby: names(assignment.standbyTasks),
            warmup: names(assignment.warmupTasks))
    }
}
