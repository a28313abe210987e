// Joins the lines of pretty-printed JSON objects, such as the default output of jq and rpk, so that each object can be
// parsed like a single line.

import Bytes
import CommandKit

/// Preserves the line count: an object takes the place of its first line, and its other lines become empty.
struct JsonLineJoiner {
    /// The text of the incomplete object, and its number of lines.
    private var pending: [UInt8] = []
    private var pendingLines = 0
    /// The number of open brackets and braces.
    private var depth = 0
    /// Whether the text so far ends where a value may begin.
    private var expectsValue = false

    /// Returns the lines that are complete, and keeps those of an incomplete object for the next call.
    mutating func join(_ lines: [ByteSlice]) throws -> [ByteSlice] {
        var joined: [ByteSlice] = []
        joined.reserveCapacity(lines.count)
        for line in lines {
            let startsObject = (0..<line.count).first { line[$0] > 0x20 }.map { line[$0] } == UInt8(ascii: "{")
            // A truncated object must not swallow the objects after it. The parser reports it.
            if startsObject, !expectsValue, pendingLines > 0 { joined += finish() }
            let continues = (startsObject || pendingLines > 0) && scan(line)
            guard continues || pendingLines > 0 else {
                joined.append(line)
                continue
            }
            guard pending.count + line.count < InputRecordParser.maxSize else {
                throw Failure("the record is larger than 1 GiB")
            }
            if pendingLines > 0 { pending.append(10) }
            pending += line.array
            pendingLines += 1
            if !continues { joined += finish() }
        }
        return joined
    }

    /// Returns the pending lines, whether or not their object is complete.
    mutating func finish() -> [ByteSlice] {
        defer { self = JsonLineJoiner() }
        guard pendingLines > 0 else { return [] }
        return [ByteSlice(pending)] + Array(repeating: .empty, count: pendingLines - 1)
    }

    /// Returns whether the object continues after this line. A string cannot span lines.
    private mutating func scan(_ line: ByteSlice) -> Bool {
        var isInString = false
        var position = 0
        while position < line.count {
            let byte = line[position]
            position += 1
            switch byte {
            case ...0x20: continue
            case UInt8(ascii: "\""):
                let end = JsonLineJoiner.endOfString(in: line, from: position)
                isInString = end == nil
                position = end ?? line.count
            case UInt8(ascii: "{"), UInt8(ascii: "["): depth += 1
            case UInt8(ascii: "}"), UInt8(ascii: "]"): depth -= 1
            default: break
            }
            expectsValue = byte == UInt8(ascii: ":") || byte == UInt8(ascii: ",") || byte == UInt8(ascii: "[")
        }
        guard depth > 0, !isInString else {
            depth = 0
            expectsValue = false
            return false
        }
        return true
    }

    /// Returns the position after the closing quotation mark, or nil if the line has none.
    private static func endOfString(in line: ByteSlice, from start: Int) -> Int? {
        var position = JsonText.endOfPlainRun(in: line, from: start)
        while position < line.count {
            if line[position] == UInt8(ascii: "\"") { return position + 1 }
            position += line[position] == UInt8(ascii: "\\") ? 2 : 1
            position = JsonText.endOfPlainRun(in: line, from: position)
        }
        return nil
    }
}
