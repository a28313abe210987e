// Assembles basic.publish, its content header and its body frames into one command. Frames from different channels may
// be interleaved.

import Bytes

/// A method and its content, if any.
package struct Command: Sendable {
    enum Content: Sendable {
        case message(Properties, body: ByteSlice)
        /// The body exceeds the maximum message size. Its frames are discarded.
        case tooLarge(UInt64)
    }

    let channel: UInt16
    let method: ClientMethod
    var content: Content?
    /// Bytes charged to the event loop's request memory.
    var byteCount: Int
}

package struct CommandAssembler {
    /// Fixed memory overhead per command.
    private static let commandOverheadBytes = 128

    private enum AssemblyState {
        case header(Command)
        case body(Command, Properties, Memory?, size: Int, received: Int)
        case dropped(remaining: UInt64)
    }

    private let maxBodyBytes: Int
    /// The limit on the total size of incomplete messages across all channels.
    private let maxIncompleteBytes: Int
    private var channels: [UInt16: AssemblyState] = [:]
    /// The total size that the incomplete messages will have once received.
    private(set) var expectedBytes = 0

    package init(maxBodyBytes: Int) {
        self.maxBodyBytes = maxBodyBytes
        maxIncompleteBytes = max(2 * maxBodyBytes, 32 << 20)
    }

    mutating func discardIncomplete() {
        channels = [:]
        expectedBytes = 0
    }

    /// Returns the command that `frame` completes.
    package mutating func add(_ frame: Frame) throws(AmqpError) -> Command? {
        switch (frame.kind, channels[frame.channel]) {
        case (.heartbeat, _):
            guard frame.channel == 0 else {
                throw AmqpError(.unexpectedFrame, explanation: "unexpected heartbeat frame on channel \(frame.channel)")
            }
            return nil
        case (.method, nil):
            let method = try ClientMethod(frame.payload)
            let command = Command(
                channel: frame.channel, method: method,
                byteCount: frame.payload.count + CommandAssembler.commandOverheadBytes)
            guard case .publish = method.kind else { return command }
            try reserve(command.byteCount)
            channels[frame.channel] = .header(command)
            return nil
        case (.contentHeader, .header(let command)): return try begin(command, header: frame.payload)
        case (.body, .body(let command, let properties, let buffer, let size, let received)):
            guard frame.payload.count <= size - received else { throw CommandAssembler.bodyTooLongError }
            let memory = buffer ?? Memory(capacity: size)
            memory.copy(frame.payload, to: received)
            guard received + frame.payload.count < size else {
                return finish(command, content: .message(properties, body: ByteSlice(memory, offset: 0, count: size)))
            }
            channels[frame.channel] = .body(
                command, properties, memory, size: size, received: received + frame.payload.count)
            return nil
        case (.body, .dropped(let remaining)):
            guard frame.payload.count <= remaining else { throw CommandAssembler.bodyTooLongError }
            channels[frame.channel] =
                frame.payload.count == remaining ? nil : .dropped(remaining: remaining - UInt64(frame.payload.count))
            return nil
        case (_, nil):
            throw AmqpError(.unexpectedFrame, explanation: "expected method frame, got non method frame instead")
        case (_, .header):
            throw AmqpError(
                .unexpectedFrame,
                explanation: "expected content header for class 60, got non content header frame instead"
            ).at(.basicPublish)
        case (_, .body), (_, .dropped):
            throw AmqpError(.unexpectedFrame, explanation: "expected content body, got non content body frame instead")
                .at(.basicPublish)
        }
    }

    private static let bodyTooLongError = AmqpError(
        .frameError, explanation: "the message body exceeds the size declared in its content header"
    )
    .at(.basicPublish)

    /// Parses a content header: 12 bytes of class ID (60 is basic), unused weight and body size, then the properties.
    /// An empty or oversized message completes its command immediately.
    private mutating func begin(_ publish: Command, header: ByteSlice) throws(AmqpError) -> Command? {
        var reader = FieldReader(header)
        var command = publish
        let classId = try reader.integer(UInt16.self)
        let _ = try reader.integer(UInt16.self)
        let size = try reader.integer(UInt64.self)
        guard classId == 60 else {
            throw AmqpError(
                .unexpectedFrame,
                explanation: "expected content header for class 60, got one for class \(classId) instead"
            ).at(.basicPublish)
        }
        guard size <= maxBodyBytes else {
            defer { channels[command.channel] = .dropped(remaining: size) }
            return finish(command, content: .tooLarge(size))
        }
        var copy = ByteWriter(capacity: header.count)
        copy.write(header.dropFirst(Frame.contentHeaderPrefixBytes))
        let properties = try Properties(copy.finishSlice())
        let added = header.count + (properties.headers?.memoryBytes ?? 0) + Int(size)
        try reserve(added)
        command.byteCount += added
        guard size > 0 else { return finish(command, content: .message(properties, body: .empty)) }
        channels[command.channel] = .body(command, properties, nil, size: Int(size), received: 0)
        return nil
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
    }

    private mutating func finish(_ publish: Command, content: Command.Content) -> Command {
        var command = publish
        command.content = content
        channels[command.channel] = nil
        expectedBytes -= command.byteCount
        return command
    }
}
