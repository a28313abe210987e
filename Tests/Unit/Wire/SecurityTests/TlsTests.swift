import Basics
import Bytes
import Environment
import Security
import Synchronization
import Testing

/// Tests TLS client identities, cipher and protocol settings, and certificate replacement.
@Suite struct TlsTests {
    /// A network with a single connection, both ends of which are exposed to the test.
    private final class SingleConnectionNetwork: Network {
        private let ends: Confined<(InMemoryTransport, InMemoryTransport)>
        private let accepted = Mutex<(@Sendable (any Transport) -> Void)?>(nil)

        init(_ loop: any EventLoop) { ends = Confined(InMemoryTransport.pair(loop), to: loop) }

        var server: InMemoryTransport { ends.value.0 }
        var client: InMemoryTransport { ends.value.1 }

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

    /// A client with an optional certificate, connected to a server that requests one.
    private final class Connection {
        let loop = ManualTestLoop()
        let wire: SingleConnectionNetwork
        let server = RecordingTransportHandler()
        let client = RecordingTransportHandler()
        private(set) var serverEnd: (any Transport)?
        private(set) var clientEnd: (any Transport)?

        init(pem: String?, identify: CertificatePrincipalMapper? = nil) throws {
            wire = SingleConnectionNetwork(loop)
            var serverSettings = Certificates.settings(Certificates.broker)
            serverSettings.clientCertificate = .requested
            let contexts = (
                try TlsContext(serverSettings, isServer: true),
                try TlsContext(Certificates.settings(pem), isServer: false)
            )
            let network =
                identify.map { SecureNetwork(wire, server: contexts.0, client: contexts.1, principalMapper: $0) }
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

    @Test func `the principal is the certificate's subject, or anonymous without a certificate`() throws {
        let named = try Connection(pem: Certificates.alice)
        let name = "1.2.840.113549.1.9.1=#160d61406578616d706c652e6f7267,CN=alice,O=Äpfel\\, Birnen"
        #expect(named.serverEnd?.principal == Principal(user: name))
        #expect(try Connection(pem: nil).serverEnd?.principal == .anonymous)
    }

    @Test func `a client with no principal mapping is closed before any data is delivered`() throws {
        let connection = try Connection(pem: Certificates.alice) { _ throws(SecurityError) in
            throw SecurityError("nobody knows it")
        }
        connection.clientEnd?.send([.bytes(ByteSlice(Array("hello".utf8)))])
        connection.loop.run()
        #expect(connection.server.received.isEmpty)
        #expect(connection.server.reason == .failed(NetworkError(.insecure, operation: "nobody knows it")))
    }

    @Test func `a closing connection stops reading even if its peer keeps sending`() throws {
        let connection = try Connection(pem: nil)
        let block = ByteSlice(Array(repeating: 7, count: 100_000))
        connection.clientEnd?.send([.bytes(block)])
        connection.loop.run()
        #expect(connection.server.received.count == block.count)
        connection.wire.server.isSendBlocked = true
        connection.serverEnd?.send([.bytes(block), .bytes(block), .bytes(block), .bytes(block), .bytes(block)])
        connection.serverEnd?.closeAfterSending()
        let read = connection.wire.server.receivedCount
        let unsent = connection.serverEnd?.unsentBytes
        for _ in 0..<100 { connection.clientEnd?.send([.bytes(block)]) }
        connection.loop.run()
        #expect(connection.wire.server.receivedCount == read)
        #expect(connection.server.received.count == block.count)
        #expect(connection.serverEnd?.unsentBytes == unsent)
    }

    /// Returns whether the handshake succeeds after applying the given changes to each side's settings.
    private func canHandshake(
        _ changeServer: (inout TlsSettings) -> Void, _ changeClient: (inout TlsSettings) -> Void = { _ in }
    ) throws -> Bool {
        var server = Certificates.settings(Certificates.broker)
        var client = Certificates.settings(Certificates.alice)
        changeServer(&server)
        changeClient(&client)
        let contexts = (try TlsContext(server, isServer: true), try TlsContext(client, isServer: false))
        return (try? TlsContext.verifyHandshake(client: contexts.1, server: contexts.0)) != nil
    }

    @Test func `a cipher list with Java names enables only those ciphers`() throws {
        let old = "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384"
        let new = "TLS_AES_256_GCM_SHA384"
        #expect(
            try canHandshake {
                $0.ciphers = [old]
            } _: {
                $0.protocols = ["TLSv1.2"]
            })
        #expect(
            try !canHandshake {
                $0.ciphers = [old]
            } _: {
                $0.protocols = ["TLSv1.3"]
            })
        #expect(
            try canHandshake {
                $0.ciphers = [new]
            } _: {
                $0.protocols = ["TLSv1.3"]
            })
        #expect(
            try !canHandshake {
                $0.ciphers = [new]
            } _: {
                $0.protocols = ["TLSv1.2"]
            })
        #expect(
            try canHandshake {
                $0.ciphers = [old, new, "TLS_EMPTY_RENEGOTIATION_INFO_SCSV"]
            } _: {
                $0.protocols = ["TLSv1.2"]
            })
        // OpenSSL-style cipher names restrict only TLS 1.2.
        #expect(
            try canHandshake {
                $0.ciphers = ["ECDHE-ECDSA-AES256-GCM-SHA384"]
            } _: {
                $0.protocols = ["TLSv1.3"]
            })
        for wrong in ["TLS_AES_256_GCM_SHA383", "TLS_ECDHE_WITH_NOTHING", "aes"] {
            #expect(throws: SecurityError.self) { try canHandshake { $0.ciphers = [new, wrong] } }
        }
    }

    @Test func `a cipher list may contain OpenSSL modifiers`() throws {
        let old: (inout TlsSettings) -> Void = { $0.protocols = ["TLSv1.2"] }
        #expect(try canHandshake({ $0.ciphers = ["HIGH", "!aNULL", "!MD5", "-AES128", "+SHA", "@STRENGTH"] }, old))
        // The server has only an ECDSA key.
        #expect(try !canHandshake({ $0.ciphers = ["HIGH", "!aECDSA"] }, old))
        #expect(throws: SecurityError.self) { try canHandshake { $0.ciphers = ["!aNULL"] } }
    }

    /// Returns the failures reported for a client that sends `bytes` and then disconnects.
    private func failures(after bytes: [UInt8]) throws -> [String] {
        let loop = ManualTestLoop()
        let wire = SingleConnectionNetwork(loop)
        let reasons = Mutex<[String]>([])
        let settings = Certificates.settings(Certificates.broker)
        let network = SecureNetwork(
            wire, server: try TlsContext(settings, isServer: true), client: try TlsContext(settings, isServer: false),
            onFailure: { _, error in reasons.withLock { $0.append("\(error)") } })
        _ = try network.listen(SocketAddress(host: "localhost", port: 1)) { $0.start(RecordingTransportHandler()) }
        wire.connect(SocketAddress(host: "localhost", port: 1), on: loop) { _ in }
        let client = RecordingTransportHandler()
        wire.client.start(client)
        if !bytes.isEmpty { wire.client.send([.bytes(ByteSlice(bytes))]) }
        loop.run()
        wire.client.hangUp()
        return reasons.withLock(\.self)
    }

    @Test func `an aborted handshake is reported, but a connection that sends nothing is not`() throws {
        #expect(try failures(after: []).isEmpty)
        #expect(
            try failures(after: [0x16, 3, 1, 2, 0, 1]) == [
                "TLS failed: the peer closed the connection during the handshake"
            ])
    }

    @Test func `obsolete TLS versions are ignored and unknown ones are rejected`() throws {
        #expect(try canHandshake { $0.protocols = ["TLSv1.2", "TLSv1.1", "TLSv1"] })
        #expect(throws: SecurityError.self) { try canHandshake { $0.protocols = ["TLSv1.1"] } }
        #expect(throws: SecurityError.self) { try canHandshake { $0.protocols = ["TLS1.2"] } }
    }

    @Test func `a replacement certificate must keep the subject and host names`() throws {
        func certificate(_ pem: String) throws -> TlsCertificate {
            try #require(try TlsContext(Certificates.settings(pem), isServer: true).certificate)
        }
        let broker = try certificate(Certificates.broker)
        let alice = try certificate(Certificates.alice)
        #expect(broker.rejection(of: broker, allowsDnChanges: false, allowsSanChanges: false) == nil)
        #expect(
            broker.rejection(of: alice, allowsDnChanges: false, allowsSanChanges: true)?.contains("CN=broker")
                ?? false)
        #expect(
            broker.rejection(of: alice, allowsDnChanges: true, allowsSanChanges: false)?.contains(
                "subject alternative names")
                ?? false)
        #expect(broker.rejection(of: alice, allowsDnChanges: true, allowsSanChanges: true) == nil)
        // The new certificate may add host names.
        #expect(alice.rejection(of: broker, allowsDnChanges: true, allowsSanChanges: false) == nil)
    }
}
