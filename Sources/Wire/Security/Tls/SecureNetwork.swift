// A `Network` wrapper that adds TLS to every connection. Transports are handed to the caller before their handshake,
// which begins when they are started.

package import Basics
package import Environment
import Synchronization

/// Maps a client certificate's DER-encoded subject to a principal. An error closes the connection.
package typealias CertificatePrincipalMapper = @Sendable (_ subject: [UInt8]) throws(SecurityError) -> Principal

package final class SecureNetwork: Network {
    private let inner: any Network
    private let server: Mutex<TlsContext?>
    private let client: Mutex<TlsContext>
    private let principalMapper: CertificatePrincipalMapper
    /// Called on the connection's loop when an incoming connection's handshake fails, with the peer's address and the
    /// error.
    private let onFailure: @Sendable (SocketAddress, NetworkError) -> Void
    /// One scheduler per event loop that has accepted a connection, by loop index.
    private let schedulers = Mutex<[Int: Confined<HandshakeScheduler>]>([:])

    /// `server` is required for accepting connections.
    package init(
        _ inner: any Network, server: TlsContext?, client: TlsContext,
        principalMapper: @escaping CertificatePrincipalMapper = { (subject) throws(SecurityError) in
            Principal(user: try CertificateName.text(subject))
        },
        onFailure: @escaping @Sendable (SocketAddress, NetworkError) -> Void = { _, _ in }
    ) {
        self.inner = inner
        self.server = Mutex(server)
        self.client = Mutex(client)
        self.principalMapper = principalMapper
        self.onFailure = onFailure
    }

    /// Replaces the certificates for new connections. Open connections are unaffected.
    package func replace(server: TlsContext?, client: TlsContext) {
        self.server.withLock { $0 = server }
        self.client.withLock { $0 = client }
    }

    package func listen(
        _ address: SocketAddress, accept: @escaping @Sendable (any Transport) -> Void
    ) throws(NetworkError) -> any ListeningSocket {
        try inner.listen(address) { [self] transport in
            guard let context = server.withLock(\.self),
                let secure = SecureTransport(
                    transport, context: context, side: .server(principalMapper, scheduler(of: transport.loop)),
                    onFailure: onFailure)
            else { return transport.close() }
            accept(secure)
        }
    }

    private func scheduler(of loop: any EventLoop) -> HandshakeScheduler {
        schedulers.withLock { scheduler in
            if let existing = scheduler[loop.index] { return existing }
            let created = Confined(HandshakeScheduler(loop), to: loop)
            scheduler[loop.index] = created
            return created
        }.value
    }

    package func checkAvailable(_ address: SocketAddress) throws(NetworkError) { try inner.checkAvailable(address) }

    package func addresses(of name: String) throws(NetworkError) -> [String] { try inner.addresses(of: name) }

    package func connect(
        _ address: SocketAddress, on loop: any EventLoop,
        completion: @escaping (Result<any Transport, NetworkError>) -> Void
    ) {
        let context = client.withLock(\.self)
        inner.connect(address, on: loop) { result in
            guard case .success(let transport) = result else { return completion(result) }
            guard let secure = SecureTransport(transport, context: context, side: .client(of: address.host)) else {
                transport.close()
                return completion(.failure(NetworkError(.insecure, operation: TlsContext.lastError())))
            }
            completion(.success(secure))
        }
    }
}
