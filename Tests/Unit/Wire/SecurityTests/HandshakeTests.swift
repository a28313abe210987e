import Basics
import Bytes
import Environment
import Security
import Synchronization
import Testing

/// An in-memory network that creates a new transport pair for each connection.
private final class InMemoryTestNetwork: Network {
    private let serverLoop: ManualTestLoop
    private let accepted = Mutex<(@Sendable (any Transport) -> Void)?>(nil)

    init(_ serverLoop: ManualTestLoop) { self.serverLoop = serverLoop }

    final class Socket: ListeningSocket {
        let address = SocketAddress(host: "localhost", port: 1)
        func close() {}
    }

    func listen(
        _ address: SocketAddress, accept: @escaping @Sendable (any Transport) -> Void
    ) throws(NetworkError) -> any ListeningSocket {
        accepted.withLock { $0 = accept }
        return Socket()
    }

    func connect(
        _ address: SocketAddress, on loop: any EventLoop,
        completion: @escaping (Result<any Transport, NetworkError>) -> Void
    ) {
        let (server, client) = InMemoryTransport.pair(serverLoop, loop)
        accepted.withLock(\.self)?(server)
        completion(.success(client))
    }
}

/// A TLS server and the clients that connect to it.
private final class HandshakeFixture {
    let loop = ManualTestLoop()
    /// The clients run on a separate loop whose clock never advances.
    private let clientLoop = ManualTestLoop()
    let network: SecureNetwork
    private let served: Confined<AcceptedConnections>
    private let address = SocketAddress(host: "localhost", port: 1)

    private final class AcceptedConnections {
        var listeners: [RecordingTransportHandler] = []
        var transports: [any Transport] = []
    }

    init(server: TlsSettings, client: TlsSettings) throws {
        network = SecureNetwork(
            InMemoryTestNetwork(loop), server: try TlsContext(server, isServer: true),
            client: try TlsContext(client, isServer: false)
        )
        served = Confined(AcceptedConnections(), to: loop)
        let served = served
        _ = try network.listen(address) { transport in
            let listener = RecordingTransportHandler()
            served.value.listeners.append(listener)
            served.value.transports.append(transport)
            transport.start(listener)
        }
    }

    /// Connects a client that sends `text` as soon as its handshake completes.
    func connect(_ text: String) -> (transport: (any Transport)?, listener: RecordingTransportHandler) {
        var found: (any Transport)?
        network.connect(address, on: clientLoop) { found = try? $0.get() }
        let listener = RecordingTransportHandler()
        found?.start(listener)
        found?.send([.bytes(ByteSlice(Array(text.utf8)))])
        return (found, listener)
    }

    /// Sends `text` from the server to its first client.
    func respond(_ text: String) { served.value.transports[0].send([.bytes(ByteSlice(Array(text.utf8)))]) }

    /// Closes the server side of a connection.
    func closeConnection(_ index: Int) { served.value.transports[index].close() }

    /// The text that the server has received from each client.
    var received: [String] { served.value.listeners.map { String(decoding: $0.received, as: UTF8.self) } }
}

/// Tests the scheduling of TLS handshakes, handshake errors and data transfer.
@Suite struct HandshakeTests {
    @Test func `concurrent handshakes run in order, one per event-loop iteration`() throws {
        let fixture = try HandshakeFixture(
            server: Certificates.settings(Certificates.broker), client: Certificates.settings(nil))
        var clients = (0..<5).map { fixture.connect("\($0)") }
        #expect(fixture.received == ["0", "", "", "", ""])
        fixture.loop.advance()
        #expect(fixture.received == ["0", "1", "", "", ""])
        // A closed connection does not use up an iteration.
        fixture.closeConnection(2)
        fixture.loop.advance()
        #expect(fixture.received == ["0", "1", "", "3", ""])
        fixture.loop.advance()
        fixture.loop.advance()
        clients.append(fixture.connect("5"))
        #expect(fixture.received == ["0", "1", "", "3", "4", "5"])
    }

    @Test func `time spent queued does not count toward the handshake timeout`() throws {
        let fixture = try HandshakeFixture(
            server: Certificates.settings(Certificates.broker), client: Certificates.settings(nil))
        let clients = (0..<3).map { fixture.connect("\($0)") }
        fixture.loop.advance(after: .seconds(9))
        fixture.loop.advance(after: .seconds(9))
        #expect(fixture.received == ["0", "1", "2"])
        #expect(clients.allSatisfy { $0.listener.reason == nil })
    }

    @Test(arguments: ["TLSv1.2", "TLSv1.3"])
    func `a client that skips certificate verification reports the server's alert`(version: String) throws {
        var server = Certificates.settings(Certificates.broker)
        server.clientCertificate = .required
        server.protocols = [version]
        var client = Certificates.settings(nil)
        client.truststore = nil
        client.verifiesServer = false
        let fixture = try HandshakeFixture(server: server, client: client)
        let reason = "\(String(describing: fixture.connect("hello").listener.reason))"
        #expect(reason.contains("alert") && !reason.contains("the peer certificate was rejected"), "\(reason)")
    }

    @Test(arguments: [1, 16_383, 16_384, 65_024, 300_000, 3_000_000])
    func `payloads of any size pass unchanged in both directions`(count: Int) throws {
        let fixture = try HandshakeFixture(
            server: Certificates.settings(Certificates.broker), client: Certificates.settings(nil))
        let text = String(decoding: (0..<count).map { UInt8(32 + $0 * $0 % 91) }, as: UTF8.self)
        let client = fixture.connect(text)
        fixture.loop.run()
        #expect(fixture.received == [text])
        fixture.respond(text)
        #expect(String(decoding: client.listener.received, as: UTF8.self) == text)
    }
}
