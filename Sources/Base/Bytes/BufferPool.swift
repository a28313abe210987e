// Reuse of large receive blocks. New memory from the kernel costs a page fault for each 4 KiB: more than the checksum
// of the received bytes.

import Synchronization

/// A bounded store of free blocks in power-of-two sizes.
///
/// Any thread may take a block, and may drop the last reference to one.
/// The pool keeps at most `maxIdleBytes` bytes, and frees further blocks. Who owns it calls `freeUnneeded` now and
/// then, so that it does not keep what a past load has needed.
@safe
package final class BufferPool: Sendable {
    /// The size of the smallest blocks. A smaller request gets one of them.
    package static let smallestBlock = 16 * 1024
    /// The size of the largest blocks that the pool keeps.
    package static let largestBlock = smallestBlock << (classCount - 1)
    private static let classCount = 11

    private struct Free {
        // Safety: each address is a block of its class's size that nobody refers to.
        var blocks: [[UInt]] = Array(repeating: [], count: classCount)
        var bytes = 0
        /// Of each class, the least number of free blocks since the last `freeUnneeded`: nobody has needed these.
        var unneeded = Array(repeating: 0, count: classCount)
    }

    private let free = Mutex(Free())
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
            if free.blocks[index].count < free.unneeded[index] { free.unneeded[index] = free.blocks[index].count }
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
        let kept = free.withLock { free in
            guard free.bytes + capacity <= maxIdleBytes else { return false }
            free.blocks[index].append(address)
            free.bytes += capacity
            return true
        }
        if !kept { unsafe base.deallocate() }
    }

    /// Frees the blocks that were free all the time since the last call.
    package func freeUnneeded() {
        let unneeded = free.withLock { free in
            var addresses: [UInt] = []
            for index in 0..<BufferPool.classCount {
                // The block that was freed last is taken first.
                let count = free.unneeded[index]
                addresses += free.blocks[index].prefix(count)
                free.blocks[index].removeFirst(count)
                free.bytes -= count * BufferPool.smallestBlock << index
                free.unneeded[index] = free.blocks[index].count
            }
            return addresses
        }
        for address in unneeded { unsafe UnsafeMutableRawPointer(bitPattern: address)?.deallocate() }
    }

    /// The size of all free blocks.
    package var idleBytes: Int { free.withLock { $0.bytes } }
}
