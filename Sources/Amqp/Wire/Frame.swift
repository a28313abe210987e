// Frames: how a stream is cut into them, and how those of the broker are made.
//
//     +----------+-------------+----------+---------------+------+
//     | type (1) | channel (2) | size (4) | payload, size | 0xCE |
//     +----------+-------------+----------+---------------+------+

package import Bytes

package struct Frame {
    enum Kind: UInt8 {
        case method = 1
        case contentHeader = 2
        case body = 3
        case heartbeat = 8
    }

    /// What a client sends first, and what one gets that sends anything else.
    static let protocolHeader = ByteSlice(Array("AMQP".utf8) + [0, 0, 9, 1])
    static let heartbeat = ByteSlice([8, 0, 0, 0, 0, 0, 0, end])
    /// Bytes of a frame beside its payload.
    static let overhead = 8
    fileprivate static let headCount = 7
    fileprivate static let end: UInt8 = 0xCE

    let kind: Kind
    let channel: UInt16
    /// A view of the loop's memory, which is not to be kept.
    let payload: ByteSlice

    static func method(_ id: MethodId, on channel: UInt16, _ fields: (inout ByteWriter) -> Void = { _ in }) -> ByteSlice {
        var writer = ByteWriter(capacity: 64)
        writer.writeHead(.method, channel, size: 0)
        writer.writeInteger(id.classId)
        writer.writeInteger(id.methodId)
        fields(&writer)
        writer.writeInteger(end)
        let frame = writer.finishSlice()
        frame.patch(UInt32(clamping: frame.count - overhead), at: 3)
        return frame
    }

    /// The method that closes a channel, or on channel 0 the connection.
    static func close(_ error: AmqpError, on channel: UInt16) -> ByteSlice {
        method(channel == 0 ? MethodId(10, 50) : MethodId(20, 40), on: channel) {
            $0.writeInteger(error.code.rawValue)
            $0.write(name: Name(cutting: error.text))
            $0.writeInteger(error.method.classId)
            $0.writeInteger(error.method.methodId)
        }
    }

    /// The frames that follow a method with content. Large parts of the body are not copied.
    static func content(_ properties: ByteSlice, _ body: ByteSlice, on channel: UInt16, frameMax: Int) -> [Outgoing] {
        var writer = ByteWriter(capacity: 40 + properties.count + min(body.count, ByteWriter.copiedSpliceMax))
        writer.writeHead(.contentHeader, channel, size: 12 + properties.count)
        writer.writeInteger(UInt32(60) << 16)
        writer.writeInteger(Int64(body.count))
        writer.write(properties)
        writer.writeInteger(end)
        for start in stride(from: 0, to: body.count, by: frameMax - overhead) {
            let part = body.dropFirst(start).prefix(frameMax - overhead)
            writer.writeHead(.body, channel, size: part.count)
            writer.splice(part)
            writer.writeInteger(end)
        }
        return writer.finish()
    }
}

extension ByteWriter {
    fileprivate mutating func writeHead(_ kind: Frame.Kind, _ channel: UInt16, size: Int) {
        writeInteger(kind.rawValue)
        writeInteger(channel)
        writeInteger(UInt32(clamping: size))
    }
}

extension Name {
    /// As much of `text` as fits, without a part of a character.
    init(cutting text: String) {
        var bytes = Array(text.utf8.prefix(256))
        if bytes.count > 255 { while let last = bytes.popLast(), last & 0xC0 == 0x80 {} }
        self.init(bytes)
    }
}

/// Cuts received bytes into frames. It keeps a copy of an incomplete one, which is never longer than `frameMax`.
package struct FrameReader {
    /// The longest frame, with its head and end.
    var frameMax: Int
    private var partial: [UInt8] = []
    /// The length of the incomplete frame; 0 if there is none, or if its head is incomplete.
    private(set) var awaitedCount = 0

    package init(frameMax: Int) { self.frameMax = frameMax }

    /// Takes the next frame from `bytes`; nil if they end before that.
    package mutating func next(from bytes: inout ByteSlice) throws(AmqpError) -> Frame? {
        if partial.isEmpty, bytes.count >= Frame.headCount, case let count = try length(bytes), count <= bytes.count {
            defer { bytes = bytes.dropFirst(count) }
            return try frame(bytes.prefix(count))
        }
        if awaitedCount == 0 {
            guard fill(to: Frame.headCount, from: &bytes) else { return nil }
            awaitedCount = try length(ByteSlice(partial))
        }
        guard fill(to: awaitedCount, from: &bytes) else { return nil }
        defer { (partial, awaitedCount) = ([], 0) }
        return try frame(ByteSlice(partial))
    }

    private mutating func fill(to count: Int, from bytes: inout ByteSlice) -> Bool {
        let taken = bytes.prefix(count - partial.count)
        partial += taken.array
        bytes = bytes.dropFirst(taken.count)
        return partial.count == count
    }

    private func length(_ head: ByteSlice) throws(AmqpError) -> Int {
        let count = Int(head.load(UInt32.self, at: 3)) + Frame.overhead
        guard count <= frameMax else {
            throw AmqpError(.frameError, "a frame has \(count) bytes, and may have \(frameMax) (frame_max)")
        }
        return count
    }

    private func frame(_ bytes: ByteSlice) throws(AmqpError) -> Frame {
        guard bytes[bytes.count - 1] == Frame.end else { throw AmqpError(.frameError, "a frame does not end with the byte 0xCE") }
        guard let kind = Frame.Kind(rawValue: bytes[0]) else { throw AmqpError(.frameError, "unknown frame type \(bytes[0])") }
        return Frame(kind: kind, channel: bytes.load(UInt16.self, at: 1), payload: bytes[Frame.headCount..<bytes.count - 1])
    }
}
