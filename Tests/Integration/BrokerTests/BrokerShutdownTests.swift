// Tests client requests that are processed during broker shutdown.

import Basics
import Broker
import Bytes
import KafkaProtocol
import Testing

@Suite struct BrokerShutdownTests {
    /// A fetch that blocks on an empty partition.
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

    @Test func `a JoinGroup during shutdown returns NOT_COORDINATOR`() throws {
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
            // Send everything in one write, so the first response proves that all requests have arrived. The join is
            // processed only after shutdown completes the fetch.
            peer.write(
                Peer.bytes(ApiVersionsRequest(), version: 0) + Peer.bytes(Self.fetch, version: 11)
                    + Peer.bytes(Peer.join("g", member), version: 9))
            _ = try peer.receiveResponse(to: ApiVersionsRequest.self, version: 0)
            try broker.stop()
            #expect(
                try peer.receiveResponse(to: FetchRequest.self, version: 11).responses[0].partitions[0].errorCode
                    == .none)
            #expect(try peer.receiveResponse(to: JoinGroupRequest.self, version: 9).errorCode == .notCoordinator)
        }
    }

    @Test func `a fetch during shutdown completes immediately`() throws {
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
            // The fetch is processed only after shutdown completes the join.
            peer.write(
                Peer.bytes(ApiVersionsRequest(), version: 0) + Peer.bytes(Peer.join("g", member), version: 9)
                    + Peer.bytes(Self.fetch, version: 11))
            _ = try peer.receiveResponse(to: ApiVersionsRequest.self, version: 0)
            try broker.stop()
            #expect(try peer.receiveResponse(to: JoinGroupRequest.self, version: 9).errorCode == .notCoordinator)
            #expect(
                try peer.receiveResponse(to: FetchRequest.self, version: 11).responses[0].partitions[0].errorCode
                    == .none)
        }
    }
}
