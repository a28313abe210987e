// A network whose connections are encrypted: the same as another one, with TLS on top.

package import Basics
package import Environment
import Synchronization

/// Returns who has shown the certificate with the name `subject`, in DER. An error closes the connection.
package typealias Identification = @Sendable (_ subject: [UInt8]) throws(SecurityError) -> Principal

package final class SecureNetwork: Network {
    private let plain: any Network
    private let server: Mutex<TlsContext?>
    private let client: Mutex<TlsContext>
    private let identify: Identification
    /// Called inside the loop of a connection whose handshake has failed, with the address of the peer and the reason.
    private let onFailure: @Sendable (SocketAddress, NetworkError) -> Void
    /// Of each event loop that has accepted a connection, by its index.
    private let turns = Mutex<[Int: Confined<HandshakeTurns>]>([:])

    /// `server` is needed to listen.
    package init(
        _ plain: any Network, server: TlsContext?, client: TlsContext,
        identify: @escaping Identification = { (subject) throws(SecurityError) in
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

    /// New connections have these certificates; open ones keep theirs.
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
                    transport, context, side: .server(identify, turns(of: transport.loop)), onFailure: onFailure)
            else { return transport.close() }
            accept(secure)
        }
    }

    private func turns(of loop: any EventLoop) -> HandshakeTurns {
        turns.withLock { turns in
            if let known = turns[loop.index] { return known }
            let made = Confined(HandshakeTurns(loop), to: loop)
            turns[loop.index] = made
            return made
        }.value
    }

    package func requireFree(_ address: SocketAddress) throws(NetworkError) { try plain.requireFree(address) }

    package func addresses(of name: String) throws(NetworkError) -> [String] { try plain.addresses(of: name) }

    package func connect(
        _ address: SocketAddress, on loop: any EventLoop,
        completion: @escaping (Result<any Transport, NetworkError>) -> Void
    ) {
        let context = client.withLock(\.self)
        plain.connect(address, on: loop) { result in
            guard case .success(let transport) = result else { return completion(result) }
            guard let secure = SecureTransport(transport, context, side: .client(of: address.host)) else {
                transport.close()
                return completion(.failure(NetworkError(.insecure, TlsContext.lastError())))
            }
            completion(.success(secure))
        }
    }
}
