// Encoding of responses and requests. The caller knows the size beforehand, so one block is enough. Large slices and
// file regions are added without a copy.

public import Basics

/// Appends big-endian integers, varints and slices to a block, and adds slices and file regions as pieces of their own.
@frozen
@safe
@usableFromInline
package struct ByteWriter: ~Copyable {
    /// Slices up to this size are copied, which costs less than another piece to send.
    package static let maxCopiedSplice = 1024

    @usableFromInline var memory: Memory
    // Safety: the start of `memory`, kept alive by this value.
    @usableFromInline var start: UnsafeMutableRawPointer
    @usableFromInline var capacity: Int
    @usableFromInline var used = 0
    @usableFromInline var chunkStart = 0
    @usableFromInline var chunks: [Outgoing] = []
    // Bytes in earlier blocks and in added pieces.
    @usableFromInline var before = 0
    /// The codes that `writeErrorCode` wrote, without zeros.
    package private(set) var errorCodes: [Int16] = []

    /// All bytes so far, with those of added pieces.
    @inlinable package var count: Int { before + used }

    /// A writer whose first block has `capacity` bytes. It grows if more is written.
    package init(capacity: Int) { self.init(Memory(capacity: max(capacity, 16))) }

    /// The same with `spare` for its block, if that is large enough and nothing refers to it any more. Else a new block
    /// becomes the spare.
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
        before += used - pending.count
        used = pending.count
        chunkStart = 0
    }

    @inlinable
    package mutating func writeInteger<Value: FixedWidthInteger & BitwiseCopyable>(_ value: Value) {
        reserve(MemoryLayout<Value>.size)
        // Safety: room was made just above.
        unsafe start.storeBytes(of: value.bigEndian, toByteOffset: used, as: Value.self)
        used += MemoryLayout<Value>.size
    }

    /// An error code of a message; 0 is success.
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
        // Most are short: a message that ends with one must not need another block.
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

    /// Appends `slice` without a copy if it is large.
    package mutating func splice(_ slice: ByteSlice) {
        if slice.count <= ByteWriter.maxCopiedSplice { return write(slice) }
        endChunk()
        chunks.append(.bytes(slice))
        before += slice.count
    }

    /// Appends a range of a file.
    package mutating func splice(_ region: FileRegion) {
        guard region.count > 0 else { return }
        // For what lies before the region and behind it.
        if chunks.isEmpty { chunks.reserveCapacity(3) }
        endChunk()
        chunks.append(.file(region))
        before += region.count
    }

    private mutating func endChunk() {
        guard used > chunkStart else { return }
        chunks.append(.bytes(ByteSlice(memory, offset: chunkStart, count: used - chunkStart)))
        chunkStart = used
    }

    /// Everything that was written, as pieces in order.
    package consuming func finish() -> [Outgoing] {
        endChunk()
        return chunks
    }

    /// Everything that was written, as one slice. Added slices are copied; a file region must not have been added.
    package consuming func finishSlice() -> ByteSlice {
        if chunks.isEmpty { return ByteSlice(memory, offset: 0, count: used) }
        endChunk()
        let joined = Memory(capacity: count)
        var position = 0
        for chunk in chunks {
            guard case .bytes(let slice) = chunk else { preconditionFailure("a file region has no bytes here") }
            joined.copy(slice, to: position)
            position += slice.count
        }
        return ByteSlice(joined, offset: 0, count: position)
    }
}
