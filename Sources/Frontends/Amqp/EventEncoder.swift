// Encodes the events of a `QueueSession` as AMQP frames. The content frames of a delivery are written from its stored
// envelope and body.
//
// Owner: the connection's event loop.

import AmqpEncoding
import Basics
import Bytes
import QueueEngine

final class EventEncoder: SessionDelegate {
    private static let initialBufferSizes = 128...(64 << 10)

    private let capabilities: ClientCapabilities
    private let onFlush: ([Outgoing], SessionStatus) -> Void
    private var frames: ByteWriter?
    /// The size of the last flush, which predicts that of the next.
    private var lastFlushBytes = 0

    init(_ capabilities: ClientCapabilities, onFlush: @escaping ([Outgoing], SessionStatus) -> Void) {
        self.capabilities = capabilities
        self.onFlush = onFlush
    }

    func enqueue(_ event: SessionEvent, on channel: UInt16) -> Int {
        let sizes = EventEncoder.initialBufferSizes
        var writer = frames.take() ?? ByteWriter(capacity: min(max(lastFlushBytes, sizes.lowerBound), sizes.upperBound))
        let start = writer.count
        write(event, on: channel, to: &writer)
        let byteCount = writer.count - start
        frames = consume writer
        return byteCount
    }

    func flush(_ status: SessionStatus) {
        guard let writer = frames.take() else { return onFlush([], status) }
        lastFlushBytes = writer.count
        onFlush(writer.finish(), status)
    }

    private func write(_ event: SessionEvent, on channel: UInt16, to writer: inout ByteWriter) {
        switch event {
        case .responded(let ticket, let response): write(response, to: MethodId(ticket), on: channel, into: &writer)
        case .delivered(let run, var tag, let consumer, let queue):
            let kind = queue.declared.kind
            for entry in run.entries {
                writer.writeMethod(.basicDeliver, on: channel) {
                    $0.write(shortString: consumer)
                    $0.writeDeliveryFields(of: entry.message, tag: tag, isRedelivered: entry.isRedelivered)
                }
                writeContent(entry.properties(in: kind), body: entry.message.body, on: channel, to: &writer)
                tag += 1
            }
        case .directReply(let message, let tag, let consumer):
            writer.writeMethod(.basicDeliver, on: channel) {
                $0.write(shortString: consumer)
                $0.writeDeliveryFields(of: message, tag: tag, isRedelivered: false)
            }
            writeContent(message.properties, body: message.body, on: channel, to: &writer)
        case .consumerEnded(let tag) where capabilities.acceptsCancel:
            writer.writeMethod(.basicCancel, on: channel) {
                $0.write(shortString: tag)
                $0.write(bit: true)
            }
        case .confirmed(let tag, let isStored, let isMultiple):
            writer.writeMethod(isStored ? .basicAck : .basicNack, on: channel) {
                $0.writeInteger(tag)
                $0.write(bit: isMultiple)
            }
        case .returned(let message):
            writer.writeMethod(.basicReturn, on: channel) {
                $0.writeInteger(UInt16(312))
                for name in ["NO_ROUTE", message.exchange, message.routingKey] { $0.write(shortString: name) }
            }
            writeContent(message.properties, body: message.body, on: channel, to: &writer)
        case .channelFailed(let error): writer.write(Frame.close(AmqpError(error), on: channel))
        case .blocked(let reason) where capabilities.acceptsBlocked:
            writer.writeMethod(.connectionBlocked, on: 0) { $0.write(shortString: reason) }
        case .unblocked where capabilities.acceptsBlocked: writer.writeMethod(.connectionUnblocked, on: 0) { _ in }
        case .consumerEnded, .blocked, .unblocked, .notStored: break
        }
    }

    private func write(
        _ response: SessionResponse, to method: MethodId, on channel: UInt16, into writer: inout ByteWriter
    ) {
        switch response {
        case .done:
            writer.writeMethod(method.response, on: channel) {
                if method == .channelOpen { $0.write(longString: []) }
                if method == .channelFlow { $0.write(bit: true) }
                if method == .accessRequest { $0.writeInteger(UInt16(1)) }
            }
        case .consumer(let tag): writer.writeMethod(method.response, on: channel) { $0.write(shortString: tag) }
        case .queue(let name, let readyCount, let consumerCount):
            writer.writeMethod(method.response, on: channel) {
                $0.write(shortString: name)
                $0.writeInteger(UInt32(clamping: readyCount))
                $0.writeInteger(UInt32(clamping: consumerCount))
            }
        case .removed(let count):
            writer.writeMethod(method.response, on: channel) { $0.writeInteger(UInt32(clamping: count)) }
        case .fetched(let entry, let properties, let tag, let readyCount):
            writer.writeMethod(method.response, on: channel) {
                $0.writeDeliveryFields(of: entry.message, tag: tag, isRedelivered: entry.isRedelivered)
                $0.writeInteger(UInt32(clamping: readyCount))
            }
            writeContent(properties, body: entry.message.body, on: channel, to: &writer)
        case .empty: writer.writeMethod(.basicGetEmpty, on: channel) { $0.write(shortString: "") }
        }
    }

    private func writeContent(
        _ properties: Properties, body: ByteSlice, on channel: UInt16, to writer: inout ByteWriter
    ) {
        writer.writeContent(properties.encoded, body: body, on: channel, maxFrameSize: capabilities.maxFrameSize)
    }
}

extension ByteWriter {
    fileprivate mutating func writeDeliveryFields(of message: Message, tag: UInt64, isRedelivered: Bool) {
        writeInteger(tag)
        write(bit: isRedelivered)
        write(message.encodedExchange)
        write(message.encodedRoutingKey)
    }
}
