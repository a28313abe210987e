// A `Network` wrapper that authenticates each outgoing connection with SASL. The wrapped network may use TLS. `connect`
// completes before authentication, which begins when the transport is started; a failure then closes the transport.
// Incoming connections are not wrapped.

package import Environment

package final class SaslNetwork: Network {
    private let inner: any Network
    private let account: SaslAccount

    package init(_ inner: any Network, account: SaslAccount) {
        self.inner = inner
        self.account = account
    }

    package func listen(
        _ address: SocketAddress, accept: @escaping @Sendable (any Transport) -> Void
    ) throws(NetworkError) -> any ListeningSocket { try inner.listen(address, accept: accept) }

    package func checkAvailable(_ address: SocketAddress) throws(NetworkError) { try inner.checkAvailable(address) }

    package func addresses(of name: String) throws(NetworkError) -> [String] { try inner.addresses(of: name) }

    package func connect(
        _ address: SocketAddress, on loop: any EventLoop,
        completion: @escaping (Result<any Transport, NetworkError>) -> Void
    ) {
        inner.connect(address, on: loop) { [account] in completion($0.map { SaslClientTransport($0, account: account) })
        }
    }
}
