// Encodes requests and responses. Callers compute the size in advance, so one allocation is normally enough. Large
// slices and file regions are spliced in without copying.

public import Basics

/// Appends big-endian integers, varints and bytes to a block. Spliced slices and file regions become separate output
/// chunks.
@frozen
@safe
@usableFromInline
package struct ByteWriter: ~Copyable {
    /// Slices up to this size are copied, which is cheaper than sending an extra chunk.
    package static let maxCopiedSplice = 1024

    @usableFromInline var memory: Memory
    // Safety: the start of `memory`, kept alive by this value.
    @usableFromInline var start: UnsafeMutableRawPointer
    @usableFromInline var capacity: Int
    @usableFromInline var used = 0
    @usableFromInline var chunkStart = 0
    @usableFromInline var chunks: [Outgoing] = []
    // Bytes in earlier blocks and in spliced chunks.
    @usableFromInline var bytesOutsideBlock = 0
    /// The nonzero error codes written by `writeErrorCode`.
    package private(set) var errorCodes: [Int16] = []

    /// The total bytes written, including spliced chunks.
    @inlinable package var count: Int { bytesOutsideBlock + used }

    /// A writer whose first block has `capacity` bytes. It grows if more is written.
    package init(capacity: Int) { self.init(Memory(capacity: max(capacity, 16))) }

    /// Creates a writer that reuses `spare` if it is large enough and uniquely referenced. Otherwise allocates a new
    /// block, which replaces `spare`.
    package init(capacity: Int, reusing spare: inout Memory) {
        if spare.capacity < capacity || !isKnownUniquelyReferenced(&spare) {
            spare = Memory(capacity: max(capacity, 16))
        }
        self.init(spare)
    }

    private init(_ memory: Memory) {
        self.memory = memory
        unsafe start = unsafe memory.base
        self.capacity = memory.capacity
    }

    @inlinable
    mutating func reserve(_ length: Int) {
        if used + length > capacity { grow(length) }
    }

    @usableFromInline
    mutating func grow(_ length: Int) {
        let pending = ByteSlice(memory, offset: chunkStart, count: used - chunkStart)
        let next = Memory(capacity: max(memory.capacity * 2, pending.count + length))
        next.copy(pending, to: 0)
        memory = next
        unsafe start = unsafe next.base
        capacity = next.capacity
        bytesOutsideBlock += used - pending.count
        used = pending.count
        chunkStart = 0
    }

    @inlinable
    package mutating func writeInteger<Value: FixedWidthInteger & BitwiseCopyable>(_ value: Value) {
        reserve(MemoryLayout<Value>.size)
        // Safety: the capacity was reserved just above.
        unsafe start.storeBytes(of: value.bigEndian, toByteOffset: used, as: Value.self)
        used += MemoryLayout<Value>.size
    }

    /// Leaves `length` uninitialized bytes, all of which the caller must patch.
    package mutating func skip(_ length: Int) {
        reserve(length)
        used += length
    }

    /// Overwrites a big-endian integer that was written when `count` was `position`. Nothing may have been spliced since.
    package mutating func patch<Value: FixedWidthInteger & BitwiseCopyable>(_ value: Value, at position: Int) {
        ByteSlice(memory, offset: chunkStart, count: used - chunkStart).patch(
            value, at: position - bytesOutsideBlock - chunkStart)
    }

    /// Writes a Kafka error code and, unless it is 0, records it in `errorCodes`.
    package mutating func writeErrorCode(_ code: Int16) {
        writeInteger(code)
        if code != 0 { errorCodes.append(code) }
    }

    @inlinable
    package mutating func writeDouble(_ value: Double) { writeInteger(value.bitPattern) }

    @inlinable
    package mutating func writeUuid(_ value: Uuid) {
        writeInteger(value.high)
        writeInteger(value.low)
    }

    /// An unsigned LEB128 integer.
    @inlinable
    package mutating func writeUnsignedVarlong(_ value: UInt64) {
        // Most values fit in one byte. Reserving ten bytes at the end of an exactly sized message would force a
        // reallocation.
        if value < 0x80 { return writeInteger(UInt8(truncatingIfNeeded: value)) }
        reserve(10)
        var rest = value
        // Safety: ten bytes, the longest form, were reserved just above.
        while rest >= 0x80 {
            unsafe start.storeBytes(of: UInt8(truncatingIfNeeded: rest) | 0x80, toByteOffset: used, as: UInt8.self)
            used += 1
            rest >>= 7
        }
        unsafe start.storeBytes(of: UInt8(truncatingIfNeeded: rest), toByteOffset: used, as: UInt8.self)
        used += 1
    }

    @inlinable
    package mutating func writeUnsignedVarint(_ value: UInt32) { writeUnsignedVarlong(UInt64(value)) }

    /// A zigzag-encoded integer of 32 bits.
    @inlinable
    package mutating func writeVarint(_ value: Int32) {
        writeUnsignedVarlong(UInt64(UInt32(bitPattern: value << 1 ^ value >> 31)))
    }

    /// A zigzag-encoded integer of 64 bits.
    @inlinable
    package mutating func writeVarlong(_ value: Int64) {
        writeUnsignedVarlong(UInt64(bitPattern: value << 1 ^ value >> 63))
    }

    /// Copies the bytes of `slice`.
    package mutating func write(_ slice: ByteSlice) {
        reserve(slice.count)
        memory.copy(slice, to: used)
        used += slice.count
    }

    /// Copies `bytes`.
    package mutating func write(_ bytes: [UInt8]) {
        reserve(bytes.count)
        unsafe memory.withMutableBytes(in: used..<used + bytes.count) { unsafe $0.copyBytes(from: bytes) }
        used += bytes.count
    }

    /// Copies the UTF-8 form of `text`.
    package mutating func write(utf8 text: String) {
        var text = text
        let length = text.utf8.count
        reserve(length)
        text.withUTF8 { source in
            unsafe memory.withMutableBytes(in: used..<used + length) { unsafe $0.copyBytes(from: source) }
        }
        used += length
    }

    /// Writes the decimal digits of `value`, with a minus sign if it is negative.
    package mutating func writeDecimal(_ value: Int64) {
        if value < 0 { writeInteger(UInt8(ascii: "-")) }
        writeDigits(value.magnitude)
    }

    private mutating func writeDigits(_ value: UInt64) {
        if value >= 10 { writeDigits(value / 10) }
        writeInteger(UInt8(ascii: "0") + UInt8(truncatingIfNeeded: value % 10))
    }

    /// Appends `slice` without a copy if it is large.
    package mutating func splice(_ slice: ByteSlice) {
        if slice.count <= ByteWriter.maxCopiedSplice { return write(slice) }
        endChunk()
        chunks.append(.bytes(slice))
        bytesOutsideBlock += slice.count
    }

    /// Appends a range of a file.
    package mutating func splice(_ region: FileRegion) {
        guard region.count > 0 else { return }
        // Reserve space for the region and the chunks before and after it.
        if chunks.isEmpty { chunks.reserveCapacity(3) }
        endChunk()
        chunks.append(.file(region))
        bytesOutsideBlock += region.count
    }

    private mutating func endChunk() {
        guard used > chunkStart else { return }
        chunks.append(.bytes(ByteSlice(memory, offset: chunkStart, count: used - chunkStart)))
        chunkStart = used
    }

    /// Returns the output as an ordered list of chunks.
    package consuming func finish() -> [Outgoing] {
        endChunk()
        return chunks
    }

    /// Returns the output as one slice, copying any spliced slices. Must not be called after splicing a file region.
    package consuming func finishSlice() -> ByteSlice {
        if chunks.isEmpty { return ByteSlice(memory, offset: 0, count: used) }
        endChunk()
        let joined = Memory(capacity: count)
        var position = 0
        for chunk in chunks {
            guard case .bytes(let slice) = chunk else {
                preconditionFailure("cannot join a file region into a memory buffer")
            }
            joined.copy(slice, to: position)
            position += slice.count
        }
        return ByteSlice(joined, offset: 0, count: position)
    }
}
