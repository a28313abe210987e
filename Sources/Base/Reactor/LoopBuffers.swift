// Reusable per-loop memory: the receive buffer and the iovec array for sendmsg.

import Bytes
import CLinux

/// A loop's shared receive buffer, used for handlers that do not supply their own.
///
/// Received bytes are slices of the buffer. When no slice is still referenced, the buffer is reused from the start.
/// Otherwise new bytes are appended, so many small requests share one allocation.
struct SharedReceiveBuffer {
    static let capacity = 128 * 1024
    /// A new buffer is allocated when free space drops below this.
    static let minFreeBytes = 16 * 1024

    private var block: Memory?
    private var used = 0

    /// Returns the buffer and the offset of its free space.
    mutating func freeSpace(from buffers: BufferPool) -> (memory: Memory, offset: Int) {
        if block != nil, isKnownUniquelyReferenced(&block) { used = 0 }
        if let block, block.capacity - used >= SharedReceiveBuffer.minFreeBytes { return (block, used) }
        let fresh = buffers.allocate(capacity: SharedReceiveBuffer.capacity)
        block = fresh
        used = 0
        return (fresh, 0)
    }

    /// Records that `count` bytes were received at the position that `freeSpace` returned.
    mutating func advance(_ count: Int) { used += count }
}

/// The iovec array for one vectored send. Used only on the loop's thread.
@safe
final class IoVectorList {
    static let capacity = 64
    // Safety: `capacity` entries from init to deinit.
    private let chunks: UnsafeMutablePointer<martlet_piece>
    private var count = 0
    private(set) var byteCount = 0

    init() { unsafe chunks = .allocate(capacity: IoVectorList.capacity) }

    deinit { unsafe chunks.deallocate() }

    var isFull: Bool { count == IoVectorList.capacity }

    func clear() {
        count = 0
        byteCount = 0
    }

    /// Appends an iovec for `slice`. The caller must keep the slice alive until it has been sent.
    func append(_ slice: ByteSlice) {
        precondition(!isFull, "iovec array is full")
        unsafe chunks[count] = unsafe slice.ioVector
        count += 1
        byteCount += slice.count
    }

    // Safety: the first `count` entries were set by `append`.
    var buffer: UnsafeBufferPointer<martlet_piece> { unsafe UnsafeBufferPointer(start: chunks, count: count) }
}

extension ByteSlice {
    /// The slice as an iovec.
    /// Safety: buffers never move, and the caller keeps the slice alive until the system call returns.
    var ioVector: martlet_piece {
        unsafe withUnsafeBytes { bytes in
            unsafe martlet_piece(base: bytes.baseAddress, count: bytes.count)
        }
    }
}
