import Basics
import Bytes
import Environment
import Security
import Synchronization
import Testing

/// A network on which each connection has a wire of its own.
private final class Wires: Network {
    private let serverLoop: StillLoop
    private let accepted = Mutex<(@Sendable (any Transport) -> Void)?>(nil)

    init(_ serverLoop: StillLoop) { self.serverLoop = serverLoop }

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
        let (server, client) = Wire.pair(serverLoop, loop)
        accepted.withLock(\.self)?(server)
        completion(.success(client))
    }
}

/// A server, and clients that connect to it.
private final class Meeting {
    let loop = StillLoop()
    /// The clients have a clock of their own, which stands still.
    private let clientLoop = StillLoop()
    let network: SecureNetwork
    private let served: Confined<Served>
    private let address = SocketAddress(host: "localhost", port: 1)

    private final class Served {
        var listeners: [Listener] = []
        var transports: [any Transport] = []
    }

    init(server: TlsSettings, client: TlsSettings) throws {
        network = SecureNetwork(
            Wires(loop), server: try TlsContext(server, isServer: true), client: try TlsContext(client, isServer: false)
        )
        served = Confined(Served(), to: loop)
        let served = served
        _ = try network.listen(address) { transport in
            let listener = Listener()
            served.value.listeners.append(listener)
            served.value.transports.append(transport)
            transport.start(listener)
        }
    }

    /// A client that says `text` as soon as it may.
    func connect(_ text: String) -> (transport: (any Transport)?, listener: Listener) {
        var found: (any Transport)?
        network.connect(address, on: clientLoop) { found = try? $0.get() }
        let listener = Listener()
        found?.start(listener)
        found?.send([.bytes(ByteSlice(Array(text.utf8)))])
        return (found, listener)
    }

    /// The server says `text` to its first client.
    func answer(_ text: String) { served.value.transports[0].send([.bytes(ByteSlice(Array(text.utf8)))]) }

    /// Ends a connection at the server, which then hears no more of it.
    func end(_ index: Int) { served.value.transports[index].close() }

    /// What the server has heard of each client.
    var heard: [String] { served.value.listeners.map { String(decoding: $0.received, as: UTF8.self) } }
}

@Suite struct HandshakeTests {
    @Test func `of clients that come together, each turn of the loop serves one, in their order`() throws {
        let meeting = try Meeting(
            server: Certificates.settings(Certificates.broker), client: Certificates.settings(nil))
        var clients = (0..<5).map { meeting.connect("\($0)") }
        #expect(meeting.heard == ["0", "", "", "", ""])
        meeting.loop.turn()
        #expect(meeting.heard == ["0", "1", "", "", ""])
        // One that has gone takes no turn.
        meeting.end(2)
        meeting.loop.turn()
        #expect(meeting.heard == ["0", "1", "", "3", ""])
        meeting.loop.turn()
        meeting.loop.turn()
        clients.append(meeting.connect("5"))
        #expect(meeting.heard == ["0", "1", "", "3", "4", "5"])
    }

    @Test func `the time that a client waits for its turn is not its own`() throws {
        let meeting = try Meeting(
            server: Certificates.settings(Certificates.broker), client: Certificates.settings(nil))
        let clients = (0..<3).map { meeting.connect("\($0)") }
        meeting.loop.turn(after: .seconds(9))
        meeting.loop.turn(after: .seconds(9))
        #expect(meeting.heard == ["0", "1", "2"])
        #expect(clients.allSatisfy { $0.listener.reason == nil })
    }

    @Test(arguments: ["TLSv1.2", "TLSv1.3"])
    func `a client that checks no certificates is told why the server refuses it`(version: String) throws {
        var server = Certificates.settings(Certificates.broker)
        server.clientCertificate = .required
        server.protocols = [version]
        var client = Certificates.settings(nil)
        client.trusted = nil
        client.checksServer = false
        let meeting = try Meeting(server: server, client: client)
        let reason = "\(String(describing: meeting.connect("hello").listener.reason))"
        #expect(reason.contains("alert") && !reason.contains("the certificate of the peer is refused"), "\(reason)")
    }

    @Test(arguments: [1, 16_383, 16_384, 65_024, 300_000, 3_000_000])
    func `any number of bytes passes unchanged in both directions`(count: Int) throws {
        let meeting = try Meeting(
            server: Certificates.settings(Certificates.broker), client: Certificates.settings(nil))
        let text = String(decoding: (0..<count).map { UInt8(32 + $0 * $0 % 91) }, as: UTF8.self)
        let client = meeting.connect(text)
        meeting.loop.run()
        #expect(meeting.heard == [text])
        meeting.answer(text)
        #expect(String(decoding: client.listener.received, as: UTF8.self) == text)
    }
}
