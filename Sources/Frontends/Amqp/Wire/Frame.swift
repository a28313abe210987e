// AMQP frame parsing and encoding.
//
//     +----------+-------------+----------+---------------+------+
//     | type (1) | channel (2) | size (4) | payload, size | 0xCE |
//     +----------+-------------+----------+---------------+------+

import AmqpEncoding
package import Bytes

package struct Frame {
    enum Kind: UInt8 {
        case method = 1
        case contentHeader = 2
        case body = 3
        case heartbeat = 8
    }

    /// The first bytes from a client. Also the response to any other protocol header.
    static let protocolHeader = ByteSlice(Array("AMQP".utf8) + [0, 0, 9, 1])
    /// The header of AMQP 0-9, which some 0-9-1 clients send.
    static let legacyProtocolHeader = Array("AMQP".utf8) + [1, 1, 0, 9]
    static let heartbeat = ByteSlice([8, 0, 0, 0, 0, 0, 0, frameEnd])
    /// The bytes in a frame other than its payload.
    static let overhead = 8
    /// The largest frame size that a client can negotiate.
    static let maxSize = 131_072
    /// The class ID, weight and body size that precede the properties in a content header.
    static let contentHeaderPrefixBytes = 12
    fileprivate static let headerBytes = 7
    fileprivate static let frameEnd: UInt8 = 0xCE

    let kind: Kind
    let channel: UInt16
    /// A view of the event loop's receive buffer. Do not retain it.
    let payload: ByteSlice

    static func method(_ id: MethodId, on channel: UInt16, fields: (inout ByteWriter) -> Void = { _ in }) -> ByteSlice {
        var writer = ByteWriter(capacity: 64)
        writer.writeMethod(id, on: channel, fields: fields)
        return writer.finishSlice()
    }

    /// Encodes channel.close, or connection.close if `channel` is 0.
    static func close(_ error: AmqpError, on channel: UInt16) -> ByteSlice {
        method(channel == 0 ? .connectionClose : .channelClose, on: channel) {
            $0.writeInteger(error.code.rawValue)
            $0.write(shortString: ShortString(truncating: error.text))
            $0.writeInteger(error.method.classId)
            $0.writeInteger(error.method.methodId)
        }
    }

}

extension ByteWriter {
    mutating func writeMethod(_ id: MethodId, on channel: UInt16, fields: (inout ByteWriter) -> Void) {
        let start = count
        writeFrameHeader(.method, channel: channel, size: 0)
        writeInteger(id.classId)
        writeInteger(id.methodId)
        fields(&self)
        writeInteger(Frame.frameEnd)
        patch(UInt32(clamping: count - start - Frame.overhead), at: start + 3)
    }

    /// Writes the content header (class 60, basic, with weight 0) and body frames of a message. Large body chunks are
    /// not copied.
    mutating func writeContent(_ properties: ByteSlice, body: ByteSlice, on channel: UInt16, maxFrameSize: Int) {
        writeFrameHeader(.contentHeader, channel: channel, size: Frame.contentHeaderPrefixBytes + properties.count)
        writeInteger(UInt32(60) << 16)
        writeInteger(Int64(body.count))
        write(properties)
        writeInteger(Frame.frameEnd)
        for start in stride(from: 0, to: body.count, by: maxFrameSize - Frame.overhead) {
            let part = body.dropFirst(start).prefix(maxFrameSize - Frame.overhead)
            writeFrameHeader(.body, channel: channel, size: part.count)
            splice(part)
            writeInteger(Frame.frameEnd)
        }
    }

    private mutating func writeFrameHeader(_ kind: Frame.Kind, channel: UInt16, size: Int) {
        writeInteger(kind.rawValue)
        writeInteger(channel)
        writeInteger(UInt32(clamping: size))
    }
}

/// Splits received bytes into frames, buffering at most one incomplete frame.
package struct FrameReader {
    /// The negotiated `frame_max`. By the specification it includes the frame's overhead, but AMQPStorm and rabbitpy
    /// apply it to the payload alone, which RabbitMQ accepts.
    var maxFrameSize: Int
    private var partial: [UInt8] = []
    /// The length of the incomplete frame; 0 if there is none or its header is incomplete.
    private(set) var expectedBytes = 0

    package init(maxFrameSize: Int) { self.maxFrameSize = maxFrameSize }

    /// Consumes the next frame from `bytes`. Returns nil if more bytes are needed.
    package mutating func next(from bytes: inout ByteSlice) throws(AmqpError) -> Frame? {
        if partial.isEmpty, bytes.count >= Frame.headerBytes {
            let count = try length(bytes)
            if count <= bytes.count {
                defer { bytes = bytes.dropFirst(count) }
                return try frame(bytes.prefix(count))
            }
        }
        if expectedBytes == 0 {
            guard fill(to: Frame.headerBytes, from: &bytes) else { return nil }
            expectedBytes = try length(ByteSlice(partial))
        }
        guard fill(to: expectedBytes, from: &bytes) else { return nil }
        defer {
            partial = []
            expectedBytes = 0
        }
        return try frame(ByteSlice(partial))
    }

    private mutating func fill(to count: Int, from bytes: inout ByteSlice) -> Bool {
        let taken = bytes.prefix(count - partial.count)
        partial += taken.array
        bytes = bytes.dropFirst(taken.count)
        return partial.count == count
    }

    private func length(_ header: ByteSlice) throws(AmqpError) -> Int {
        let count = Int(header.load(UInt32.self, at: 3)) + Frame.overhead
        guard count - Frame.overhead <= maxFrameSize else {
            throw AmqpError(
                .frameError, explanation: "frame size \(count) exceeds the limit of \(maxFrameSize) bytes (frame_max)")
        }
        return count
    }

    private func frame(_ bytes: ByteSlice) throws(AmqpError) -> Frame {
        guard bytes[bytes.count - 1] == Frame.frameEnd else {
            throw AmqpError(.frameError, explanation: "a frame does not end with the byte 0xCE")
        }
        guard let kind = Frame.Kind(rawValue: bytes[0]) else {
            throw AmqpError(.frameError, explanation: "unknown frame type \(bytes[0])")
        }
        return Frame(
            kind: kind, channel: bytes.load(UInt16.self, at: 1), payload: bytes[Frame.headerBytes..<bytes.count - 1])
    }
}
