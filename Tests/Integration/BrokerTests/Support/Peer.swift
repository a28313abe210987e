// A blocking Kafka protocol connection for tests. It sends typed requests or arbitrary raw bytes.

import Bytes
import Glibc
import KafkaProtocol

/// The result of a receive.
enum Reply {
    case frame(ByteSlice)
    case closed
    /// No bytes within the timeout; the connection is still open.
    case silence
}

final class Peer {
    private let socket: Int32

    /// `seconds` is the timeout of each receive.
    init(port: UInt16, seconds: Int = 120) throws {
        socket = Glibc.socket(AF_INET, Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue), 0)
        var address = sockaddr_in()
        address.sin_family = sa_family_t(AF_INET)
        address.sin_port = port.bigEndian
        address.sin_addr.s_addr = UInt32(0x7f00_0001).bigEndian
        let result = unsafe withUnsafeBytes(of: &address) { bytes in
            unsafe connect(socket, bytes.baseAddress?.assumingMemoryBound(to: sockaddr.self), 16)
        }
        guard result == 0 else { throw TestFailure("cannot connect to \(port)") }
        setReceiveTimeout(milliseconds: seconds * 1000)
    }

    /// The accepted side of a connection, without a timeout.
    init(accepted socket: Int32) { self.socket = socket }

    deinit { Glibc.close(socket) }

    /// Returns a currently unused port.
    static func freePort() throws -> UInt16 {
        let (socket, port) = try bound()
        Glibc.close(socket)
        return port
    }

    /// Opens a listening socket on a free port.
    static func listen() throws -> (socket: Int32, port: UInt16) {
        let (socket, port) = try bound()
        guard Glibc.listen(socket, 16) == 0 else { throw TestFailure("cannot listen on \(port)") }
        return (socket, port)
    }

    private static func bound() throws -> (socket: Int32, port: UInt16) {
        let socket = Glibc.socket(AF_INET, Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue), 0)
        var address = sockaddr_in()
        address.sin_family = sa_family_t(AF_INET)
        address.sin_addr.s_addr = UInt32(0x7f00_0001).bigEndian
        var length = socklen_t(MemoryLayout<sockaddr_in>.size)
        let result = unsafe withUnsafeMutableBytes(of: &address) { bytes in
            guard let base = unsafe bytes.baseAddress?.assumingMemoryBound(to: sockaddr.self) else { return Int32(-1) }
            guard unsafe bind(socket, base, length) == 0 else { return Int32(-1) }
            return unsafe getsockname(socket, base, &length)
        }
        guard result == 0 else { throw TestFailure("no port is free") }
        return (socket, UInt16(bigEndian: address.sin_port))
    }

    func setReceiveTimeout(milliseconds: Int) {
        var time = timeval(tv_sec: milliseconds / 1000, tv_usec: milliseconds % 1000 * 1000)
        _ = unsafe setsockopt(socket, SOL_SOCKET, SO_RCVTIMEO, &time, socklen_t(MemoryLayout<timeval>.size))
    }

    /// Sends raw bytes without a length prefix.
    func write(_ bytes: [UInt8]) {
        var done = 0
        while done < bytes.count {
            let count = unsafe bytes[done...].withUnsafeBytes {
                unsafe Glibc.send(socket, $0.baseAddress, $0.count, Int32(MSG_NOSIGNAL))
            }
            guard count > 0 else { return }
            done += count
        }
    }

    func halfClose() { shutdown(socket, Int32(SHUT_WR)) }

    /// Sends `frame` with a length prefix.
    func send(_ frame: [UInt8]) {
        let count = UInt32(frame.count)
        write([24, 16, 8, 0].map { UInt8(truncatingIfNeeded: count >> $0) } + frame)
    }

    private enum ReadResult {
        case bytes([UInt8])
        case end
        case silence
    }

    private func read(_ count: Int) -> ReadResult {
        var bytes = [UInt8](repeating: 0, count: count)
        var done = 0
        while done < count {
            let got = unsafe bytes.withUnsafeMutableBytes {
                unsafe Glibc.recv(socket, $0.baseAddress?.advanced(by: done), count - done, 0)
            }
            if got < 0, errno == EAGAIN || errno == EWOULDBLOCK { return .silence }
            if got <= 0 { return .end }
            done += got
        }
        return .bytes(bytes)
    }

    /// Returns all bytes until the end of the connection as text.
    func receiveText() -> String {
        var bytes: [UInt8] = []
        while case .bytes(let byte) = read(1) { bytes += byte }
        return String(decoding: bytes, as: UTF8.self)
    }

    func receive() -> Reply {
        switch read(4) {
        case .end: return .closed
        case .silence: return .silence
        case .bytes(let length):
            let count = length.reduce(0) { $0 << 8 | Int($1) }
            guard count < 1 << 28 else { return .closed }
            switch read(count) {
            case .bytes(let frame): return .frame(ByteSlice(frame))
            case .end: return .closed
            case .silence: return .silence
            }
        }
    }

    /// Sends a request and returns its response.
    func call<Request: RequestMessage>(
        _ request: Request, version: Int16, clientId: String = "test"
    ) throws -> Request.Response {
        send(request, version: version, clientId: clientId)
        return try receiveResponse(to: Request.self, version: version)
    }

    /// Sends a request without waiting for its response.
    func send<Request: RequestMessage>(_ request: Request, version: Int16, clientId: String = "test") {
        // Use a single write, because Nagle's algorithm would delay a second small one until the first is acknowledged.
        write(Peer.bytes(request, version: version, clientId: clientId))
    }

    /// Encodes a request, including its length prefix.
    static func bytes<Request: RequestMessage>(_ request: Request, version: Int16, clientId: String = "test") -> [UInt8]
    {
        request.frame(version: version, correlationId: 7, clientId: clientId).flatMap { chunk in
            if case .bytes(let slice) = chunk { slice.array } else { [UInt8]() }
        }
    }

    /// Returns the next response, which must belong to a request of this API.
    func receiveResponse<Request: RequestMessage>(to _: Request.Type, version: Int16) throws -> Request.Response {
        guard case .frame(let frame) = receive() else { throw TestFailure("no answer to \(Request.apiKey)") }
        var reader = ByteReader(frame)
        let header = try ResponseHeader(from: &reader, version: Request.apiKey.responseHeaderVersion(version))
        guard header.correlationId == 7 else { throw TestFailure("an answer to something else") }
        return try Request.Response(checking: &reader, version: version)
    }

    func respond<Response: ResponseMessage>(_ response: Response, version: Int16, to correlationId: Int32) {
        let chunks = response.frame(version: version, correlationId: correlationId)
        write(chunks.flatMap { chunk in if case .bytes(let slice) = chunk { slice.array } else { [UInt8]() } })
    }
}
