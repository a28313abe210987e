// A request to send one message, a batch of messages, or a reply. Each message in a batch's body has this layout:
//
//     size (4) | zero (8) | flag (4) | body (4 + n) | properties (2 + n)

package import Bytes
import Records

package struct SendRequest: Sendable {
    package struct Message: Sendable {
        package let flag: Int32
        package let properties: MessageProperties
        package let body: ByteSlice
    }

    /// The delivery attempts after which RocketMQ dead-letters a message, unless the consumer has set another limit.
    package static let defaultMaxRetries: Int32 = 16
    /// The response has an ID for each message.
    package static let maxBatchCount = 50_000
    /// Bounds the time that a batch takes from its event loop.
    private static let maxBatchPropertyCount = 4 * maxBatchCount

    package let producerGroup: String
    package let topic: String
    /// The number of queues for a topic that this request creates.
    package let defaultQueueCount: Int32
    /// Negative if the broker chooses.
    package let queue: Int32
    package let systemFlags: Int32
    package let bornTime: Int64
    package let flag: Int32
    package let properties: MessageProperties
    package let retryCount: Int32
    package let maxRetries: Int32
    package let isBatch: Bool
    /// Possibly compressed.
    package let body: ByteSlice

    package init(_ frame: RemotingFrame) throws(Refusal) {
        let fields = frame.fields
        let isAbbreviated = frame.code != RequestCode.send.rawValue && frame.code != RequestCode.reply.rawValue
        func name(_ full: String, _ abbreviation: String) -> String { isAbbreviated ? abbreviation : full }
        producerGroup = try fields.text(name("producerGroup", "a"))
        topic = try fields.text(name("topic", "b"))
        defaultQueueCount = try fields.integer(name("defaultTopicQueueNums", "d"), default: 4)
        queue = try fields.integer(name("queueId", "e"))
        systemFlags = try fields.integer(name("sysFlag", "f"))
        bornTime = try fields.integer(name("bornTimestamp", "g"))
        flag = try fields.integer(name("flag", "h"))
        properties = MessageProperties(ByteSlice((fields[name("properties", "i")] ?? "").utf8))
        retryCount = try fields.integer(name("reconsumeTimes", "j"), default: 0)
        maxRetries = try fields.integer(name("maxReconsumeTimes", "l"), default: SendRequest.defaultMaxRetries)
        isBatch = fields.isTrue(name("batch", "m"))
        body = frame.body
    }

    package var isCompressed: Bool { systemFlags & 1 != 0 }

    /// Returns nil if the decompressed body is larger than `limit`.
    package func decompressedBody(limit: Int) throws(Refusal) -> ByteSlice? {
        guard isCompressed else { return body }
        // The Java client 4.9.8 can announce LZ4 or Zstandard for a zlib body. Neither format starts with zlib's 0x78.
        let isZlib = !body.isEmpty && body[0] == 0x78
        do throws(CompressionError) {
            switch isZlib ? 0 : systemFlags >> 8 & 7 {
            case 1: return try CompressionType.lz4.decompress(body, limit: limit)
            case 2: return try CompressionType.zstd.decompress(body, limit: limit)
            default: return try body.zlibDecompressed(limit: limit)
            }
        } catch .tooLarge {
            return nil
        } catch {
            throw Refusal(.illegalMessage, reason: "the message's body cannot be decompressed: \(error)")
        }
    }

    /// `body` is the decompressed one. The result is not empty.
    package func messages(in body: ByteSlice) throws(Refusal) -> [Message] {
        guard isBatch else { return [Message(flag: flag, properties: properties, body: body)] }
        var reader = ByteReader(body)
        var messages: [Message] = []
        do throws(DecodeError) {
            repeat {
                try reader.skip(12, field: "size")
                let flag = try reader.readInteger(Int32.self, "flag")
                let body = try reader.readSized(by: UInt32.self, "body")
                let properties = MessageProperties(try reader.readSized(by: UInt16.self, "properties"))
                messages.append(Message(flag: flag, properties: properties, body: body))
            } while reader.remaining > 0 && messages.count < SendRequest.maxBatchCount
        } catch {
            throw Refusal(.illegalMessage, reason: "the batch is malformed: \(error)")
        }
        guard reader.remaining == 0 else {
            throw Refusal(.illegalMessage, reason: "the batch has more than \(SendRequest.maxBatchCount) messages")
        }
        var propertyCount = 0
        for message in messages where propertyCount <= SendRequest.maxBatchPropertyCount {
            propertyCount += message.properties.count { _ in true }
        }
        guard propertyCount <= SendRequest.maxBatchPropertyCount else {
            throw Refusal(
                .illegalMessage, reason: "the batch has more than \(SendRequest.maxBatchPropertyCount) properties")
        }
        return messages
    }
}
