import Basics
import ClusterImage
import CoordinatorKit
import Groups
import KafkaProtocol
import Testing

/// Drives a single `ConsumerGroup` with test cluster metadata and a manual clock.
final class ConsumerHarness {
    var group = ConsumerGroup(id: "g")
    var image = ClusterImage(clusterId: "c")
    var settings = GroupSettings()
    var now = Instant(nanoseconds: 1_000_000_000)
    var wallClock: Int64 = 1_000_000
    /// All records that were emitted, in order.
    var records: [GroupRecord] = []
    /// The classic group that resulted from a downgrade.
    var classic: ClassicMembers?
    private var tokens: UInt64 = 0
    private var newIds: UInt64 = 0

    /// By default, the group computes a new target assignment after every change.
    init(topics: [(String, Int32)] = [("a", 3), ("b", 3)], assignmentInterval: Duration = .zero) {
        settings.consumer.assignmentInterval = assignmentInterval
        for (index, topic) in topics.enumerated() {
            ConsumerHarness.add(ConsumerHarness.id(index), topic.0, topic.1, to: &image)
        }
    }

    /// The ID of the topic at an index.
    static func id(_ index: Int) -> Uuid { Uuid(high: 5, low: UInt64(index)) }

    var context: GroupContext {
        GroupContext(
            GroupContextStorage(image: image, settings: settings),
            moment: Moment(now: now, wallClock: Timestamp(milliseconds: wallClock)))
    }

    func client(_ version: Int16, _ id: String = "client") -> GroupClient {
        newIds += 1
        return GroupClient(id: id, host: "/127.0.0.1", version: version, newMemberId: Uuid(high: 9, low: newIds))
    }

    func token() -> RequestNumber {
        tokens += 1
        return RequestNumber(tokens)
    }

    /// Sends one heartbeat and returns the response.
    func send(
        version: Int16 = 1, client: String = "client", _ fill: (inout ConsumerGroupHeartbeatRequest) -> Void
    ) -> ConsumerGroupHeartbeatResponse {
        var request = ConsumerGroupHeartbeatRequest(fill)
        if request.groupId.isEmpty { request.groupId = "g" }
        var result = GroupResult()
        let token = token()
        classic =
            group.heartbeat(
                request, client: self.client(version, client), token: ReplyToken(token), context: context,
                result: &result
            ) ?? classic
        records += result.records
        #expect(result.replies.map(\.request) == [token])
        guard let response = result.replies.first?.content as? ConsumerGroupHeartbeatResponse else {
            return ConsumerGroupHeartbeatResponse { $0.errorCode = .unknownServerError }
        }
        if response.errorCode.isError { #expect(result.records.isEmpty, "a refusal leaves no record") }
        return response
    }

    func join(
        _ memberId: String, _ topics: [String] = ["a", "b"], instance: String? = nil, pattern: String? = nil,
        assignor: String? = nil, rebalanceTimeout: Int32 = 30_000
    ) -> ConsumerGroupHeartbeatResponse {
        send {
            $0.memberId = memberId
            $0.instanceId = instance
            $0.rebalanceTimeoutMs = rebalanceTimeout
            $0.subscribedTopicNames = topics
            $0.subscribedTopicRegex = pattern
            $0.serverAssignor = assignor
            $0.topicPartitions = []
        }
    }

    /// Sends a heartbeat that reports only the owned partitions.
    func heartbeat(
        _ memberId: String, _ epoch: Int32, owned: TopicAssignment? = nil, instance: String? = nil
    ) -> ConsumerGroupHeartbeatResponse {
        send {
            $0.memberId = memberId
            $0.memberEpoch = epoch
            $0.instanceId = instance
            $0.topicPartitions = owned.map(ConsumerHarness.topicPartitions)
        }
    }

    static func topicPartitions(_ owned: TopicAssignment) -> [ConsumerGroupHeartbeatRequest.TopicPartitions] {
        owned.sorted { $0.key < $1.key }.map { id, partitions in
            ConsumerGroupHeartbeatRequest.TopicPartitions {
                $0.topicId = id
                $0.partitions = partitions
            }
        }
    }

    /// Advances the clock and fires the group's timers.
    func wait(_ duration: Duration) {
        let end = now + duration
        while let due = group.nextDeadline, due <= end {
            move(to: max(due, now))
            tick()
        }
        move(to: end)
    }

    func tick() {
        var result = GroupResult()
        classic = group.tick(context, result: &result) ?? classic
        records += result.records
    }

    private func move(to instant: Instant) {
        wallClock += (instant - now).wholeMilliseconds
        now = instant
    }

    /// Changes the cluster metadata and notifies the group.
    func change(_ change: (inout ClusterImage) -> Void) {
        let before = image
        change(&image)
        group.topicsChanged(
            TopicChanges(from: before, to: image, changes: ImageChanges(from: before, to: image)), image: image)
    }

    /// A new group rebuilt by replaying all emitted records.
    var replayed: ConsumerGroup {
        var group = ConsumerGroup(id: "g")
        for record in records { group.replay(record) }
        return group
    }

    static func add(_ id: Uuid, _ name: String, _ partitions: Int32, to image: inout ClusterImage) {
        image.replay(
            .topic(
                .init {
                    $0.name = name
                    $0.topicId = id
                }), at: image.endOffset)
        for index in 0..<partitions { addPartition(id, index, to: &image) }
    }

    static func addPartition(_ id: Uuid, _ index: Int32, to image: inout ClusterImage) {
        image.replay(
            .partition(
                .init {
                    $0.topicId = id
                    $0.partitionId = index
                    $0.replicas = [index % 2]
                    $0.isr = [index % 2]
                    $0.leader = index % 2
                }), at: image.endOffset)
    }

    /// Registers brokers 0, 1 and so on in the given racks.
    static func setBrokerRacks(_ racks: [String], in image: inout ClusterImage) {
        for (index, rack) in racks.enumerated() {
            image.replay(
                .registerBroker(
                    .init {
                        $0.brokerId = Int32(index)
                        $0.rack = rack
                    }), at: image.endOffset)
        }
    }
}

extension ConsumerGroupHeartbeatResponse {
    /// The assigned partitions, or nil if the response has no assignment.
    var partitions: TopicAssignment? {
        assignment.map { assignment in
            Dictionary(assignment.topicPartitions.map { ($0.topicId, $0.partitions) }) { first, _ in first }
        }
    }
}

extension GroupRecord {
    /// The record's type and subject, prefixed with a minus for a tombstone.
    var summary: String {
        switch self {
        case .consumerGroup(_, let value): value.map { "epoch \($0.epoch)" } ?? "-epoch"
        case .partitionMetadata(_, let value): value == nil ? "-topics" : "topics"
        case .member(let key, let value): (value == nil ? "-" : "") + "member \(key.memberId)"
        case .target(_, let value): value.map { "target epoch \($0.assignmentEpoch)" } ?? "-target epoch"
        case .memberTarget(let key, let value): (value == nil ? "-" : "") + "target \(key.memberId)"
        case .memberCurrent(let key, let value):
            value.map { "current \(key.memberId) \($0.memberEpoch)" } ?? "-current \(key.memberId)"
        case .pattern(let key, let value): (value == nil ? "-" : "") + "pattern \(key.regularExpression)"
        case .classicGroup(_, let value): value == nil ? "-classic" : "classic"
        default: "other"
        }
    }
}
