// Blocks of raw memory with shared ownership. All received, encoded and read bytes are in such blocks.
//
// This is one of the few files with unsafe pointers. The rules that make the blocks safe: only the creator of a block
// writes to it, before it hands out a slice (functions named `patch` are the exceptions, and say who may call them);
// every access is checked against the capacity; the last reference frees the block, or returns it to its pool.

/// A block of memory, freed with its last reference.
///
/// The creator writes through `withMutableBytes`. Readers hold a `ByteSlice`.
@safe
@usableFromInline
package final class Memory: Sendable {
    // Safety: valid for `capacity` bytes from init to deinit, never reassigned.
    @usableFromInline nonisolated(unsafe) let base: UnsafeMutableRawPointer
    @usableFromInline package let capacity: Int
    private let pool: BufferPool?

    /// Allocates `capacity` bytes with the alignment of malloc. Their content is undefined.
    package init(capacity: Int) {
        unsafe base = UnsafeMutableRawPointer.allocate(byteCount: max(capacity, 1), alignment: 16)
        self.capacity = capacity
        pool = nil
    }

    // Safety: the pool gives away a block of `capacity` bytes that nobody else refers to.
    init(taking base: UnsafeMutableRawPointer, capacity: Int, returningTo pool: BufferPool) {
        unsafe self.base = unsafe base
        self.capacity = capacity
        self.pool = pool
    }

    deinit {
        if let pool {
            unsafe pool.free(base, capacity: capacity)
        } else {
            unsafe base.deallocate()
        }
    }

    /// Runs `body` with the bytes of `range` for writing. Only the creator of the block calls this, and only for bytes
    /// that no slice handed out covers.
    @inlinable
    package func withMutableBytes<Result, Failure: Error>(
        in range: Range<Int>, body: (UnsafeMutableRawBufferPointer) throws(Failure) -> Result
    ) throws(Failure) -> Result {
        precondition(range.lowerBound >= 0 && range.upperBound <= capacity, "range outside of the block")
        // Safety: the range was checked against the capacity just above.
        return unsafe try body(UnsafeMutableRawBufferPointer(start: base + range.lowerBound, count: range.count))
    }

    /// Copies `slice` into the block at `offset`.
    package func copy(_ slice: ByteSlice, to offset: Int) {
        precondition(offset >= 0 && slice.count <= capacity - offset, "copy outside of the block")
        // Safety: both ranges were checked, by the slice's own invariant and just above.
        unsafe (base + offset).copyMemory(from: slice.start, byteCount: slice.count)
    }

    /// A block of twice the size, with a copy of this one at its start.
    package func doubled() -> Memory {
        let larger = Memory(capacity: capacity * 2)
        larger.copy(ByteSlice(self, offset: 0, count: capacity), to: 0)
        return larger
    }
}
