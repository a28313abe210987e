// Creates TCP listeners and outgoing connections with a connect timeout.

import Basics
import CLinux
package import Environment
import Synchronization

/// The production `Network`.
package final class SocketNetwork: Network {
    /// The listen(2) backlog.
    static let backlog: Int32 = 4096

    private let loops: [RealLoop]
    private let pool: any Pool
    private let connectTimeout: Duration

    package init(loops: [RealLoop], pool: any Pool, connectTimeout: Duration = .seconds(10)) {
        self.loops = loops
        self.pool = pool
        self.connectTimeout = connectTimeout
    }

    package func listen(
        _ address: SocketAddress, accept: @escaping @Sendable (any Transport) -> Void
    ) throws(NetworkError) -> any ListeningSocket {
        let socket = try SocketNetwork.openListener(address, backlog: SocketNetwork.backlog)
        let boundAddress = SocketAddress(host: address.host, port: PeerAddress(localEndOf: socket.raw).address.port)
        let listener = SocketListener(socket, address: boundAddress, loops: loops, accept: accept)
        listener.start()
        return listener
    }

    package func checkAvailable(_ address: SocketAddress) throws(NetworkError) {
        try SocketNetwork.openListener(address, backlog: 0).close()
    }

    package func addresses(of name: String) throws(NetworkError) -> [String] {
        try PeerAddress.resolve(SocketAddress(host: name, port: 0), listening: false).map(\.address.host)
    }

    /// Opens a listening socket for a library that runs its own event loop. The caller owns the descriptor.
    package static func listeningSocket(at address: SocketAddress) throws(NetworkError) -> (
        descriptor: Int32, port: UInt16
    ) {
        let socket = try openListener(address, backlog: backlog)
        let port = PeerAddress(localEndOf: socket.raw).address.port
        return (socket.release(), port)
    }

    private static func openListener(_ address: SocketAddress, backlog: Int32) throws(NetworkError) -> Descriptor {
        let candidates = try PeerAddress.resolve(address, listening: true)
        // For the wildcard address, prefer a dual-stack IPv6 socket if IPv6 is available.
        let ordered = address.host.isEmpty ? candidates.filter(\.isIPv6) + candidates.filter { !$0.isIPv6 } : candidates
        var failure = NetworkError(.unknownHost, operation: "listen")
        for candidate in ordered {
            let number = unsafe withUnsafePointer(to: candidate.raw) {
                unsafe martlet_listen($0, backlog, address.isIPv6Only ? 1 : 0)
            }
            if number >= 0 { return Descriptor(number) }
            failure = NetworkError(errno: -number, operation: "listen")
        }
        throw failure
    }

    package func connect(
        _ address: SocketAddress, on loop: any EventLoop,
        completion: @escaping (Result<any Transport, NetworkError>) -> Void
    ) {
        guard let loop = loop as? RealLoop else { preconditionFailure("event loop belongs to another environment") }
        loop.assertInside()
        let connector = SocketConnector(loop, deadline: loop.now + connectTimeout, completion: completion)
        if let numeric = try? PeerAddress.resolve(address, listening: false, numericOnly: true) {
            loop.runNext { connector.start(numeric) }
            return
        }
        let confined = Confined(connector, to: loop)
        pool.run {
            let result = Result<[PeerAddress], NetworkError> { () throws(NetworkError) in
                try PeerAddress.resolve(address, listening: false)
            }
            loop.post {
                switch result {
                case .success(let found): confined.value.start(found)
                case .failure(let error): confined.value.finish(.failure(error))
                }
            }
        }
        connector.startTimer()
    }
}
