// Tests requests that list thousands of groups.

import Basics
import Broker
import KafkaProtocol
import Testing

@Suite struct GroupRequestTests {
    private static let settings = ["group.initial.rebalance.delay.ms": "0", "offsets.topic.num.partitions": "3"]

    @Test func `one request may name any number of groups`() throws {
        try withBroker(Self.settings) { broker in
            let peer = try Peer(port: broker.port)
            try peer.create("t")
            try peer.findCoordinator("g")
            #expect(try peer.commit("g", "t", 7) == .none)
            let names = (0..<12_000).map { "none-\($0)" } + ["g"]
            let described = try peer.call(DescribeGroupsRequest { $0.groups = names }, version: 6)
            #expect(described.groups.map(\.groupId) == names)
            #expect(described.groups.dropLast().allSatisfy { $0.errorCode == .groupIdNotFound })
            #expect(described.groups.last?.groupState == "Empty")
            let fetched = try peer.call(
                OffsetFetchRequest {
                    $0.groups = names.map { name in
                        OffsetFetchRequest.OffsetFetchRequestGroup {
                            $0.groupId = name
                            $0.topics = nil
                        }
                    }
                }, version: 8)
            #expect(fetched.groups.map(\.groupId) == names && fetched.groups.allSatisfy { $0.errorCode == .none })
            #expect(fetched.groups.last?.topics.first?.partitions.first?.committedOffset == 7)
            let deleted = try peer.call(DeleteGroupsRequest { $0.groupsNames = names }, version: 2)
            #expect(deleted.results.count == names.count && deleted.results.last?.errorCode == ErrorCode.none)
        }
    }
}
