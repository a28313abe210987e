// Reference-counted blocks of raw memory, which back all network, encoding and file buffers.
//
// This is one of the few files that use unsafe pointers. Three rules keep the blocks safe:
// - Only a block's creator writes to it, and only before handing out a slice of those bytes. Functions named `patch`
//   are the exception and document who may call them.
// - Every access is checked against the capacity.
// - Releasing the last reference frees the block or returns it to its pool.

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

    // Safety: the pool transfers ownership of an unreferenced block of `capacity` bytes.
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

    /// Calls `body` with write access to `range`. Only the block's creator may call this, and only for bytes that are
    /// not yet part of any slice.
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
