// Decodes method frames, and assembles basic.publish, its content header and its body frames into a message. Frames from
// different channels may be interleaved.

import AmqpEncoding
import Basics
import Bytes
import QueueEngine

/// A decoded basic.publish. Publishers often repeat one, and its messages then share this object.
final class PublishMethod {
    static let ticket = MethodId.basicPublish.ticket(wantsResponse: false)

    let publication: Publication
    /// Set if the broker does not support this form of publish.
    fileprivate let refusal: QueueOperation?
    /// The start of each message's `StoredEnvelope`, up to its properties.
    fileprivate let envelopePrefix: ByteSlice

    fileprivate init(_ publication: Publication, isImmediate: Bool) {
        self.publication = publication
        refusal = isImmediate ? ClientMethod.unsupported("immediate=true") : nil
        envelopePrefix = StoredEnvelope.encode(
            exchange: publication.exchange, keys: CollectionOfOne(publication.key), properties: .empty)
    }
}

package struct CommandAssembler {
    /// The memory of an incomplete message, in addition to its frames.
    private static let messageOverheadBytes = 128
    /// A body up to this size shares an allocation with its envelope.
    private static let maxInlineBodyBytes = 4096
    /// basic.publish with the longest names, and without trailing bytes.
    private static let maxPublishMethodBytes = 519

    /// The message that one channel is receiving.
    private struct Assembly {
        enum Expected: Equatable {
            case method, header
            case body(size: Int, received: Int)
            /// The frames of an oversized message are dropped.
            case droppedBody(remaining: UInt64)
        }

        var expected = Expected.method
        var method: PublishMethod?
        var envelope: ByteSlice?
        /// Nil until the first frame of a body that is not inline.
        var body: ByteSlice?
        /// The message's part of `expectedBytes`.
        var reservedBytes = 0
    }

    private let maxBodyBytes: Int
    /// The limit on the total size of incomplete messages across all channels.
    private let maxIncompleteBytes: Int
    /// For the channel that sent the last frame. Frames are rarely interleaved, so `others` is usually empty.
    private var current = Assembly()
    private var channel: UInt16 = 0
    private var others: [UInt16: Assembly] = [:]
    private var lastPublish: (payload: ByteSlice, method: PublishMethod)?
    /// The total size that the incomplete messages will have once received.
    private(set) var expectedBytes = 0

    package init(maxBodyBytes: Int) {
        self.maxBodyBytes = maxBodyBytes
        maxIncompleteBytes = max(2 * maxBodyBytes, 32 << 20)
    }

    mutating func discardIncomplete() {
        current = Assembly()
        others = [:]
        expectedBytes = 0
    }

    /// Adds the message that `frame` completes to `commands`. Returns any method other than basic.publish.
    package mutating func add(_ frame: Frame, to commands: inout CommandList) throws(AmqpError) -> ClientMethod? {
        guard frame.kind != .heartbeat else {
            guard frame.channel == 0 else {
                throw AmqpError(.unexpectedFrame, explanation: "unexpected heartbeat frame on channel \(frame.channel)")
            }
            return nil
        }
        if frame.channel != channel {
            if current.expected != .method { others[channel] = current }
            channel = frame.channel
            current = (others.isEmpty ? nil : others.removeValue(forKey: channel)) ?? Assembly()
        }
        switch (frame.kind, current.expected) {
        case (.method, .method): return try addMethod(frame.payload)
        case (.contentHeader, .header): try addHeader(frame.payload, to: &commands)
        case (.body, .body(let size, let received)):
            guard frame.payload.count <= size - received else { throw CommandAssembler.bodyTooLongError }
            let body = current.body ?? ByteSlice(Memory(capacity: size), offset: 0, count: size)
            body.memory.copy(frame.payload, to: body.offset + received)
            if received + frame.payload.count == size {
                try finish(body: body, into: &commands)
            } else {
                current.body = body
                current.expected = .body(size: size, received: received + frame.payload.count)
            }
        case (.body, .droppedBody(let remaining)):
            guard frame.payload.count <= remaining else { throw CommandAssembler.bodyTooLongError }
            let rest = remaining - UInt64(frame.payload.count)
            current.expected = rest == 0 ? .method : .droppedBody(remaining: rest)
        case (_, .method):
            throw AmqpError(.unexpectedFrame, explanation: "expected method frame, got non method frame instead")
        case (_, .header):
            throw AmqpError(
                .unexpectedFrame,
                explanation: "expected content header for class 60, got non content header frame instead"
            ).at(.basicPublish)
        case (_, .body), (_, .droppedBody):
            throw AmqpError(.unexpectedFrame, explanation: "expected content body, got non content body frame instead")
                .at(.basicPublish)
        }
        return nil
    }

    private static let bodyTooLongError = AmqpError(
        .frameError, explanation: "the message body exceeds the size declared in its content header"
    )
    .at(.basicPublish)

    private mutating func addMethod(_ payload: ByteSlice) throws(AmqpError) -> ClientMethod? {
        if let lastPublish, lastPublish.payload == payload {
            current.method = lastPublish.method
        } else {
            let decoded = try ClientMethod(payload)
            guard case .publish(let publication, let isImmediate) = decoded.kind else { return decoded }
            let method = PublishMethod(publication, isImmediate: isImmediate)
            if payload.count <= CommandAssembler.maxPublishMethodBytes { lastPublish = (payload.copied(), method) }
            current.method = method
        }
        try reserve(CommandAssembler.messageOverheadBytes + payload.count)
        current.expected = .header
        return nil
    }

    /// Parses a content header: 12 bytes of class ID (60 is basic), unused weight and body size, then the properties.
    /// An empty or oversized message is complete immediately.
    private mutating func addHeader(_ header: ByteSlice, to commands: inout CommandList) throws(AmqpError) {
        guard let method = current.method else { preconditionFailure("a method must precede its content header") }
        var reader = MethodReader(header)
        let classId = try reader.integer(UInt16.self)
        _ = try reader.integer(UInt16.self)
        let size = try reader.integer(UInt64.self)
        guard classId == 60 else {
            throw AmqpError(
                .unexpectedFrame,
                explanation: "expected content header for class 60, got one for class \(classId) instead"
            ).at(.basicPublish)
        }
        guard size <= maxBodyBytes else {
            let operation = method.refusal ?? .publishOversized(method.publication, bodyBytes: size)
            commands.add(operation, on: channel, ticket: PublishMethod.ticket, frameBytes: method.envelopePrefix.count)
            endMessage()
            current.expected = .droppedBody(remaining: size)
            return
        }
        try reserve(header.count + Int(size))
        let properties = header.dropFirst(Frame.contentHeaderPrefixBytes)
        let envelopeBytes = method.envelopePrefix.count + properties.count
        let inlineBytes = size <= CommandAssembler.maxInlineBodyBytes ? Int(size) : 0
        let memory = Memory(capacity: envelopeBytes + inlineBytes)
        memory.copy(method.envelopePrefix, to: 0)
        memory.copy(properties, to: method.envelopePrefix.count)
        current.envelope = ByteSlice(memory, offset: 0, count: envelopeBytes)
        guard size > 0 else { return try finish(body: .empty, into: &commands) }
        if inlineBytes > 0 { current.body = ByteSlice(memory, offset: envelopeBytes, count: inlineBytes) }
        current.expected = .body(size: Int(size), received: 0)
    }

    private mutating func reserve(_ count: Int) throws(AmqpError) {
        guard expectedBytes + count <= maxIncompleteBytes else {
            throw AmqpError(
                .resourceError,
                explanation:
                    """
                    partially received messages on this connection exceed the limit of \
                    \(maxIncompleteBytes) bytes
                    """
            )
        }
        expectedBytes += count
        current.reservedBytes += count
    }

    private mutating func finish(body: ByteSlice, into commands: inout CommandList) throws(AmqpError) {
        guard let method = current.method, let envelope = current.envelope else {
            preconditionFailure("a content header must precede its body")
        }
        endMessage()
        let message: Message
        do { message = try Message(envelope: envelope, body: body) } catch { throw AmqpError(error) }
        guard let refusal = method.refusal else { return commands.add(message, by: method, on: channel) }
        commands.add(refusal, on: channel, ticket: PublishMethod.ticket, frameBytes: 0)
    }

    private mutating func endMessage() {
        expectedBytes -= current.reservedBytes
        current = Assembly()
    }
}
