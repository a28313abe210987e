// Tests TLS and HTTP clients that connect to a plaintext Kafka listener.

import KafkaProtocol
import Testing

@Suite struct ForeignProtocolTests {
    @Test func `a wrong-protocol client is logged once a minute and other clients are served`() throws {
        try withBroker { broker in
            let kafkaClient = try Peer(port: broker.port)
            let hello: [UInt8] = [0x16, 3, 1, 2, 0, 1, 0, 1, 0xfc, 3, 3] + [UInt8](repeating: 0, count: 500)
            for _ in 0..<5 {
                let peer = try Peer(port: broker.port)
                peer.write(hello)
                guard case .closed = peer.receive() else { throw TestFailure("a TLS client is not closed") }
            }
            let lines = broker.log.containing("TLS")
            #expect(lines.count == 1 && lines[0].contains("WARN") && lines[0].contains("security.protocol=PLAINTEXT"))
            let browser = try Peer(port: broker.port)
            // Sends the request in two parts.
            browser.write(Array("GE".utf8))
            browser.write(Array("T / HTTP/1.1\r\nHost: localhost\r\n\r\n".utf8))
            #expect(browser.receiveText().hasPrefix("HTTP/1.1 400 Bad Request\r\n"))
            #expect(broker.log.containing("began with HTTP").count == 1)
            #expect(try kafkaClient.create("t") == .none)
        }
    }
}
