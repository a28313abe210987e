import Bytes
import Testing

@Suite struct BufferPoolTests {
    private static let size = 64 << 10

    /// Takes `count` blocks at once, and returns them to the pool.
    private func use(_ pool: BufferPool, _ count: Int) {
        let blocks = (0..<count).map { _ in pool.allocate(capacity: BufferPoolTests.size) }
        #expect(blocks.allSatisfy { $0.capacity == BufferPoolTests.size })
    }

    @Test func `keeps free blocks up to its limit`() {
        let pool = BufferPool(maxIdleBytes: 3 * BufferPoolTests.size)
        use(pool, 5)
        #expect(pool.idleBytes == 3 * BufferPoolTests.size)
    }

    @Test func `frees blocks that were unused since the last trim`() {
        let pool = BufferPool(maxIdleBytes: 1 << 20)
        use(pool, 5)
        // All were needed just now.
        pool.freeIdleBlocks()
        #expect(pool.idleBytes == 5 * BufferPoolTests.size)
        use(pool, 2)
        pool.freeIdleBlocks()
        #expect(pool.idleBytes == 2 * BufferPoolTests.size)
        pool.freeIdleBlocks()
        #expect(pool.idleBytes == 0)
        use(pool, 1)
        #expect(pool.idleBytes == BufferPoolTests.size)
    }
}
