// Requests of clients while the node stops.

import Basics
import Broker
import Bytes
import KafkaProtocol
import Testing

@Suite struct StopTests {
    /// Waits for records of an empty partition.
    private static let fetch = FetchRequest {
        $0.replicaId = -1
        $0.maxWaitMs = 60_000
        $0.minBytes = 1
        $0.maxBytes = 1 << 20
        $0.topics = [
            FetchRequest.FetchTopic {
                $0.topic = "t"
                $0.partitions = [FetchRequest.FetchPartition { $0.partitionMaxBytes = 1 << 20 }]
            }
        ]
    }

    @Test func `a member that joins while the node stops is sent to another broker`() throws {
        let settings = ["offsets.topic.num.partitions": "1", "group.initial.rebalance.delay.ms": "60000"]
        try withDirectory { directory in
            let broker = try TestBroker(directory: directory, settings)
            let peer = try Peer(port: broker.port)
            try peer.create("t")
            try peer.findCoordinator("g")
            let member = try peer.whenLoaded { () -> (String, ErrorCode) in
                let response = try peer.call(Peer.join("g"), version: 9)
                return (response.memberId, response.errorCode)
            }
            // One write, so that the response to the first request shows that the others have arrived. The member joins
            // when the fetch has its response, which the stop brings.
            peer.write(
                Peer.bytes(ApiVersionsRequest(), version: 0) + Peer.bytes(Self.fetch, version: 11)
                    + Peer.bytes(Peer.join("g", member), version: 9))
            _ = try peer.answer(to: ApiVersionsRequest.self, version: 0)
            try broker.stop()
            #expect(try peer.answer(to: FetchRequest.self, version: 11).responses[0].partitions[0].errorCode == .none)
            #expect(try peer.answer(to: JoinGroupRequest.self, version: 9).errorCode == .notCoordinator)
        }
    }

    @Test func `a fetch that begins while the node stops gets its response at once`() throws {
        let settings = ["offsets.topic.num.partitions": "1", "group.initial.rebalance.delay.ms": "60000"]
        try withDirectory { directory in
            let broker = try TestBroker(directory: directory, settings)
            let peer = try Peer(port: broker.port)
            try peer.create("t")
            try peer.findCoordinator("g")
            let member = try peer.whenLoaded { () -> (String, ErrorCode) in
                let response = try peer.call(Peer.join("g"), version: 9)
                return (response.memberId, response.errorCode)
            }
            // The fetch begins when the member has its response, which the stop brings.
            peer.write(
                Peer.bytes(ApiVersionsRequest(), version: 0) + Peer.bytes(Peer.join("g", member), version: 9)
                    + Peer.bytes(Self.fetch, version: 11))
            _ = try peer.answer(to: ApiVersionsRequest.self, version: 0)
            try broker.stop()
            #expect(try peer.answer(to: JoinGroupRequest.self, version: 9).errorCode == .notCoordinator)
            #expect(try peer.answer(to: FetchRequest.self, version: 11).responses[0].partitions[0].errorCode == .none)
        }
    }
}
