// A request by HTTP or HTTPS whose bodies may be larger than memory. The calling thread waits for it, and connections
// are kept.

package import Bytes
import CCurl

package struct WebTransfer {
    package struct Response {
        package var status = 0
        /// By their names in lower case.
        package var headers: [String: String] = [:]
        /// Without what `sink` has taken.
        package var body: [UInt8] = []
    }

    package enum Failure: Error {
        case untrusted(String)
        case unreachable(String)
    }

    private static let maxHeaders = 200

    private let method: String
    private let address: String
    package var headers: [(name: String, value: String)] = []
    /// A file in PEM with the certificates that are trusted; nil for those of the system.
    package var trustedFile: String?
    /// The request fails when nothing has moved for so many seconds.
    package var timeoutSeconds = 30
    /// Whether it passes by the proxies of the environment.
    package var isDirect = false
    /// The body, and a function that returns at most `count` bytes of it; none ends the request.
    package var source: (size: Int, read: (_ position: Int, _ count: Int) -> ByteSlice)?
    package var bytesPerSecond: Int?
    /// Takes the body of a response with the status 206, part by part. It must not keep a part. False ends the request.
    package var sink: ((ByteSlice) -> Bool)?
    /// A longer body of any other response ends the request.
    package var maxBody = 1 << 20

    package init(_ method: String, address: String) {
        self.method = method
        self.address = address
    }

    package mutating func setBody(_ body: ByteSlice) { source = (body.count, { body.dropFirst($0).prefix($1) }) }

    private final class Running {
        let transfer: WebTransfer
        var response = Response()
        /// Gathers the small parts of libcurl for the sink.
        private lazy var block = Memory(capacity: 240 << 10)
        private var blockCount = 0

        init(_ transfer: WebTransfer) { self.transfer = transfer }

        func take(header line: String) -> Bool {
            // An interim response comes before the real one.
            if line.hasPrefix("HTTP/") {
                response = Response(
                    status: line.split(whereSeparator: \.isWhitespace).dropFirst().first.flatMap { Int($0) } ?? 0)
            }
            guard let colon = line.firstIndex(of: ":") else { return true }
            let value = line[line.index(after: colon)...].drop { $0 == " " }.prefix { !$0.isNewline }
            response.headers[line[..<colon].lowercased()] = String(value)
            return response.headers.count <= WebTransfer.maxHeaders
        }

        func take(body bytes: UnsafeRawBufferPointer) -> Bool {
            if response.status == 206, transfer.sink != nil { return unsafe gather(bytes) }
            guard response.body.count + bytes.count <= transfer.maxBody else { return false }
            unsafe response.body += bytes
            return true
        }

        private func gather(_ bytes: UnsafeRawBufferPointer) -> Bool {
            var done = 0
            while done < bytes.count {
                let count = min(bytes.count - done, block.capacity - blockCount)
                // Safety: both have `count` bytes there, and the sink has kept no part of the block.
                unsafe block.withMutableBytes(in: blockCount..<blockCount + count) {
                    unsafe $0.copyMemory(from: UnsafeRawBufferPointer(rebasing: bytes[done..<done + count]))
                }
                done += count
                blockCount += count
                guard blockCount < block.capacity || flush() else { return false }
            }
            return true
        }

        /// Gives the sink what is gathered.
        func flush() -> Bool {
            guard blockCount > 0, let sink = transfer.sink else { return true }
            defer { blockCount = 0 }
            return sink(ByteSlice(block, offset: 0, count: blockCount))
        }
    }

    package func perform() throws(Failure) -> Response {
        // A line break in a value would begin a header of its own.
        guard WebRequest.isServed(address),
            headers.allSatisfy({ $0.value.utf8.allSatisfy { $0 >= 0x20 && $0 != 0x7f } })
        else {
            throw .unreachable("the address or a key has a character that HTTP does not allow")
        }
        let running = Running(self)
        let lines = headers.map { "\($0.name):\($0.value.isEmpty ? "" : " ")\($0.value)\n" }.joined()
        var reason = [CChar](repeating: 0, count: Int(MARTLET_WEB_REASON_SIZE))
        // Safety: the texts and `running` live until the call has returned, and nothing keeps them.
        let status = unsafe [method, address, lines, trustedFile ?? ""].withCStrings { texts in
            var transfer = unsafe martlet_web_transfer(
                method: texts[0], url: texts[1], headers: texts[2], trusted: trustedFile == nil ? nil : texts[3],
                size: Int64(source?.size ?? -1), rate: Int64(bytesPerSecond ?? 0),
                timeout_seconds: Int32(clamping: timeoutSeconds),
                is_direct: isDirect ? 1 : 0, argument: Unmanaged.passUnretained(running).toOpaque(),
                give: WebTransfer.give,
                take: WebTransfer.take)
            return unsafe martlet_web_perform(&transfer, &reason)
        }
        guard status <= 0 else {
            guard running.flush() else { throw .unreachable("the end of the response was not taken") }
            return running.response
        }
        let text = String(decoding: reason.prefix { $0 != 0 }.map { UInt8(bitPattern: $0) }, as: UTF8.self)
        throw status == MARTLET_WEB_UNTRUSTED ? .untrusted(text) : .unreachable(text)
    }

    private static let give: @convention(c) (UnsafeMutableRawPointer?, Int64, UnsafeMutableRawPointer?, Int) -> Int = {
        argument, position, target, room in
        // Safety: `perform` has passed the argument, and libcurl has `room` bytes at `target`.
        guard let argument = unsafe argument,
            let source = unsafe Unmanaged<Running>.fromOpaque(argument).takeUnretainedValue().transfer.source
        else { return 0 }
        let bytes = source.read(Int(position), min(room, source.size - Int(position))).prefix(room)
        unsafe bytes.withUnsafeBytes {
            unsafe UnsafeMutableRawBufferPointer(start: target, count: room).copyMemory(from: $0)
        }
        return bytes.count
    }

    private static let take: @convention(c) (UnsafeMutableRawPointer?, Int32, UnsafeRawPointer?, Int) -> Int32 = {
        argument, isHeader, start, count in
        // Safety: `perform` has passed the argument, and the bytes live during this call.
        guard let argument = unsafe argument else { return 0 }
        let running = unsafe Unmanaged<Running>.fromOpaque(argument).takeUnretainedValue()
        let bytes = unsafe UnsafeRawBufferPointer(start: start, count: count)
        return
            unsafe (isHeader == 0
            ? running.take(body: bytes) : running.take(header: String(decoding: bytes, as: UTF8.self)))
            ? 1 : 0
    }
}

extension [String] {
    /// The pointers live during `body`.
    fileprivate func withCStrings<Result>(
        _ known: [UnsafePointer<CChar>] = unsafe [], body: ([UnsafePointer<CChar>]) -> Result
    )
        -> Result
    {
        guard unsafe known.count < count else { return unsafe body(known) }
        return unsafe self[known.count].withCString { unsafe withCStrings(known + [$0], body: body) }
    }
}
