// Reusable per-loop memory: the receive buffer and the iovec array for sendmsg.

import Bytes
import CLinux

/// The receive block of a loop, for handlers without memory of their own.
///
/// Received bytes are slices of the block. If no slice is in use, the loop fills the block from its start again.
/// Otherwise the next bytes follow after the used ones, so that many small requests share one block.
struct ReceiveBlock {
    static let capacity = 128 * 1024
    /// With less free space than this after the used slices, a new block is allocated.
    static let minFreeBytes = 16 * 1024

    private var block: Memory?
    private var used = 0

    /// Returns the block and the position of its free space.
    mutating func freeSpace(from buffers: BufferPool) -> (memory: Memory, offset: Int) {
        if block != nil, isKnownUniquelyReferenced(&block) { used = 0 }
        if let block, block.capacity - used >= ReceiveBlock.minFreeBytes { return (block, used) }
        let fresh = buffers.allocate(capacity: ReceiveBlock.capacity)
        block = fresh
        used = 0
        return (fresh, 0)
    }

    /// Records that `count` bytes were received at the position that `freeSpace` returned.
    mutating func advance(_ count: Int) { used += count }
}

/// The iovec array for one vectored send. Used only on the loop's thread.
@safe
final class GatherScratch {
    static let capacity = 64
    // Safety: `capacity` entries from init to deinit.
    private let chunks: UnsafeMutablePointer<martlet_piece>
    private var count = 0
    private(set) var byteCount = 0

    init() { unsafe chunks = .allocate(capacity: GatherScratch.capacity) }

    deinit { unsafe chunks.deallocate() }

    var isFull: Bool { count == GatherScratch.capacity }

    func clear() {
        count = 0
        byteCount = 0
    }

    /// Appends the address of `slice`. The caller keeps the slice until it was sent.
    func append(_ slice: ByteSlice) {
        precondition(!isFull, "room for one more piece")
        unsafe chunks[count] = unsafe slice.ioVector
        count += 1
        byteCount += slice.count
    }

    // Safety: the first `count` entries were set by `append`.
    var buffer: UnsafeBufferPointer<martlet_piece> { unsafe UnsafeBufferPointer(start: chunks, count: count) }
}

extension ByteSlice {
    /// Address and length for a gathered call.
    /// Safety: blocks do not move; the caller keeps the slice, and so the block, alive until the call is over.
    var ioVector: martlet_piece {
        unsafe withUnsafeBytes { bytes in
            unsafe martlet_piece(base: bytes.baseAddress, count: bytes.count)
        }
    }
}
