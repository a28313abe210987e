// Reused memory of one event loop: the block into which it receives, and the list of pieces for sendmsg.

import Bytes
import CLinux

/// The receive block of a loop, for handlers without memory of their own.
///
/// Received bytes are slices of the block. If no slice is in use, the loop fills the block from its start again. Otherwise the next
/// bytes follow after the used ones, so that many small requests share one block.
struct ReceiveBlock {
    static let capacity = 128 * 1024
    /// With less free space than this after the used slices, a new block is allocated.
    static let roomMin = 16 * 1024

    private var block: Memory?
    private var used = 0

    /// Returns the block and the position of its free space.
    mutating func room(from buffers: BufferPool) -> (memory: Memory, offset: Int) {
        if block != nil, isKnownUniquelyReferenced(&block) { used = 0 }
        if let block, block.capacity - used >= ReceiveBlock.roomMin { return (block, used) }
        let fresh = buffers.allocate(capacity: ReceiveBlock.capacity)
        block = fresh
        used = 0
        return (fresh, 0)
    }

    /// Records that `count` bytes were received at the position that `room` returned.
    mutating func advance(_ count: Int) { used += count }
}

/// The list of pieces for one gathered send. Used only on the loop's thread.
@safe
final class GatherScratch {
    static let capacity = 64
    // Safety: `capacity` entries from init to deinit.
    private let pieces: UnsafeMutablePointer<martlet_piece>
    private var count = 0
    private(set) var byteCount = 0

    init() { unsafe pieces = .allocate(capacity: GatherScratch.capacity) }

    deinit { unsafe pieces.deallocate() }

    var isFull: Bool { count == GatherScratch.capacity }

    func clear() {
        count = 0
        byteCount = 0
    }

    /// Appends the address of `slice`. The caller keeps the slice until it was sent.
    func append(_ slice: ByteSlice) {
        precondition(!isFull, "room for one more piece")
        unsafe pieces[count] = unsafe slice.gathered
        count += 1
        byteCount += slice.count
    }

    // Safety: the first `count` entries were set by `append`.
    var buffer: UnsafeBufferPointer<martlet_piece> { unsafe UnsafeBufferPointer(start: pieces, count: count) }
}

extension ByteSlice {
    /// Address and length for a gathered call.
    /// Safety: blocks do not move; the caller keeps the slice, and so the block, alive until the call is over.
    var gathered: martlet_piece {
        unsafe withUnsafeBytes { bytes in
            unsafe martlet_piece(base: bytes.baseAddress, count: bytes.count)
        }
    }
}
