// TCP connections, with callbacks inside an event loop.

package import Basics
package import Bytes

/// The address of a listener or a peer.
package struct SocketAddress: Hashable, Sendable, CustomStringConvertible {
    /// A name or a numeric address; empty for all interfaces.
    package var host: String
    package var port: UInt16
    /// A listener at `::` accepts IPv6 only, so that another one may have the same port for IPv4.
    package var isOnlyIPv6 = false

    package init(host: String, port: UInt16) {
        self.host = host
        self.port = port
    }

    package var description: String { host.contains(":") ? "[\(host)]:\(port)" : "\(host):\(port)" }
}

package protocol Network: Sendable {
    /// Listens at `address` and distributes the connections over the event loops. `accept` runs inside the loop of the
    /// new connection, which receives nothing before `start`.
    func listen(
        _ address: SocketAddress, accept: @escaping @Sendable (any Transport) -> Void
    ) throws(NetworkError) -> any ListeningSocket

    /// Throws if `listen` at `address` would fail now. Accepts no connection.
    func checkAvailable(_ address: SocketAddress) throws(NetworkError)

    /// Returns the numeric addresses of a host name. Blocks for a name server.
    func addresses(of name: String) throws(NetworkError) -> [String]

    /// Connects. `loop` is the calling one; `completion` runs inside it, after this function has returned.
    func connect(
        _ address: SocketAddress, on loop: any EventLoop,
        completion: @escaping (Result<any Transport, NetworkError>) -> Void
    )
}

extension Network {
    package func checkAvailable(_ address: SocketAddress) throws(NetworkError) {
        try listen(address) { $0.close() }.close()
    }

    /// For networks whose hosts have no other names than their addresses.
    package func addresses(of name: String) throws(NetworkError) -> [String] { [name] }
}

/// A listening socket. Any thread may call.
package protocol ListeningSocket: AnyObject, Sendable {
    /// The address, with the port that the system chose if 0 was given.
    var address: SocketAddress { get }
    /// Stops accepting connections.
    func close()
}

/// One connection. All functions are called inside its event loop.
package protocol Transport: AnyObject {
    var loop: any EventLoop { get }
    var localAddress: SocketAddress { get }
    var remoteAddress: SocketAddress { get }
    /// The peer's authenticated identity. Fixed once the first bytes have been received.
    var principal: Principal { get }
    /// Whether the peer authenticated with a delegation token, which restricts its permissions.
    var hasDelegationToken: Bool { get }
    /// Bytes of `send` that the kernel has not accepted yet.
    var unsentCount: Int { get }
    /// The underlying socket, if the bytes passed to `send` are written to it unmodified.
    var descriptor: Int32? { get }

    /// Begins to receive. Holds the handler until `closed` was called.
    func start(_ handler: any TransportHandler)
    /// Queues the chunks and sends as much as the kernel accepts. The rest is sent in later loop iterations.
    func send(_ chunks: [Outgoing])
    /// Pauses or resumes reads, for backpressure.
    func setReading(_ isReading: Bool)
    /// When true, reads may be delayed briefly and batched with those of other connections.
    func setDeferred(_ isDeferred: Bool)
    /// Stops receiving, and closes the connection after all queued data was sent.
    func closeAfterSending()
    /// Closes the connection now, and drops unsent data.
    func close()
}

extension Transport {
    package var principal: Principal { .anonymous }
    package var hasDelegationToken: Bool { false }
    package var descriptor: Int32? { nil }
}

/// The callbacks of a connection, inside its event loop.
package protocol TransportHandler: AnyObject {
    /// Returns memory for the next bytes; nil for a block of the loop. Called before each receive.
    func receiveTarget() -> ReceiveTarget?
    /// Bytes were received, into the last `receiveTarget` or elsewhere.
    func received(_ bytes: ByteSlice, isInTarget: Bool)
    /// The kernel has accepted data. `unsentCount` has the rest.
    func sent()
    /// The connection is closed. There are no further callbacks.
    func closed(_ reason: CloseReason)
}

/// Memory for received bytes.
package struct ReceiveTarget {
    package let memory: Memory
    package let offset: Int
    package let capacity: Int

    package init(_ memory: Memory, offset: Int, capacity: Int) {
        self.memory = memory
        self.offset = offset
        self.capacity = capacity
    }
}

package enum CloseReason: Hashable, Sendable {
    /// This process has closed the connection.
    case closedHere
    /// The peer has closed the connection.
    case endOfStream
    /// The connection was reset or timed out, or a file was shorter than the region to send.
    case failed(NetworkError)
}

package struct NetworkError: Error, Hashable, Sendable, CustomStringConvertible {
    package enum Kind: Hashable, Sendable {
        case refused
        case reset
        case timedOut
        case unreachable
        case addressInUse
        case notPermitted
        case unknownHost
        case tooManyOpenFiles
        case shortFile
        /// The peers cannot agree on encryption, or one refuses the certificate of the other. `operation` has the
        /// reason.
        case insecure
        /// Authentication failed. `operation` contains the reason.
        case notAuthenticated
        case other
    }

    package var kind: Kind
    package var operation: String
    package var errno: Int32

    package init(_ kind: Kind, operation: String, errno: Int32 = 0) {
        self.kind = kind
        self.operation = operation
        self.errno = errno
    }

    package var description: String {
        switch kind {
        // The error numbers of name resolution are not those of system calls.
        case .unknownHost: "the host name cannot be resolved"
        case .shortFile: "a file is shorter than the range to send"
        case .insecure: "TLS failed: \(operation)"
        case .notAuthenticated: "the login failed: \(operation)"
        case _ where errno != 0: systemErrorText(errno)
        case .refused: "the connection was refused: no process listens at this address"
        case .reset: "the peer reset the connection"
        case .timedOut: "there was no response in time"
        case .unreachable: "the host cannot be reached"
        case .addressInUse: "another process uses the port"
        case .notPermitted: "permission denied"
        case .tooManyOpenFiles: "too many files are open"
        case .other: "\(operation) failed"
        }
    }
}
