// The JSON body of a management request. Parsed JSON can take a hundred times the memory of its text, so the memory is
// estimated and reserved first. Use on the thread pool.

import AmqpEncoding
import Basics
import Bytes

struct RequestBody: Sendable {
    /// A value as both `Json` and `FieldValue`, including its name.
    private static let bytesPerValue = 180
    /// The import step for an element of a top-level list.
    private static let bytesPerListElement = 400

    let bytes: ByteSlice

    private func utf8() throws -> ByteSlice {
        do { return ByteSlice(try decodeText(bytes.array).utf8) } catch { throw RequestBody.invalid(error) }
    }

    private static func invalid(_ error: any Error) -> ManagementError {
        .badRequest("the request body is not valid JSON: \(error)")
    }

    /// Estimates the memory for parsing and processing the body. Throws if it exceeds `limit`.
    func memoryBytes(limit: Int) throws -> Int {
        let text = try utf8()
        var total = 3 * text.count
        var depth = 0
        var isInString = false
        var position = 0
        while position < text.count, total <= limit {
            let byte = text[position]
            position += byte == UInt8(ascii: "\\") ? 2 : 1
            if byte == UInt8(ascii: "\"") { isInString.toggle() }
            if isInString { continue }
            let isOpening = byte == UInt8(ascii: "{") || byte == UInt8(ascii: "[")
            if isOpening { depth += 1 }
            if byte == UInt8(ascii: "}") || byte == UInt8(ascii: "]") { depth -= 1 }
            if isOpening || byte == UInt8(ascii: ",") {
                total += RequestBody.bytesPerValue + (depth == 2 ? RequestBody.bytesPerListElement : 0)
            }
        }
        guard total <= limit else {
            throw ManagementError.tooLarge(
                """
                the request body has too many JSON values for this node's memory (martlet.memory.budget.bytes): \
                split it, or import definitions with martlet amqp import
                """)
        }
        return total
    }

    func object() throws -> FieldTable {
        let text = try utf8()
        let value: Json
        do { value = try JsonReader.read(text) } catch { throw RequestBody.invalid(error) }
        guard let table = try FieldValue(value).table else {
            throw ManagementError.badRequest("the request body must be a JSON object")
        }
        return table
    }
}
