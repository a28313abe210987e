import Basics
import Bytes
import Environment
import Security
import Synchronization
import Testing

@Suite struct TlsTests {
    /// A network of one connection, whose ends the test has.
    private final class OneWire: Network {
        private let ends: Confined<(Wire, Wire)>
        private let accepted = Mutex<(@Sendable (any Transport) -> Void)?>(nil)

        init(_ loop: any EventLoop) { ends = Confined(Wire.pair(loop), to: loop) }

        var server: Wire { ends.value.0 }
        var client: Wire { ends.value.1 }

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
            accepted.withLock(\.self)?(server)
            completion(.success(client))
        }
    }

    /// A client with the certificate `own`, connected to a server that asks for one.
    private final class Connection {
        let loop = StillLoop()
        let wire: OneWire
        let server = Listener()
        let client = Listener()
        private(set) var serverEnd: (any Transport)?
        private(set) var clientEnd: (any Transport)?

        init(own: String?, identify: CertificatePrincipalMapper? = nil) throws {
            wire = OneWire(loop)
            var asking = Certificates.settings(Certificates.broker)
            asking.clientCertificate = .requested
            let contexts = (
                try TlsContext(asking, isServer: true), try TlsContext(Certificates.settings(own), isServer: false)
            )
            let network =
                identify.map { SecureNetwork(wire, server: contexts.0, client: contexts.1, identify: $0) }
                ?? SecureNetwork(wire, server: contexts.0, client: contexts.1)
            let ends = Confined(Ends(), to: loop)
            _ = try network.listen(SocketAddress(host: "localhost", port: 1)) { ends.value.server = $0 }
            network.connect(SocketAddress(host: "localhost", port: 1), on: loop) { ends.value.client = try? $0.get() }
            serverEnd = ends.value.server
            clientEnd = ends.value.client
            serverEnd?.start(server)
            clientEnd?.start(client)
            loop.run()
        }

        private final class Ends {
            var server: (any Transport)?
            var client: (any Transport)?
        }
    }

    @Test func `who shows a certificate has its name, and who shows none is nobody`() throws {
        let named = try Connection(own: Certificates.alice)
        let name = "1.2.840.113549.1.9.1=#160d61406578616d706c652e6f7267,CN=alice,O=Äpfel\\, Birnen"
        #expect(named.serverEnd?.principal == Principal(user: name))
        #expect(try Connection(own: nil).serverEnd?.principal == .anonymous)
    }

    @Test func `who is not identified is closed before any byte is passed on`() throws {
        let connection = try Connection(own: Certificates.alice) { _ throws(SecurityError) in
            throw SecurityError("nobody knows it")
        }
        connection.clientEnd?.send([.bytes(ByteSlice(Array("hello".utf8)))])
        connection.loop.run()
        #expect(connection.server.received.isEmpty)
        #expect(connection.server.reason == .failed(NetworkError(.insecure, operation: "nobody knows it")))
    }

    @Test func `a connection that closes reads nothing more, however long its peer goes on`() throws {
        let connection = try Connection(own: nil)
        let block = ByteSlice(Array(repeating: 7, count: 100_000))
        connection.clientEnd?.send([.bytes(block)])
        connection.loop.run()
        #expect(connection.server.received.count == block.count)
        connection.wire.server.isStuck = true
        connection.serverEnd?.send([.bytes(block), .bytes(block), .bytes(block), .bytes(block), .bytes(block)])
        connection.serverEnd?.closeAfterSending()
        let read = connection.wire.server.receivedCount
        let held = connection.serverEnd?.unsentCount
        for _ in 0..<100 { connection.clientEnd?.send([.bytes(block)]) }
        connection.loop.run()
        #expect(connection.wire.server.receivedCount == read)
        #expect(connection.server.received.count == block.count)
        #expect(connection.serverEnd?.unsentCount == held)
    }

    /// Whether peers with these changes of their settings can connect.
    private func agree(
        _ changeServer: (inout TlsSettings) -> Void, _ changeClient: (inout TlsSettings) -> Void = { _ in }
    ) throws -> Bool {
        var server = Certificates.settings(Certificates.broker)
        var client = Certificates.settings(Certificates.alice)
        changeServer(&server)
        changeClient(&client)
        let contexts = (try TlsContext(server, isServer: true), try TlsContext(client, isServer: false))
        return (try? TlsContext.requireHandshake(client: contexts.1, server: contexts.0)) != nil
    }

    @Test func `a list of ciphers in Java's names is all that is offered`() throws {
        let old = "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384"
        let new = "TLS_AES_256_GCM_SHA384"
        #expect(
            try agree {
                $0.ciphers = [old]
            } _: {
                $0.protocols = ["TLSv1.2"]
            })
        #expect(
            try !agree {
                $0.ciphers = [old]
            } _: {
                $0.protocols = ["TLSv1.3"]
            })
        #expect(
            try agree {
                $0.ciphers = [new]
            } _: {
                $0.protocols = ["TLSv1.3"]
            })
        #expect(
            try !agree {
                $0.ciphers = [new]
            } _: {
                $0.protocols = ["TLSv1.2"]
            })
        #expect(
            try agree {
                $0.ciphers = [old, new, "TLS_EMPTY_RENEGOTIATION_INFO_SCSV"]
            } _: {
                $0.protocols = ["TLSv1.2"]
            })
        // OpenSSL's names are about TLS 1.2.
        #expect(
            try agree {
                $0.ciphers = ["ECDHE-ECDSA-AES256-GCM-SHA384"]
            } _: {
                $0.protocols = ["TLSv1.3"]
            })
        for wrong in ["TLS_AES_256_GCM_SHA383", "TLS_ECDHE_WITH_NOTHING", "aes"] {
            #expect(throws: SecurityError.self) { try agree { $0.ciphers = [new, wrong] } }
        }
    }

    @Test func `a list of ciphers may have words of OpenSSL that only change the others`() throws {
        let old: (inout TlsSettings) -> Void = { $0.protocols = ["TLSv1.2"] }
        #expect(try agree({ $0.ciphers = ["HIGH", "!aNULL", "!MD5", "-AES128", "+SHA", "@STRENGTH"] }, old))
        // The server has a key for ECDSA alone.
        #expect(try !agree({ $0.ciphers = ["HIGH", "!aECDSA"] }, old))
        #expect(throws: SecurityError.self) { try agree { $0.ciphers = ["!aNULL"] } }
    }

    /// Returns why connections are told of that close after they sent `bytes`.
    private func failures(after bytes: [UInt8]) throws -> [String] {
        let loop = StillLoop()
        let wire = OneWire(loop)
        let reasons = Mutex<[String]>([])
        let settings = Certificates.settings(Certificates.broker)
        let network = SecureNetwork(
            wire, server: try TlsContext(settings, isServer: true), client: try TlsContext(settings, isServer: false),
            onFailure: { _, error in reasons.withLock { $0.append("\(error)") } })
        _ = try network.listen(SocketAddress(host: "localhost", port: 1)) { $0.start(Listener()) }
        wire.connect(SocketAddress(host: "localhost", port: 1), on: loop) { _ in }
        let client = Listener()
        wire.client.start(client)
        if !bytes.isEmpty { wire.client.send([.bytes(ByteSlice(bytes))]) }
        loop.run()
        wire.client.hangUp()
        return reasons.withLock(\.self)
    }

    @Test func `a client that cannot begin is told of, and not who only looks whether the port is open`() throws {
        #expect(try failures(after: []).isEmpty)
        #expect(
            try failures(after: [0x16, 3, 1, 2, 0, 1]) == [
                "TLS failed: the peer closed the connection during the handshake"
            ])
    }

    @Test func `old versions in a list are left out, and unknown ones refused`() throws {
        #expect(try agree { $0.protocols = ["TLSv1.2", "TLSv1.1", "TLSv1"] })
        #expect(throws: SecurityError.self) { try agree { $0.protocols = ["TLSv1.1"] } }
        #expect(throws: SecurityError.self) { try agree { $0.protocols = ["TLS1.2"] } }
    }

    @Test func `a new certificate must have the name and the host names of the old one`() throws {
        func certificate(_ own: String) throws -> TlsCertificate {
            try #require(try TlsContext(Certificates.settings(own), isServer: true).certificate)
        }
        let broker = try certificate(Certificates.broker)
        let alice = try certificate(Certificates.alice)
        #expect(broker.rejection(of: broker, allowsOtherName: false, allowsFewerHostNames: false) == nil)
        #expect(
            broker.rejection(of: alice, allowsOtherName: false, allowsFewerHostNames: true)?.contains("CN=broker")
                ?? false)
        #expect(
            broker.rejection(of: alice, allowsOtherName: true, allowsFewerHostNames: false)?.contains("host names")
                ?? false)
        #expect(broker.rejection(of: alice, allowsOtherName: true, allowsFewerHostNames: true) == nil)
        // The host names of the other one are more.
        #expect(alice.rejection(of: broker, allowsOtherName: true, allowsFewerHostNames: false) == nil)
    }
}
