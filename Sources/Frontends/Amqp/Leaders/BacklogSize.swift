// Adds up the body bytes of a queue's waiting messages, for `x-max-length-bytes`. `LogStore` scans the log for it.
//
// Kafka consumers and record deletions remove messages without telling their sizes. The totals are therefore kept per
// block of offsets, and when they are too high, blocks are counted again from the oldest, until they are right.

struct BacklogSize {
    private static let blockSize: Int64 = 1024

    /// The messages below this offset are counted, except those in `recounting`.
    var end: Int64 = 0
    var recounting: (next: Int64, end: Int64) = (0, 0)
    private(set) var bytes = 0
    private var messages = 0
    private var blocks: [Int64: (messages: Int, bytes: Int)] = [:]

    func covers(_ offset: Int64) -> Bool { offset < end && (offset < recounting.next || offset >= recounting.end) }

    /// `count` is 1 to add the message, or -1 to remove it.
    mutating func add(_ count: Int, at offset: Int64, bodyBytes: Int) {
        let index = offset / BacklogSize.blockSize
        var block = removeBlock(index)
        block = (block.messages + count, max(0, block.bytes + count * bodyBytes))
        guard block.messages > 0 else { return }
        blocks[index] = block
        messages += block.messages
        bytes += block.bytes
    }

    /// If more than `waitingCount` messages are counted, forgets the next block and returns true. The caller then scans
    /// `recounting`. Returns false at the end of each pass over the blocks.
    mutating func recountNextBlock(waitingCount: Int) -> Bool {
        let size = BacklogSize.blockSize
        let passedEnd = recounting.end
        recounting = (0, 0)
        guard messages > waitingCount, let index = blocks.keys.filter({ $0 * size >= passedEnd }).min() else {
            return false
        }
        removeBlock(index)
        recounting = (index * size, min(end, (index + 1) * size))
        return true
    }

    @discardableResult
    private mutating func removeBlock(_ index: Int64) -> (messages: Int, bytes: Int) {
        let block = blocks.removeValue(forKey: index) ?? (0, 0)
        messages -= block.messages
        bytes -= block.bytes
        return block
    }
}
