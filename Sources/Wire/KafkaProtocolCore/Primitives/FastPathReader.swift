// A non-throwing reader for decoding common request shapes quickly. After the first missing or unexpected field it
// returns zeros. The caller checks `isValid` once at the end, and falls back to the generated decoder if it is false.

import Basics
import Bytes

struct FastPathReader {
    private let bytes: ByteSlice
    private let isFlexible: Bool
    private var position: Int
    /// Whether all fields so far were present and met their requirements.
    private(set) var isValid = true

    @inline(__always)
    init(_ reader: ByteReader, isFlexible: Bool) {
        bytes = reader.bytes
        position = reader.position
        self.isFlexible = isFlexible
    }

    @inline(__always)
    mutating func require(_ condition: Bool) { if !condition { isValid = false } }

    /// Skips `count` bytes and returns their range.
    @inline(__always)
    mutating func skip(_ count: Int) -> Range<Int> {
        require(count >= 0 && count <= bytes.count - position)
        guard isValid else { return 0..<0 }
        position += count
        return position - count..<position
    }

    @inline(__always)
    mutating func integer<Value: FixedWidthInteger & BitwiseCopyable>() -> Value {
        let range = skip(MemoryLayout<Value>.size)
        return isValid ? bytes.load(Value.self, at: range.lowerBound) : 0
    }

    @inline(__always)
    mutating func uuid() -> Uuid { Uuid(high: integer(), low: integer()) }

    /// Reads an unsigned varint of at most four bytes.
    @inline(__always)
    mutating func varint() -> Int {
        var value = 0
        var shift = 0
        while shift < 28 {
            let byte: UInt8 = integer()
            value |= Int(byte & 0x7f) &<< shift
            if byte < 0x80 { return value }
            shift += 7
        }
        isValid = false
        return 0
    }

    /// Reads the length of an array or records field; -1 means null.
    @inline(__always)
    mutating func length() -> Int { isFlexible ? varint() - 1 : Int(integer() as Int32) }

    @inline(__always)
    mutating func stringLength() -> Int { isFlexible ? varint() - 1 : Int(integer() as Int16) }

    /// The number of tagged fields at the end of a struct.
    @inline(__always)
    mutating func tagCount() -> Int { isFlexible ? varint() : 0 }

    /// If the next tagged field has `tag`, consumes its header and returns its size. `count` is the number of tagged
    /// fields remaining.
    @inline(__always)
    mutating func beginTaggedField(tag: UInt8, of count: inout Int) -> Int? {
        guard count > 0, isValid, position < bytes.count, bytes[position] == tag else { return nil }
        position += 1
        count -= 1
        return varint()
    }
}
