// Pools large receive buffers. Fresh memory from the kernel costs a page fault per 4 KiB, which is more expensive than
// checksumming the received bytes.

import Synchronization

/// A bounded pool of memory blocks in power-of-two size classes.
///
/// Blocks may be allocated and released on any thread. The pool retains at most `maxIdleBytes` and frees any excess.
/// Its owner calls `freeIdleBlocks` periodically to release memory left over from a load spike.
@safe
package final class BufferPool: Sendable {
    /// The smallest block size. Smaller requests are rounded up to it.
    package static let smallestBlock = 16 * 1024
    /// The size of the largest blocks that the pool keeps.
    package static let largestBlock = smallestBlock << (classCount - 1)
    private static let classCount = 11

    private struct FreeLists {
        // Safety: each address is an unreferenced block with the size of its class.
        var blocks: [[UInt]] = Array(repeating: [], count: classCount)
        var bytes = 0
        /// For each size class, the smallest number of free blocks since the last `freeIdleBlocks`. That many blocks
        /// have not been used since then.
        var lowWaterMarks = Array(repeating: 0, count: classCount)
    }

    private let free = Mutex(FreeLists())
    private let maxIdleBytes: Int

    package init(maxIdleBytes: Int) { self.maxIdleBytes = maxIdleBytes }

    deinit {
        free.withLock { free in
            for address in free.blocks.joined() {
                unsafe UnsafeMutableRawPointer(bitPattern: address)?.deallocate()
            }
        }
    }

    private static func classIndex(_ capacity: Int) -> Int? {
        guard capacity <= largestBlock else { return nil }
        let units = (max(capacity, smallestBlock) - 1) / smallestBlock
        return units == 0 ? 0 : Int.bitWidth - units.leadingZeroBitCount
    }

    /// Returns a block of at least `capacity` bytes, a free one if possible. Its content is undefined.
    package func allocate(capacity: Int) -> Memory {
        guard let index = BufferPool.classIndex(capacity) else { return Memory(capacity: capacity) }
        let size = BufferPool.smallestBlock << index
        let reused = free.withLock { free in
            let address = free.blocks[index].popLast()
            guard let address else { return nil as UInt? }
            free.bytes -= size
            if free.blocks[index].count < free.lowWaterMarks[index] {
                free.lowWaterMarks[index] = free.blocks[index].count
            }
            return address
        }
        if let reused, let base = unsafe UnsafeMutableRawPointer(bitPattern: reused) {
            return unsafe Memory(taking: base, capacity: size, returningTo: self)
        }
        let fresh = UnsafeMutableRawPointer.allocate(byteCount: size, alignment: 64)
        return unsafe Memory(taking: fresh, capacity: size, returningTo: self)
    }

    func free(_ base: UnsafeMutableRawPointer, capacity: Int) {
        guard let index = BufferPool.classIndex(capacity) else { return unsafe base.deallocate() }
        let address = UInt(bitPattern: base)
        let isPooled = free.withLock { free in
            guard free.bytes + capacity <= maxIdleBytes else { return false }
            free.blocks[index].append(address)
            free.bytes += capacity
            return true
        }
        if !isPooled { unsafe base.deallocate() }
    }

    /// Frees the blocks that have been idle since the previous call.
    package func freeIdleBlocks() {
        let unneeded = free.withLock { free in
            var addresses: [UInt] = []
            for index in 0..<BufferPool.classCount {
                // Blocks are reused in LIFO order, so the idle ones are at the front.
                let count = free.lowWaterMarks[index]
                addresses += free.blocks[index].prefix(count)
                free.blocks[index].removeFirst(count)
                free.bytes -= count * BufferPool.smallestBlock << index
                free.lowWaterMarks[index] = free.blocks[index].count
            }
            return addresses
        }
        for address in unneeded { unsafe UnsafeMutableRawPointer(bitPattern: address)?.deallocate() }
    }

    /// The size of all free blocks.
    package var idleBytes: Int { free.withLock { $0.bytes } }
}
