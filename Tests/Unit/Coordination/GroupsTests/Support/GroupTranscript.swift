// A group coordinator whose requests, records and responses are written to a transcript. The transcript uses short
// member names, because classic member IDs are random.

import Basics
import Bytes
import ClusterImage
import CoordinatorKit
import Groups
import KafkaProtocol
import TestKit

final class GroupTranscript {
    private(set) var text: Transcript
    let coordinator: TestCoordinator
    /// Member names by member ID.
    private var names: [String: String] = [:]
    private var ids: [String: String] = [:]
    /// The tasks last sent to each streams group member.
    private var tasks: [String: Tasks] = [:]
    /// Requests without a response, by token.
    private var pendingRequests: [UInt64: String] = [:]

    /// The topic `t` has four partitions.
    init(_ title: String) {
        text = Transcript(title)
        coordinator = TestCoordinator(topics: []) { $0.consumer.assignmentInterval = .zero }
        var image = coordinator.core.image
        ConsumerHarness.add(GroupTranscript.topic, "t", 4, to: &image)
        coordinator.apply(coordinator.core.applyImage(image, moment: coordinator.moment))
    }

    private static let topic = Uuid(high: 1, low: 1)

    /// Sends a request and logs the resulting records and responses, including responses to earlier pending requests.
    private func step(_ request: String, _ body: () -> Void) {
        text.step(request)
        let count = coordinator.log.count
        let last = coordinator.lastToken
        body()
        // The response to "A: JoinGroup, generation 1" is labeled "JoinGroup response to A".
        let components = request.split(separator: ":", maxSplits: 1)
        let api = components.last?.split { $0 == " " || $0 == "," }.first ?? ""
        if coordinator.lastToken > last {
            pendingRequests[coordinator.lastToken] = "\(api) response to \(components[0])"
        }
        for record in coordinator.log[count...] { if let summary = summary(of: record) { text.output(summary) } }
        for (token, request) in pendingRequests.sorted(by: { $0.key < $1.key }) {
            guard let reply = coordinator.replies[token] else { continue }
            pendingRequests[token] = nil
            text.output("\(request): \(summary(of: reply))")
        }
    }

    func wait(_ duration: Duration) { step("wait \(duration)") { coordinator.advance(duration) } }

    // MARK: Classic members

    func join(_ name: String, instance: String? = nil, isRestart: Bool = false) {
        let id = isRestart ? "" : ids[name] ?? ""
        step(
            "\(name): JoinGroup" + (instance.map { ", group.instance.id \($0)" } ?? "")
                + (id.isEmpty ? ", no member id" : "")
        ) {
            let token = coordinator.join("g", id, instance: instance)
            guard let response = coordinator.replies[token] as? JoinGroupResponse, ids[name] != response.memberId else {
                return registerStaticMember(name, instance)
            }
            registerMember(response.memberId, name)
        }
    }

    /// Looks up a static member's ID in the group, which has it even while the JoinGroup response is pending.
    private func registerStaticMember(_ name: String, _ instance: String?) {
        guard let instance,
            let member = coordinator.describe()?.members.first(where: { $0.groupInstanceId == instance })
        else {
            return
        }
        registerMember(member.memberId, name)
    }

    private func registerMember(_ id: String, _ name: String) {
        names[id] = name
        ids[name] = id
    }

    func sync(_ name: String, _ generation: Int32, _ assignments: [String: String] = [:]) {
        let suffix = assignments.sorted { $0.key < $1.key }.map { ", \($0.key) gets \($0.value)" }.joined()
        step("\(name): SyncGroup, generation \(generation)\(suffix)") {
            let byId = Dictionary(uniqueKeysWithValues: assignments.map { (ids[$0.key] ?? "", $0.value) })
            _ = coordinator.sync(ids[name] ?? "", generation, byId)
        }
    }

    func heartbeat(_ name: String, _ generation: Int32, instance: String? = nil) {
        step("\(name): Heartbeat, generation \(generation)") {
            _ = coordinator.heartbeat(ids[name] ?? "", generation, instance: instance)
        }
    }

    func leave(_ name: String) { step("\(name): LeaveGroup") { _ = coordinator.leave((ids[name] ?? "", nil)) } }

    // MARK: Consumer-protocol members

    /// Sends a ConsumerGroupHeartbeat. `owned` lists the partitions of `t` that the member reports.
    func consumerHeartbeat(_ name: String, _ epoch: Int32, owned: [Int32]? = nil) {
        let suffix = owned.map { ", owns \(list($0))" } ?? ""
        step("\(name): ConsumerGroupHeartbeat, member epoch \(epoch)\(suffix)") {
            let request = ConsumerGroupHeartbeatRequest {
                $0.groupId = "g"
                $0.memberId = name
                $0.memberEpoch = epoch
                if epoch == 0 {
                    $0.rebalanceTimeoutMs = 30_000
                    $0.subscribedTopicNames = ["t"]
                    $0.topicPartitions = []
                } else if let owned {
                    $0.topicPartitions = ConsumerHarness.topicPartitions(
                        owned.isEmpty ? [:] : [GroupTranscript.topic: owned])
                }
            }
            let token = coordinator.token()
            coordinator.apply(
                coordinator.core.consumerGroupHeartbeat(
                    request, client: coordinator.client(1), token: ReplyToken(token), moment: coordinator.moment))
        }
    }

    func commit(_ name: String, offset: Int64, partition: Int32, _ epoch: Int32) {
        step("\(name): OffsetCommit t-\(partition) offset \(offset), generation or member epoch \(epoch)") {
            _ = coordinator.commit(offset, partition: partition, member: ids[name] ?? name, generation: epoch)
        }
    }

    // MARK: Streams group members

    /// Sends a StreamsGroupHeartbeat for a word count application. If `reportsTasks` is set, the member reports that it
    /// owns the tasks last sent to it.
    func streamsHeartbeat(_ name: String, _ epoch: Int32, reportsTasks: Bool = false, process: String? = nil) {
        let owned = reportsTasks ? tasks[name] ?? [:] : nil
        var request = Heartbeat(name, epoch, owned: owned, topology: .wordCount)
        request.processId = process ?? request.processId
        step("\(name): StreamsGroupHeartbeat, member epoch \(epoch)" + (owned.map { ", owns \($0.text)" } ?? "")) {
            if let assigned = (try? coordinator.send(request))?.response.tasks { tasks[name] = assigned }
        }
    }

    func createTopic(_ name: String, _ count: Int32) {
        step("the topic \(name) is created with \(count) partitions") { coordinator.createTopic(name, count) }
    }

    private func summary(of record: StreamsRecord) -> String? {
        switch record {
        case .group(let value?): return "StreamsGroupMetadata epoch \(value.epoch)"
        case .topology(let value?): return "Topology with \(value.subtopologies.count) subtopologies"
        case .target(let value?): return "TargetAssignmentMetadata epoch \(value.assignmentEpoch)"
        case .member(let id, let value): return "MemberMetadata \(id): \(value?.processId ?? "deleted")"
        case .memberTarget(let id, let value?):
            return
                "TargetAssignmentMember \(id): \(Tasks(active: value.activeTasks, standby: value.standbyTasks, warmup: []).text)"
        case .memberCurrent(let id, let value?):
            let assigned = Tasks(active: value.activeTasks, standby: value.standbyTasks, warmup: [])
            let revoking = Tasks(
                active: value.activeTasksPendingRevocation, standby: value.standbyTasksPendingRevocation, warmup: [])
            return
                "CurrentMemberAssignment \(id): epoch \(value.memberEpoch); assigned \(assigned.text); revoking \(revoking.text)"
        default: return nil
        }
    }

    // MARK: Formatting

    private func name(_ id: String) -> String { names[id] ?? id }

    private func list(_ partitions: [Int32]) -> String {
        partitions.isEmpty ? "nothing" : partitions.map { "t-\($0)" }.joined(separator: " ")
    }

    private func summary(of record: GroupRecord) -> String? {
        switch record {
        case .offset(let key, let value):
            "OffsetCommit \(key.topic)-\(key.partition): \(value.map { "\($0.offset)" } ?? "deleted")"
        case .classicGroup(_, let value?):
            "GroupMetadata generation \(value.generation), members"
                + (value.members.isEmpty ? " none" : value.members.map { " \(name($0.memberId))" }.joined())
        case .consumerGroup(_, let value?): "ConsumerGroupMetadata epoch \(value.epoch)"
        case .target(_, let value?): "TargetAssignmentMetadata epoch \(value.assignmentEpoch)"
        case .memberTarget(let key, let value?):
            "TargetAssignmentMember \(key.memberId): \(list(value.topicPartitions.flatMap(\.partitions)))"
        case .memberCurrent(let key, let value?):
            "CurrentMemberAssignment \(key.memberId): epoch \(value.memberEpoch),"
                + " assigned \(list(value.assignedPartitions.flatMap(\.partitions))),"
                + " revoking \(list(value.partitionsPendingRevocation.flatMap(\.partitions)))"
        case .member(let key, let value?):
            "MemberMetadata \(key.memberId): topics \(value.subscribedTopicNames.joined(separator: " "))"
        case .member(let key, nil): "MemberMetadata \(key.memberId): deleted"
        case .streams(_, let record): summary(of: record)
        default: nil
        }
    }

    private func summary(of reply: any Sendable) -> String {
        switch reply {
        case let response as JoinGroupResponse:
            guard response.errorCode == .none else { return "\(response.errorCode)" }
            let members =
                response.members.isEmpty ? "" : ", members" + response.members.map { " \(name($0.memberId))" }.joined()
            return "generation \(response.generationId), leader \(name(response.leader))\(members)"
                + (response.skipAssignment ? ", skips the assignment" : "")
        case let response as SyncGroupResponse:
            guard response.errorCode == .none else { return "\(response.errorCode)" }
            return "assignment \(String(decoding: response.assignment.array, as: UTF8.self))"
        case let response as HeartbeatResponse: return "\(response.errorCode)"
        case let response as LeaveGroupResponse:
            return response.members.map { "\($0.errorCode)" }.joined(separator: ", ")
        case let topics as [OffsetCommit.Topic]: return topics.flatMap(\.partitions).map { "\($0.error)" }.joined()
        case let response as ConsumerGroupHeartbeatResponse:
            guard response.errorCode == .none else { return "\(response.errorCode)" }
            let assignment =
                response.assignment.map { ", assignment \(list($0.topicPartitions.flatMap(\.partitions)))" } ?? ""
            return "member epoch \(response.memberEpoch)\(assignment)"
        case let reply as StreamsHeartbeatReply:
            guard reply.response.errorCode == .none else { return "\(reply.response.errorCode)" }
            let parts =
                ["member epoch \(reply.response.memberEpoch)"]
                + (reply.response.tasks.map { ["tasks \($0.text)"] } ?? [])
            let created = reply.topicsToCreate.map {
                "the broker creates \($0.name) with \($0.numPartitions) partitions"
            }
            return (parts + reply.response.details + created).joined(separator: "; ")
        default: return "\(reply)"
        }
    }
}
