// Tests loading groups and committed offsets from log directories written by Apache Kafka.

import Basics
import Broker
import Bytes
import Foundation
import KafkaProtocol
import Testing

@Suite struct GoldenGroupTests {
    private struct Expected: Decodable {
        struct Group: Decodable {
            var groupId: String
            var protocolType: String
            var groupState: String
            var groupType: String
        }

        struct Offsets: Decodable {
            struct Entry: Decodable {
                var topic: String
                var partition: Int32
                var offset: Int64
                var leaderEpoch: Int32
                var metadata: String
            }

            var errorCode: Int16
            var offsets: [Entry]
        }

        var groups: [Group]
        var committedOffsets: [String: Offsets]
        var committedOffsetsRequireStable: [String: Offsets]
    }

    /// The group types that this test compares.
    private static let comparedTypes = ["classic", "consumer"]

    @Test(arguments: ["clean", "crashed", "torn"])
    func `groups and offsets loaded from a Kafka log directory match Kafka's`(_ kind: String) throws {
        let suffix = kind == "clean" ? "" : "-" + kind
        let expected = try JSONDecoder().decode(
            Expected.self, from: Data(try Golden.bytes("expected-offsets\(suffix).json")))
        try withGoldenDirectory("data-\(kind)") { directory in
            let broker = try TestBroker(
                directory: directory,
                [
                    "node.id": "1", "log.retention.ms": "-1", "log.cleaner.enable": "false",
                    "offsets.retention.minutes": "10000000", "producer.id.expiration.ms": "2147483647",
                ])
            let peer = try Peer(port: broker.port)
            for (group, offsets) in expected.committedOffsets.sorted(by: { $0.key < $1.key }) {
                #expect(try peer.committed(group) == Self.formatted(offsets), "\(group)")
            }
            for (group, offsets) in expected.committedOffsetsRequireStable.sorted(by: { $0.key < $1.key }) {
                #expect(try peer.committed(group, requireStable: true) == Self.formatted(offsets), "\(group)")
            }
            let listed = try peer.whenLoaded {
                let response = try peer.call(ListGroupsRequest(), version: 5)
                return (response.groups, response.errorCode)
            }
            let known = listed.filter { Self.comparedTypes.contains($0.groupType) }.map {
                "\($0.groupId) \($0.protocolType) \($0.groupState) \($0.groupType)"
            }
            let wanted = expected.groups.filter { Self.comparedTypes.contains($0.groupType) }.map {
                "\($0.groupId) \($0.protocolType) \($0.groupState) \($0.groupType)"
            }
            for entry in wanted { #expect(known.contains(entry), "\(entry) is missing") }
            try Self.checkPending(peer)
            if kind != "clean" { try Self.checkActiveMember(peer) }
            try broker.stop()
        }
    }

    private static func formatted(_ offsets: Expected.Offsets) -> [String: String] {
        var found: [String: String] = [:]
        for entry in offsets.offsets {
            found["\(entry.topic)-\(entry.partition)"] = "\(entry.offset) \(entry.metadata)"
        }
        return found
    }

    /// Checks an offset committed in an open transaction. The transaction has timed out, so its coordinator aborts it
    /// at startup. The offset never becomes visible, and clients that require stable offsets must wait for the abort.
    private static func checkPending(_ peer: Peer) throws {
        for isStable in [false, true] {
            let request = OffsetFetchRequest {
                $0.groups = [
                    OffsetFetchRequest.OffsetFetchRequestGroup {
                        $0.groupId = "g-pending"
                        $0.topics = [
                            OffsetFetchRequest.OffsetFetchRequestTopics {
                                $0.name = "three"
                                $0.partitionIndexes = [0]
                            }
                        ]
                    }
                ]
                $0.requireStable = isStable
            }
            let partition = try peer.whenLoaded {
                let partition = try peer.call(request, version: 9).groups[0].topics[0].partitions[0]
                let isTransient = isStable && partition.errorCode == .unstableOffsetCommit
                return (partition, isTransient ? .coordinatorLoadInProgress : partition.errorCode)
            }
            #expect(partition.committedOffset == -1 && partition.errorCode == .none)
        }
    }

    /// Checks that the static member that was active when Kafka was killed is still in its group.
    private static func checkActiveMember(_ peer: Peer) throws {
        let group = try peer.describeGroup("g-alive")
        #expect(group.groupState == "Stable" && group.members.count == 1)
        let member = try #require(group.members.first)
        #expect(member.groupInstanceId != nil && !member.memberAssignment.isEmpty)
        let join = Peer.join("g-alive", instance: member.groupInstanceId, sessionTimeout: 300_000)
        // The protocol type does not match the group's.
        let refused = try peer.call(
            JoinGroupRequest {
                $0 = join
                $0.protocolType = "connect"
            }, version: 9)
        #expect(refused.errorCode == .inconsistentGroupProtocol)
        var tooManyProtocols = join
        tooManyProtocols.protocols += (0..<100).map { number in
            JoinGroupRequest.JoinGroupRequestProtocol { $0.name = "p\(number)" }
        }
        #expect(try peer.call(tooManyProtocols, version: 9).errorCode == .invalidRequest)
    }
}
