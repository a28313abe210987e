// Reads the fields of a request in its usual form. It throws nothing: at the first field that does not fit it stops, and gives zeros
// from there on. The caller asks once at the end, and leaves such a request to the generated decoder.

import Basics
import Bytes

struct ShortFormReader {
    private let bytes: ByteSlice
    private let isFlexible: Bool
    private var position: Int
    /// Whether all fields so far were there, and as required.
    private(set) var fits = true

    @inline(__always)
    init(_ reader: ByteReader, isFlexible: Bool) {
        (bytes, position, self.isFlexible) = (reader.bytes, reader.position, isFlexible)
    }

    @inline(__always)
    mutating func require(_ condition: Bool) { if !condition { fits = false } }

    /// Returns where the next `count` bytes lie.
    @inline(__always)
    mutating func skip(_ count: Int) -> Range<Int> {
        require(count >= 0 && count <= bytes.count - position)
        guard fits else { return 0..<0 }
        position += count
        return position - count..<position
    }

    @inline(__always)
    mutating func integer<Value: FixedWidthInteger & BitwiseCopyable>() -> Value {
        let range = skip(MemoryLayout<Value>.size)
        return fits ? bytes.load(Value.self, at: range.lowerBound) : 0
    }

    @inline(__always)
    mutating func uuid() -> Uuid { Uuid(high: integer(), low: integer()) }

    /// An unsigned integer of at most four bytes.
    @inline(__always)
    mutating func varint() -> Int {
        var (value, shift) = (0, 0)
        while shift < 28 {
            let byte: UInt8 = integer()
            value |= Int(byte & 0x7f) &<< shift
            if byte < 0x80 { return value }
            shift += 7
        }
        fits = false
        return 0
    }

    /// Of a list or of records; -1 for null.
    @inline(__always)
    mutating func length() -> Int { isFlexible ? varint() - 1 : Int(integer() as Int32) }

    @inline(__always)
    mutating func textLength() -> Int { isFlexible ? varint() - 1 : Int(integer() as Int16) }

    /// The number of tagged fields at the end of a struct.
    @inline(__always)
    mutating func tagCount() -> Int { isFlexible ? varint() : 0 }

    /// Begins the next tagged field if it has `tag`, and returns its size. `count` has the number of those that are left.
    @inline(__always)
    mutating func begin(tag: UInt8, of count: inout Int) -> Int? {
        guard count > 0, fits, position < bytes.count, bytes[position] == tag else { return nil }
        (position, count) = (position + 1, count - 1)
        return varint()
    }
}
