// Tests the life cycle of a share group on a running broker: first assignment, offsets, lag and deletion.

import Basics
import KafkaProtocol
import Testing

@Suite struct ShareGroupRequestTests {
    private static let settings = [
        "share.coordinator.state.topic.num.partitions": "3", "group.share.min.heartbeat.interval.ms": "100",
        "group.share.heartbeat.interval.ms": "100", "group.share.assignment.interval.ms": "0",
    ]

    private func heartbeat(_ peer: Peer, _ epoch: Int32, _ topics: [String]? = nil) throws
        -> ShareGroupHeartbeatResponse
    {
        let request = ShareGroupHeartbeatRequest {
            $0.groupId = "workers"
            $0.memberId = "one"
            $0.memberEpoch = epoch
            $0.subscribedTopicNames = topics
        }
        return try peer.call(request, version: 1)
    }

    /// Joins, and sends heartbeats until the member has partitions.
    private func join(_ peer: Peer) throws -> [Int32] {
        while true {
            let response = try heartbeat(peer, 0, ["work"])
            if response.errorCode == .none, let topic = response.assignment?.topicPartitions.first {
                return topic.partitions.sorted()
            }
            #expect(
                [.none, .notCoordinator, .coordinatorNotAvailable, .coordinatorLoadInProgress].contains(
                    response.errorCode))
        }
    }

    private func offsets(_ peer: Peer) throws -> [[Int64]] {
        let request = DescribeShareGroupOffsetsRequest {
            $0.groups = [
                DescribeShareGroupOffsetsRequest.DescribeShareGroupOffsetsRequestGroup {
                    $0.groupId = "workers"
                    $0.topics = nil
                }
            ]
        }
        let group = try #require(try peer.call(request, version: 1).groups.first)
        #expect(group.errorCode == .none)
        return group.topics.flatMap(\.partitions).map { [$0.startOffset, $0.lag] }
    }

    private func alter(_ peer: Peer, to offset: Int64) throws -> ErrorCode {
        let request = AlterShareGroupOffsetsRequest {
            $0.groupId = "workers"
            $0.topics = [
                AlterShareGroupOffsetsRequest.AlterShareGroupOffsetsRequestTopic {
                    $0.topicName = "work"
                    $0.partitions = [
                        AlterShareGroupOffsetsRequest.AlterShareGroupOffsetsRequestPartition { $0.startOffset = offset }
                    ]
                }
            ]
        }
        let response = try peer.call(request, version: 0)
        return response.errorCode.isError
            ? response.errorCode : try #require(response.responses.first?.partitions.first).errorCode
    }

    @Test func `a share group is assigned partitions, has its offsets altered and is deleted`() throws {
        try withBroker(ShareGroupRequestTests.settings) { broker in
            let peer = try Peer(port: broker.port)
            #expect(try peer.create("work") == .none)
            for _ in 0..<3 { #expect(try peer.produce(try batch(), to: "work").errorCode == .none) }
            _ = try peer.call(FindCoordinatorRequest { $0.coordinatorKeys = ["workers"] }, version: 6)
            #expect(try join(peer) == [0])
            #expect(try offsets(peer) == [[-1, -1]])
            #expect(try alter(peer, to: 1) == .nonEmptyGroup)
            #expect(try heartbeat(peer, -1).errorCode == .none)
            #expect(try alter(peer, to: 1) == .none)
            #expect(try offsets(peer) == [[1, 8]])
            let listed = try peer.call(ListGroupsRequest { $0.typesFilter = ["Share"] }, version: 5).groups
            #expect(listed.map(\.groupId) == ["workers"])
            let delete = DeleteGroupsRequest { $0.groupsNames = ["workers"] }
            #expect(try peer.call(delete, version: 2).results.first?.errorCode == ErrorCode.none)
            #expect(try peer.call(delete, version: 2).results.first?.errorCode == .groupIdNotFound)
            // The share state was deleted, so the new group starts at the configured reset position.
            #expect(try join(peer) == [0])
            #expect(try offsets(peer) == [[-1, -1]])
        }
    }
}
