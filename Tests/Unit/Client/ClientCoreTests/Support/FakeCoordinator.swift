// A fake broker that is the coordinator of a group and has records of the group's topic.

import Basics
import Bytes
import ClientCore
import Environment
import KafkaProtocol
import Records

/// The coordinator of one group. The test sets the assignments and errors.
final class FakeCoordinator {
    /// The assignments in the responses to SyncGroup, or to heartbeats of the protocol `consumer`. The last one
    /// repeats.
    var assignments: [[Int32]]
    var heartbeat = ErrorCode.none
    /// The error code for commits.
    var commit = ErrorCode.none
    /// The error code for OffsetFetch.
    var offsets = ErrorCode.none
    /// The offsets in the responses to OffsetFetch; 5 for other partitions.
    var stored: [Int32: Int64] = [:]
    /// The fetch responses of each partition. After the last one there are no records.
    var fetches: [Int32: [FetchResponse.PartitionData]] = [:]
    /// Called before each response to OffsetFetch.
    var beforeOffsets: () -> Void = {}
    private(set) var joins: [JoinGroupRequest] = []
    private(set) var leaves = 0
    /// The last assignment of the protocol `consumer`.
    private var target: [Int32]?
    /// The committed offsets by partition.
    private(set) var committed: [Int32: Int64] = [:]
    /// All committed offsets in order.
    private(set) var commits: [Int64] = []
    /// The offset of the last fetch of each partition.
    private(set) var positions: [Int32: Int64] = [:]

    init(_ broker: FakeBroker, _ assignments: [[Int32]]) {
        self.assignments = assignments
        broker.on(FindCoordinatorRequest.self) { request, _ in
            .respond(FakeCoordinator.findCoordinatorResponse(request))
        }
        broker.on(JoinGroupRequest.self) { [unowned self] request, _ in
            joins.append(request)
            return .respond(joinResponse(request))
        }
        broker.on(SyncGroupRequest.self) { [unowned self] _, _ in .respond(syncResponse()) }
        broker.on(HeartbeatRequest.self) { [unowned self] _, _ in
            let code = heartbeat
            heartbeat = .none
            return .respond(HeartbeatResponse { $0.errorCode = code })
        }
        broker.on(OffsetCommitRequest.self, 2...8) { [unowned self] request, _ in
            .respond(commitResponse(to: request))
        }
        broker.on(OffsetFetchRequest.self, 8...8) { [unowned self] request, _ in
            beforeOffsets()
            return .respond(offsetFetchResponse(request))
        }
        broker.on(LeaveGroupRequest.self) { [unowned self] _, _ in
            leaves += 1
            return .respond(LeaveGroupResponse())
        }
        broker.on(ConsumerGroupHeartbeatRequest.self) { [unowned self] request, _ in
            .respond(heartbeatResponse(request))
        }
        broker.on(FetchRequest.self) { [unowned self] request, _ in fetch(request) }
    }

    /// Makes a fetch response with records from `offset` on.
    static func records(_ partition: Int32, from offset: Int64, count: Int) -> FetchResponse.PartitionData {
        var builder = RecordBatchBuilder(baseOffset: Offset(offset))
        for _ in 0..<count { builder.append(timestamp: Timestamp(milliseconds: 1), key: nil, value: ByteSlice([1])) }
        guard let bytes = try? builder.finish() else { preconditionFailure("a batch") }
        return FetchResponse.PartitionData {
            $0.partitionIndex = partition
            $0.highWatermark = offset + 1000
            $0.records = .bytes(bytes)
        }
    }

    static func partitionError(_ partition: Int32, _ code: ErrorCode) -> FetchResponse.PartitionData {
        FetchResponse.PartitionData {
            $0.partitionIndex = partition
            $0.errorCode = code
        }
    }

    private func fetch(_ request: FetchRequest) -> Reaction<FetchResponse> {
        var found: [FetchResponse.PartitionData] = []
        for partition in request.topics.flatMap(\.partitions) {
            positions[partition.partition] = partition.fetchOffset
            guard let next = fetches[partition.partition]?.first else { continue }
            fetches[partition.partition]?.removeFirst()
            found.append(next)
        }
        guard !found.isEmpty else { return .silence }
        return .respond(
            FetchResponse {
                $0.responses = [
                    FetchResponse.FetchableTopicResponse {
                        $0.topic = "t"
                        $0.topicId = request.topics[0].topicId
                        $0.partitions = found
                    }
                ]
            })
    }

    private func heartbeatResponse(_ request: ConsumerGroupHeartbeatRequest) -> ConsumerGroupHeartbeatResponse {
        let partitions = assignments.count > 1 ? assignments.removeFirst() : assignments[0]
        defer { target = partitions }
        return ConsumerGroupHeartbeatResponse {
            $0.memberId = request.memberId
            $0.memberEpoch = 1
            $0.heartbeatIntervalMs = 3000
            // Like a real coordinator, it sends each assignment once.
            guard partitions != target else { return }
            $0.assignment = .init {
                $0.topicPartitions = [
                    ConsumerGroupHeartbeatResponse.TopicPartitions {
                        $0.topicId = FakeCluster.topicId
                        $0.partitions = partitions
                    }
                ]
            }
        }
    }

    private static func findCoordinatorResponse(_ request: FindCoordinatorRequest) -> FindCoordinatorResponse {
        FindCoordinatorResponse {
            $0.coordinators = request.coordinatorKeys.map { key in
                FindCoordinatorResponse.Coordinator {
                    $0.key = key
                    $0.nodeId = 1
                    $0.host = "broker"
                    $0.port = 1
                }
            }
        }
    }

    /// Makes another member the leader.
    private func joinResponse(_ request: JoinGroupRequest) -> JoinGroupResponse {
        JoinGroupResponse {
            $0.generationId = Int32(joins.count)
            $0.protocolType = "consumer"
            $0.protocolName = "cooperative-sticky"
            $0.leader = "another"
            $0.memberId = request.memberId.isEmpty ? "member-\(joins.count)" : request.memberId
        }
    }

    private func syncResponse() -> SyncGroupResponse {
        let partitions = assignments.count > 1 ? assignments.removeFirst() : assignments[0]
        let assignment = ConsumerProtocolAssignment {
            $0.assignedPartitions = [
                ConsumerProtocolAssignment.TopicPartition {
                    $0.topic = "t"
                    $0.partitions = partitions
                }
            ]
        }
        return SyncGroupResponse {
            $0.assignment = ByteSlice([0, 1] + assignment.encoded(version: 1).array)
        }
    }

    private func commitResponse(to request: OffsetCommitRequest) -> OffsetCommitResponse {
        for partition in request.topics.flatMap(\.partitions) where !commit.isError {
            committed[partition.partitionIndex] = partition.committedOffset
            commits.append(partition.committedOffset)
        }
        return OffsetCommitResponse {
            $0.topics = request.topics.map { topic in
                OffsetCommitResponse.OffsetCommitResponseTopic {
                    $0.name = topic.name
                    $0.partitions = topic.partitions.map { partition in
                        OffsetCommitResponse.OffsetCommitResponsePartition {
                            $0.partitionIndex = partition.partitionIndex
                            $0.errorCode = commit
                        }
                    }
                }
            }
        }
    }

    private func offsetFetchResponse(_ request: OffsetFetchRequest) -> OffsetFetchResponse {
        OffsetFetchResponse {
            $0.groups = request.groups.map { group in
                OffsetFetchResponse.OffsetFetchResponseGroup {
                    $0.groupId = group.groupId
                    guard !offsets.isError else {
                        $0.errorCode = offsets
                        return
                    }
                    $0.topics = (group.topics ?? []).map { topic in
                        OffsetFetchResponse.OffsetFetchResponseTopics {
                            $0.name = topic.name
                            $0.partitions = topic.partitionIndexes.map { index in
                                OffsetFetchResponse.OffsetFetchResponsePartitions {
                                    $0.partitionIndex = index
                                    $0.committedOffset = stored[index] ?? 5
                                }
                            }
                        }
                    }
                }
            }
        }
    }
}
