// Runs a group coordinator without a broker. The test supplies requests and time, and records are kept in memory.

import Basics
import Bytes
import ClusterImage
import CoordinatorKit
import Groups
import KafkaProtocol
import Records

func bytes(_ text: String) -> ByteSlice { ByteSlice(Array(text.utf8)) }

/// Encodes a subscription in the consumer protocol format.
func subscription(_ topics: [String]) -> ByteSlice {
    var writer = ByteWriter(capacity: 64)
    writer.writeInteger(Int16(0))
    ConsumerProtocolSubscription { $0.topics = topics }.write(to: &writer, version: 0)
    return writer.finishSlice()
}

final class TestCoordinator {
    var core: GroupCoordinator
    var now = Instant(nanoseconds: 0)
    var wallClock = Timestamp(milliseconds: 1_000_000)
    /// The time used for expiry when the wall clock is not trusted.
    var expiryClock: Timestamp?
    /// Whether records are committed as soon as they are written.
    var commitsImmediately = true
    /// Whether new records join the last batch, as within one event-loop iteration.
    var joinsBatch = false
    private(set) var batch: UInt64 = 0
    /// All written records, in order.
    var log: [GroupRecord] = []
    /// Replies by request number.
    private(set) var replies: [UInt64: any Sendable] = [:]
    /// Requests whose replies do not wait for a commit.
    private(set) var immediate: Set<UInt64> = []
    private var tokens: UInt64 = 0
    private var ids: UInt64 = 0

    init(topics: [String] = ["t", "u"], _ change: (inout GroupSettings) -> Void = { _ in }) {
        var settings = GroupSettings()
        settings.initialRebalanceDelay = .zero
        change(&settings)
        core = GroupCoordinator(image: TestCoordinator.image(topics), settings: settings)
        apply(core.loaded(moment))
    }

    static func image(_ topics: [String]) -> ClusterImage {
        var image = ClusterImage(clusterId: "c")
        for (index, topic) in topics.enumerated() {
            let record = TopicRecord {
                $0.name = topic
                $0.topicId = Uuid(high: 1, low: UInt64(index) + 1)
            }
            image.replay(.topic(record), at: Offset(Int64(index)))
        }
        return image
    }

    /// The placeholder error code for a missing response.
    static let noResponse = ErrorCode(rawValue: -99)

    var moment: Moment { Moment(now: now, wallClock: wallClock, expiryClock: expiryClock) }

    func apply(_ result: GroupResult) {
        log += result.records
        if !result.records.isEmpty {
            if !joinsBatch { batch += 1 }
            core.recorded(in: batch)
        }
        if commitsImmediately { core.committed(upTo: batch) }
        if result.isImmediate { immediate.formUnion(result.replies.map(\.request.number)) }
        for reply in result.replies {
            precondition(replies[reply.request.number] == nil, "a request is answered once")
            replies[reply.request.number] = reply.content
        }
    }

    var lastToken: UInt64 { tokens }

    func client(_ version: Int16 = 9, _ id: String = "c") -> GroupClient {
        ids += 1
        return GroupClient(id: id, host: "/127.0.0.1", version: version, newMemberId: Uuid(high: 0, low: ids))
    }

    func token() -> RequestNumber {
        tokens += 1
        return RequestNumber(tokens)
    }

    /// Advances the clock, firing each timer at its deadline.
    func advance(_ time: Duration) {
        let end = now + time
        while let due = core.nextDeadline, due <= end {
            wallClock.milliseconds += (due - now).wholeMilliseconds
            now = max(now, due)
            apply(core.tick(moment))
        }
        wallClock.milliseconds += (end - now).wholeMilliseconds
        now = end
    }

    /// Loads a new coordinator from the log, as in a failover. `image` is the new cluster metadata, if it has changed.
    func reloaded(_ image: ClusterImage? = nil) -> TestCoordinator {
        let other = TestCoordinator()
        other.core = GroupCoordinator(image: image ?? core.image, settings: core.settings)
        other.now = now
        other.wallClock = wallClock
        other.log = log
        for record in log {
            let plain = record.plain
            guard let key = plain.key,
                let decoded = try? GroupRecord(key: ByteSlice(key), value: plain.value.map { ByteSlice($0) })
            else { preconditionFailure("what was written can be read") }
            other.core.replay(decoded, moment: moment)
        }
        other.apply(other.core.loaded(moment))
        return other
    }

    // MARK: Members

    /// Sends a JoinGroup and returns the request number for looking up the response.
    func join(
        _ group: String = "g", _ member: String = "", instance: String? = nil, protocols: [String] = ["range"],
        topics: [String] = ["t"], session: Int32 = 10_000, rebalance: Int32 = 20_000, type: String = "consumer",
        version: Int16 = 9
    ) -> UInt64 {
        let request = JoinGroupRequest {
            $0.groupId = group
            $0.memberId = member
            $0.groupInstanceId = instance
            $0.sessionTimeoutMs = session
            $0.rebalanceTimeoutMs = rebalance
            $0.protocolType = type
            $0.protocols = protocols.map { name in
                JoinGroupRequest.JoinGroupRequestProtocol {
                    $0.name = name
                    $0.metadata = subscription(topics)
                }
            }
        }
        let token = token()
        apply(core.joinGroup(request, client: client(version), token: ReplyToken(token), moment: moment))
        return token.number
    }

    func joinResponse(_ number: UInt64) -> JoinGroupResponse? {
        guard let response = replies[number] as? JoinGroupResponse else { return nil }
        return response
    }

    /// Obtains a member ID and joins with it. Returns the ID and the request number of the second JoinGroup.
    func joinWithId(_ group: String = "g", topics: [String] = ["t"]) -> (id: String, number: UInt64) {
        let first = join(group, topics: topics)
        let id = joinResponse(first)?.memberId ?? ""
        return (id, join(group, id, topics: topics))
    }

    func sync(
        _ member: String, _ generation: Int32, _ assignments: [String: String] = [:], group: String = "g"
    ) -> UInt64 {
        let request = SyncGroupRequest {
            $0.groupId = group
            $0.memberId = member
            $0.generationId = generation
            $0.assignments = assignments.sorted { $0.key < $1.key }.map { id, assignment in
                SyncGroupRequest.SyncGroupRequestAssignment {
                    $0.memberId = id
                    $0.assignment = bytes(assignment)
                }
            }
        }
        let token = token()
        apply(core.syncGroup(request, token: ReplyToken(token), moment: moment))
        return token.number
    }

    func syncResponse(_ number: UInt64) -> SyncGroupResponse? {
        guard let response = replies[number] as? SyncGroupResponse else { return nil }
        return response
    }

    func heartbeat(_ member: String, _ generation: Int32, instance: String? = nil) -> ErrorCode {
        let request = HeartbeatRequest {
            $0.groupId = "g"
            $0.memberId = member
            $0.generationId = generation
            $0.groupInstanceId = instance
        }
        let token = token()
        apply(core.heartbeat(request, token: ReplyToken(token), moment: moment))
        guard let response = replies[token.number] as? HeartbeatResponse else { return TestCoordinator.noResponse }
        return response.errorCode
    }

    func leave(_ members: (id: String, instance: String?)...) -> [ErrorCode] {
        let request = LeaveGroupRequest {
            $0.groupId = "g"
            $0.members = members.map { member in
                LeaveGroupRequest.MemberIdentity {
                    $0.memberId = member.id
                    $0.groupInstanceId = member.instance
                }
            }
        }
        let token = token()
        apply(core.leaveGroup(request, client: client(5), token: ReplyToken(token), moment: moment))
        guard let response = replies[token.number] as? LeaveGroupResponse else { return [] }
        return response.members.map(\.errorCode)
    }

    /// Creates a stable group with one member and returns the member ID.
    func makeStableGroup(instance: String? = nil, topics: [String] = ["t"]) -> String {
        let first = join(instance: instance, topics: topics, version: instance == nil ? 3 : 9)
        let id = joinResponse(first)?.memberId ?? ""
        _ = sync(id, 1, [id: "all"])
        return id
    }

    func describe(_ group: String = "g") -> DescribeGroupsResponse.DescribedGroup? {
        let token = token()
        apply(core.describeGroup(group, client: client(6), token: ReplyToken(token), moment: moment))
        guard let described = replies[token.number] as? DescribeGroupsResponse.DescribedGroup else { return nil }
        return described
    }

    var state: String? { describe()?.groupState }

    // MARK: Offsets

    func commit(
        _ offset: Int64, topic: String = "t", partition: Int32 = 0, member: String = "", generation: Int32 = -1,
        group: String = "g", metadata: String? = nil, retention: Int64 = -1, version: Int16 = 9
    ) -> ErrorCode {
        let offsets = OffsetCommit.Topic(topic, partitions: [.init(partition, offset: offset, metadata: metadata)])
        let commit = OffsetCommit([offsets], of: group, by: member, epoch: generation, retentionMs: retention)
        let token = token()
        apply(core.commitOffsets(commit, client: client(version), token: ReplyToken(token), moment: moment))
        guard let topics = replies[token.number] as? [OffsetCommit.Topic] else { return TestCoordinator.noResponse }
        return topics.first?.partitions.first?.error ?? TestCoordinator.noResponse
    }

    /// Returns a partition's committed offset, or the error code, as text.
    func fetch(
        _ topic: String = "t", _ partition: Int32 = 0, group: String = "g", stable: Bool = false
    ) -> String? {
        let request = OffsetFetchRequest.OffsetFetchRequestGroup {
            $0.groupId = group
            $0.topics = [
                OffsetFetchRequest.OffsetFetchRequestTopics {
                    $0.name = topic
                    $0.partitionIndexes = [partition]
                }
            ]
        }
        let token = token()
        apply(core.fetchOffsets(request, requiresStable: stable, token: ReplyToken(token), moment: moment))
        guard let response = replies[token.number] as? OffsetFetchResponse.OffsetFetchResponseGroup,
            let found = response.topics.first?.partitions.first
        else { return nil }
        return found.errorCode == .none ? "\(found.committedOffset)" : found.errorCode.description
    }

    func deleteOffset(_ topic: String, group: String = "g") -> (whole: ErrorCode, part: ErrorCode?)? {
        let request = OffsetDeleteRequest {
            $0.groupId = group
            $0.topics = [
                OffsetDeleteRequest.OffsetDeleteRequestTopic {
                    $0.name = topic
                    $0.partitions = [OffsetDeleteRequest.OffsetDeleteRequestPartition()]
                }
            ]
        }
        let token = token()
        apply(core.deleteOffsets(request, client: client(), token: ReplyToken(token), moment: moment))
        guard let response = replies[token.number] as? OffsetDeleteResponse else { return nil }
        return (response.errorCode, response.topics.first?.partitions.first?.errorCode)
    }
}
