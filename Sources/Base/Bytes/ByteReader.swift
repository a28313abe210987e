// Decodes integers, varints and slices from received bytes. Every read is bounds-checked.

public import Basics

/// A cursor over a slice. It advances only after a value has been read completely.
///
/// Integers are big-endian. Errors report the position of the value's first byte and the name passed as `field`.
@frozen
@safe
@usableFromInline
package struct ByteReader {
    @usableFromInline package let bytes: ByteSlice
    // Safety: the start of `bytes`, which this value keeps alive.
    @usableFromInline let start: UnsafeRawPointer
    @usableFromInline let end: Int
    @usableFromInline var cursor = 0
    @usableFromInline var budget: Int
    /// The remaining budget of array elements, across all arrays.
    @usableFromInline package var elementsLeft = Int.max

    /// The default limit for the memory of all arrays in one frame.
    @usableFromInline package static let maxDecodedBytes = 64 * 1024 * 1024

    /// A reader of `bytes`; `maxDecodedBytes` bounds what `charge` accepts.
    @inlinable
    package init(_ bytes: ByteSlice, maxDecodedBytes: Int = ByteReader.maxDecodedBytes) {
        self.bytes = bytes
        unsafe start = unsafe bytes.start
        end = bytes.count
        budget = maxDecodedBytes
    }

    /// Bytes read so far.
    @inlinable package var position: Int { cursor }
    @inlinable package var remaining: Int { end - cursor }

    /// Charges `count` array elements of `stride` bytes each against the decoding budgets. Throws if the memory or
    /// element limit is exceeded.
    @inlinable
    package mutating func charge(_ count: Int, stride: Int, field: StaticString) throws(DecodeError) {
        guard count <= elementsLeft else { throw failure(.tooManyElements, field) }
        let size = count * stride
        guard size <= budget else { throw failure(.lengthTooLarge(size), field) }
        budget -= size
        elementsLeft -= count
    }

    @usableFromInline
    @inline(never)
    func truncated(_ needed: Int, field: StaticString) -> DecodeError {
        DecodeError(.truncated(needed: needed, remaining: remaining), position: position, path: "\(field)")
    }

    /// An error at the cursor.
    @usableFromInline
    @inline(never)
    package func failure(_ reason: DecodeError.Reason, _ field: StaticString) -> DecodeError {
        DecodeError(reason, position: position, path: "\(field)")
    }

    @inlinable
    package mutating func readInteger<Value: FixedWidthInteger & BitwiseCopyable>(
        _ type: Value.Type, _ field: StaticString
    ) throws(DecodeError) -> Value {
        guard remaining >= MemoryLayout<Value>.size else { throw truncated(MemoryLayout<Value>.size, field: field) }
        // Safety: the size was checked just above.
        let value = unsafe Value(bigEndian: start.loadUnaligned(fromByteOffset: position, as: Value.self))
        advance(MemoryLayout<Value>.size)
        return value
    }

    @inlinable
    mutating func advance(_ count: Int) { cursor += count }

    /// An IEEE 754 double, big-endian.
    @inlinable
    package mutating func readDouble(_ field: StaticString) throws(DecodeError) -> Double {
        Double(bitPattern: try readInteger(UInt64.self, field))
    }

    /// An unsigned LEB128 integer of at most 32 bits (KIP-482).
    @inlinable
    package mutating func readUnsignedVarint(_ field: StaticString) throws(DecodeError) -> UInt32 {
        let wide = try readUnsignedVarlong(field)
        guard let value = UInt32(exactly: wide) else { throw failure(.varintTooLong, field) }
        return value
    }

    /// An unsigned LEB128 integer of at most 64 bits.
    @inlinable
    @inline(__always)
    package mutating func readUnsignedVarlong(_ field: StaticString) throws(DecodeError) -> UInt64 {
        guard cursor < end else { throw truncated(1, field: field) }
        // Safety: the cursor was checked just above.
        let byte = unsafe start.load(fromByteOffset: cursor, as: UInt8.self)
        guard byte < 0x80 else { return try readLongVarlong(field) }
        advance(1)
        return UInt64(byte)
    }

    /// Fast path that decodes a zigzag varint at `position` and advances `position`. Returns nil if the varint is
    /// incomplete or longer than three bytes. Within the last three bytes of the slice, only one-byte varints are
    /// decoded.
    @inlinable
    @inline(__always)
    package func shortVarint(at position: inout Int) -> Int? {
        precondition(position >= 0, "position is negative")
        guard position < end else { return nil }
        var raw: UInt32
        if end - position >= 4 {
            // Safety: at least four bytes remain at this position.
            let word = unsafe start.loadUnaligned(fromByteOffset: position, as: UInt32.self).littleEndian
            raw = word & 0x7f
            if word & 0x80 == 0 {
                position &+= 1
            } else if word & 0x8000 == 0 {
                raw |= word >> 1 & 0x3f80
                position &+= 2
            } else if word & 0x80_0000 == 0 {
                raw |= word >> 1 & 0x3f80 | word >> 2 & 0x1f_c000
                position &+= 3
            } else {
                return nil
            }
        } else {
            // Safety: the slice has the byte at the position.
            raw = unsafe UInt32(truncatingIfNeeded: start.load(fromByteOffset: position, as: UInt8.self))
            guard raw < 0x80 else { return nil }
            position &+= 1
        }
        return Int(raw >> 1) ^ -Int(raw & 1)
    }

    /// Moves the cursor forward to `position`.
    @inlinable
    package mutating func skip(to position: Int) {
        precondition(position >= cursor && position <= end, "position out of bounds")
        cursor = position
    }

    /// Slow path for multi-byte unsigned LEB128 integers.
    @usableFromInline
    mutating func readLongVarlong(_ field: StaticString) throws(DecodeError) -> UInt64 {
        var value: UInt64 = 0
        var shift: UInt64 = 0
        var index = position
        while true {
            guard index < end else { throw truncated(index - position + 1, field: field) }
            // Safety: the index was checked just above.
            let byte = unsafe start.load(fromByteOffset: index, as: UInt8.self)
            index += 1
            if shift == 63, byte > 1 { throw failure(.varintTooLong, field) }
            value |= UInt64(byte & 0x7f) << shift
            if byte & 0x80 == 0 { break }
            shift += 7
            if shift > 63 { throw failure(.varintTooLong, field) }
        }
        advance(index - position)
        return value
    }

    /// A zigzag-encoded integer of at most 32 bits, as in records.
    @inlinable
    package mutating func readVarint(_ field: StaticString) throws(DecodeError) -> Int32 {
        let raw = try readUnsignedVarint(field)
        return Int32(bitPattern: raw >> 1) ^ -Int32(bitPattern: raw & 1)
    }

    /// A zigzag-encoded integer of at most 64 bits.
    @inlinable
    package mutating func readVarlong(_ field: StaticString) throws(DecodeError) -> Int64 {
        let raw = try readUnsignedVarlong(field)
        return Int64(bitPattern: raw >> 1) ^ -Int64(bitPattern: raw & 1)
    }

    @inlinable
    package mutating func readUuid(_ field: StaticString) throws(DecodeError) -> Uuid {
        guard remaining >= 16 else { throw truncated(16, field: field) }
        let high = try readInteger(UInt64.self, field)
        return Uuid(high: high, low: try readInteger(UInt64.self, field))
    }

    /// Skips the next `count` bytes.
    @inlinable
    package mutating func skip(_ count: Int, field: StaticString) throws(DecodeError) {
        guard count >= 0 else { throw failure(.negativeLength(count), field) }
        guard count <= remaining else { throw truncated(count, field: field) }
        advance(count)
    }

    /// Reads the next `count` bytes without copying them.
    @inlinable
    package mutating func readSlice(_ count: Int, field: StaticString) throws(DecodeError) -> ByteSlice {
        guard count >= 0 else { throw failure(.negativeLength(count), field) }
        guard count <= remaining else { throw truncated(count, field: field) }
        let slice = bytes[position..<position + count]
        advance(count)
        return slice
    }

    /// The next `count` bytes as text, which must be UTF-8.
    package mutating func readText(_ count: Int, field: StaticString) throws(DecodeError) -> String {
        guard count >= 0 else { throw failure(.negativeLength(count), field) }
        guard count <= remaining else { throw truncated(count, field: field) }
        // Safety: the count was checked just above, and the text is copied before the span ends.
        let bytes = unsafe Span<UInt8>(
            _unsafeStart: (start + position).assumingMemoryBound(to: UInt8.self), count: count)
        guard let text = try? UTF8Span(validating: bytes) else { throw failure(.invalidText, field) }
        advance(count)
        return String(copying: text)
    }
}
