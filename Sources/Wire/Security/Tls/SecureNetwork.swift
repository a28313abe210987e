// A `Network` wrapper that adds TLS to every connection.

package import Basics
package import Environment
import Synchronization

/// Maps a client certificate's DER-encoded subject to a principal. An error closes the connection.
package typealias CertificatePrincipalMapper = @Sendable (_ subject: [UInt8]) throws(SecurityError) -> Principal

package final class SecureNetwork: Network {
    private let plain: any Network
    private let server: Mutex<TlsContext?>
    private let client: Mutex<TlsContext>
    private let identify: CertificatePrincipalMapper
    /// Called inside the loop of a connection whose handshake has failed, with the address of the peer and the reason.
    private let onFailure: @Sendable (SocketAddress, NetworkError) -> Void
    /// One scheduler per event loop that has accepted a connection, by loop index.
    private let schedulers = Mutex<[Int: Confined<HandshakeScheduler>]>([:])

    /// `server` is needed to listen.
    package init(
        _ plain: any Network, server: TlsContext?, client: TlsContext,
        identify: @escaping CertificatePrincipalMapper = { (subject) throws(SecurityError) in
            Principal(user: try CertificateName.text(subject))
        },
        onFailure: @escaping @Sendable (SocketAddress, NetworkError) -> Void = { _, _ in }
    ) {
        self.plain = plain
        self.server = Mutex(server)
        self.client = Mutex(client)
        self.identify = identify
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
        try plain.listen(address) { [self] transport in
            guard let context = server.withLock(\.self),
                let secure = SecureTransport(
                    transport, context: context, side: .server(identify, schedulers(of: transport.loop)),
                    onFailure: onFailure)
            else { return transport.close() }
            accept(secure)
        }
    }

    private func schedulers(of loop: any EventLoop) -> HandshakeScheduler {
        schedulers.withLock { schedulers in
            if let known = schedulers[loop.index] { return known }
            let made = Confined(HandshakeScheduler(loop), to: loop)
            schedulers[loop.index] = made
            return made
        }.value
    }

    package func checkAvailable(_ address: SocketAddress) throws(NetworkError) { try plain.checkAvailable(address) }

    package func addresses(of name: String) throws(NetworkError) -> [String] { try plain.addresses(of: name) }

    package func connect(
        _ address: SocketAddress, on loop: any EventLoop,
        completion: @escaping (Result<any Transport, NetworkError>) -> Void
    ) {
        let context = client.withLock(\.self)
        plain.connect(address, on: loop) { result in
            guard case .success(let transport) = result else { return completion(result) }
            guard let secure = SecureTransport(transport, context: context, side: .client(of: address.host)) else {
                transport.close()
                return completion(.failure(NetworkError(.insecure, operation: TlsContext.lastError())))
            }
            completion(.success(secure))
        }
    }
}
