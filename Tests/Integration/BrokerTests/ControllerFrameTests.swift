// Sends every recorded inter-node request to a controller, which must respond in the same API version and keep running.

import Broker
import Bytes
import KafkaProtocol
import Testing

@Suite struct ControllerFrameTests {
    private static let settings = [
        // The ID of the recorded cluster.
        "cluster.id": "GoldenClusterAAAAAAAAA",
        "listeners": "PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0", "controller.listener.names": "CONTROLLER",
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT",
    ]
    private static let keys: Set<ApiKey> = [
        .vote, .beginQuorumEpoch, .endQuorumEpoch, .fetchSnapshot, .describeQuorum, .brokerRegistration,
        .brokerHeartbeat,
        .controllerRegistration, .allocateProducerIds, .assignReplicasToDirs, .addRaftVoter, .removeRaftVoter,
        .updateRaftVoter, .unregisterBroker, .envelope, .fetch,
    ]

    @Test func `responds to every recorded inter-node request`() throws {
        try withBroker(Self.settings) { broker in
            var responseCounts: [Int16: Int] = [:]
            for frame in try Golden.frames() where frame.isRequest && frame.peer.contains("controller") {
                guard let key = ApiKey(rawValue: frame.key), Self.keys.contains(key) else { continue }
                let peer = try Peer(port: broker.port)
                let bytes = try Golden.bytes("wire/\(frame.file)")
                peer.send(bytes)
                guard case .frame(let response) = peer.receive() else {
                    Issue.record("\(frame.file): no answer")
                    continue
                }
                let (id, _) = try readResponse(response, key, frame.version)
                #expect(id == ByteSlice(bytes).load(Int32.self, at: 4), "\(frame.file)")
                responseCounts[frame.key, default: 0] += 1
            }
            #expect(Set(responseCounts.keys) == Set(Self.keys.map(\.rawValue)))
            print("requests among nodes: \(responseCounts.values.reduce(0, +))")
            let request = ApiVersionsRequest {
                $0.clientSoftwareName = "test"
                $0.clientSoftwareVersion = "1"
            }
            #expect(try Peer(port: broker.port).call(request, version: 4).errorCode == .none)
        }
    }
}
