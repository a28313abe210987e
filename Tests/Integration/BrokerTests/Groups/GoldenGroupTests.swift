// Loads groups and offsets that Apache Kafka wrote.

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

    /// Types of groups that are served.
    private static let served = ["classic", "consumer"]

    @Test(arguments: ["clean", "crashed", "torn"])
    func `groups and offsets of a folder of Kafka are as Kafka says`(_ kind: String) throws {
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
                #expect(try peer.committed(group) == Self.plain(offsets), "\(group)")
            }
            for (group, offsets) in expected.committedOffsetsRequireStable.sorted(by: { $0.key < $1.key }) {
                #expect(try peer.committed(group, requireStable: true) == Self.plain(offsets), "\(group)")
            }
            let listed = try peer.whenLoaded {
                let answer = try peer.call(ListGroupsRequest(), version: 5)
                return (answer.groups, answer.errorCode)
            }
            let known = listed.filter { Self.served.contains($0.groupType) }.map {
                "\($0.groupId) \($0.protocolType) \($0.groupState) \($0.groupType)"
            }
            let wanted = expected.groups.filter { Self.served.contains($0.groupType) }.map {
                "\($0.groupId) \($0.protocolType) \($0.groupState) \($0.groupType)"
            }
            for entry in wanted { #expect(known.contains(entry), "\(entry) is missing") }
            try Self.checkPending(peer)
            if kind != "clean" { try Self.checkLivingMember(peer) }
            try broker.stop()
        }
    }

    private static func plain(_ offsets: Expected.Offsets) -> [String: String] {
        var found: [String: String] = [:]
        for entry in offsets.offsets {
            found["\(entry.topic)-\(entry.partition)"] = "\(entry.offset) \(entry.metadata)"
        }
        return found
    }

    /// An offset of an open transaction. The timeout of the transaction is over by now, so that its coordinator aborts
    /// it at the start: the offset stays unknown, and those who require stable offsets wait for the abort.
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
                let isPassing = isStable && partition.errorCode == .unstableOffsetCommit
                return (partition, isPassing ? .coordinatorLoadInProgress : partition.errorCode)
            }
            #expect(partition.committedOffset == -1 && partition.errorCode == .none)
        }
    }

    /// The static member that was active when Kafka was killed continues with its generation.
    private static func checkLivingMember(_ peer: Peer) throws {
        let group = try peer.describeGroup("g-alive")
        #expect(group.groupState == "Stable" && group.members.count == 1)
        let member = try #require(group.members.first)
        #expect(member.groupInstanceId != nil && !member.memberAssignment.isEmpty)
        let join = Peer.join("g-alive", instance: member.groupInstanceId, sessionTimeout: 300_000)
        // The group has another protocol.
        let refused = try peer.call(
            JoinGroupRequest {
                $0 = join
                $0.protocolType = "connect"
            }, version: 9)
        #expect(refused.errorCode == .inconsistentGroupProtocol)
        var wide = join
        wide.protocols += (0..<100).map { number in JoinGroupRequest.JoinGroupRequestProtocol { $0.name = "p\(number)" }
        }
        #expect(try peer.call(wide, version: 9).errorCode == .invalidRequest)
    }
}
