// Sends every request recorded from a Kafka cluster to Martlet, which must respond in the same API version, or close
// the connection if Kafka does.

import Broker
import Bytes
import Foundation
import KafkaAdminApi
import KafkaProtocol
import Testing

@Suite struct RecordedFrameTests {
    /// Kafka ignores some requests and leaves the connection open (a produce with null records, a second ApiVersions
    /// with SASL). Martlet responds to them so that clients do not hang.
    @Test func `responds to every recorded request for a supported API`() throws {
        try withBroker(["broker.rack": "r1"]) { broker in
            let healthyClient = try Peer(port: broker.port)
            var counts = (answered: 0, closed: 0, silent: 0, notServed: 0)
            let requests = try Golden.frames().filter(\.isRequest)
            let served = requests.filter { ProtocolSupport.served[$0.key] != nil }
            counts.notServed = requests.count - served.count
            // Send requests concurrently on separate connections, because some responses take seconds.
            for start in stride(from: 0, to: served.count, by: 50) {
                let inFlight = try served[start..<min(start + 50, served.count)].map { frame in
                    let peer = try Peer(port: broker.port)
                    let bytes = try Golden.bytes("wire/\(frame.file)")
                    peer.send(bytes)
                    return (frame, peer, ByteSlice(bytes))
                }
                for (frame, peer, bytes) in inFlight { try Self.check(frame, peer, bytes, &counts) }
                _ = try healthyClient.call(MetadataRequest { $0.topics = [] }, version: 9)
            }
            #expect(counts.answered > 500)
            print("recorded requests: \(counts)")
        }
    }

    private static func check(
        _ frame: Golden.Frame, _ peer: Peer, _ bytes: ByteSlice,
        _ counts: inout (answered: Int, closed: Int, silent: Int, notServed: Int)
    ) throws {
        let key = try #require(ApiKey(rawValue: frame.key))
        let isServed = ProtocolSupport.served[frame.key]?.contains(frame.version) ?? false
        if frame.answered == "no (acks=0)" {
            peer.setReceiveTimeout(milliseconds: 200)
            // The topic does not exist, in which case Kafka closes the connection.
            if case .frame = peer.receive() { Issue.record("\(frame.file): an answer to acks=0") }
            counts.silent += 1
            return
        }
        switch peer.receive() {
        case .frame(let response):
            #expect(isServed || key == .apiVersions, "\(frame.file)")
            let (id, fields) = try readResponse(response, key, isServed ? frame.version : 0)
            #expect(id == bytes.load(Int32.self, at: 4), "\(frame.file)")
            #expect(!fields.entries.isEmpty)
            counts.answered += 1
        case .closed:
            #expect(!isServed && key != .apiVersions, "\(frame.file)")
            counts.closed += 1
        case .silence: Issue.record("\(frame.file): no answer")
        }
    }

    @Test func `closes the connection where Kafka does`() throws {
        try withBroker { broker in
            for name in ["0-v2", "1-v3", "2-v0", "200-v0", "3-v99", "4-v0", "8-v0"] {
                let peer = try Peer(port: broker.port)
                peer.send(try Golden.bytes("wire-refused/\(name)-req.bin"))
                guard case .closed = peer.receive() else {
                    Issue.record("\(name) was not refused")
                    continue
                }
            }
            let versions = try Peer(port: broker.port).call(
                ApiVersionsRequest {
                    $0.clientSoftwareName = "test"
                    $0.clientSoftwareVersion = "1"
                }, version: 4)
            // The two client telemetry APIs are advertised only while a subscription exists.
            #expect(versions.errorCode == .none && versions.apiKeys.count == ProtocolSupport.served.count - 2)
        }
    }
}
