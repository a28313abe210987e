// Encodes a response as a list of chunks, so that a large one is never copied to grow a buffer or held as one `Json`
// tree. Each chunk is valid UTF-8.

import AmqpEncoding
import Basics
import Bytes

struct JsonChunks: Sendable {
    /// A multiple of three, so that only the last Base64 chunk has padding.
    private static let chunkBytes = 48 << 10
    /// A payload is shown as Base64 if that is shorter and JSON escapes would add more than this many bytes.
    private static let maxEscapeBytes = 1 << 20

    private var finished: [ByteSlice] = []
    private var pending: [UInt8] = []

    var chunks: [ByteSlice] { pending.isEmpty ? finished : finished + [ByteSlice(pending)] }
    var byteCount: Int { finished.reduce(pending.count) { $0 + $1.count } }

    private mutating func endChunkIfFull() {
        guard pending.count >= JsonChunks.chunkBytes else { return }
        finished.append(ByteSlice(exchange(&pending, with: [])))
    }

    /// Appends text that is already JSON.
    mutating func append(raw text: String) {
        pending += text.utf8
        endChunkIfFull()
    }

    mutating func append(_ value: FieldValue) {
        value.json.append(to: &pending)
        endChunkIfFull()
    }

    mutating func append(contentsOf other: JsonChunks) {
        if !pending.isEmpty { finished.append(ByteSlice(exchange(&pending, with: []))) }
        finished += other.chunks
    }

    /// Appends an object without its closing brace.
    mutating func openObject(_ fields: FieldTable) {
        FieldValue.table(fields).json.append(to: &pending)
        pending.removeLast()
    }

    /// Appends the fields `payload` and `payload_encoding` to an open object that already has fields.
    mutating func append(payload: ByteSlice, allowsText: Bool) {
        append(raw: ",\"payload\":\"")
        let text = allowsText ? JsonChunks.escaped(payload) : nil
        if let text {
            append(contentsOf: text)
        } else {
            for start in stride(from: 0, to: payload.count, by: JsonChunks.chunkBytes) {
                append(raw: Base64.encode(payload.dropFirst(start).prefix(JsonChunks.chunkBytes).array))
            }
        }
        append(raw: "\",\"payload_encoding\":\"\(text == nil ? "base64" : "string")\"")
    }

    /// Returns nil if the payload is not UTF-8, or consists largely of control characters, which take six bytes each.
    private static func escaped(_ payload: ByteSlice) -> JsonChunks? {
        var text = JsonChunks()
        var escapeBytes = 0
        var rest = payload
        while !rest.isEmpty {
            var count = min(rest.count, chunkBytes)
            while count < min(rest.count, chunkBytes + 3), UTF8.isContinuation(rest[count]) { count += 1 }
            guard let part = rest.prefix(count).validString else { return nil }
            var quoted: [UInt8] = []
            Json.string(part).append(to: &quoted)
            escapeBytes += quoted.count - 2 - count
            guard escapeBytes <= max(maxEscapeBytes, payload.count / 3) else { return nil }
            text.finished.append(ByteSlice(quoted.dropFirst().dropLast()))
            rest = rest.dropFirst(count)
        }
        return text
    }
}
