// Batches of a .log file, read in blocks, so that a scan needs one system call for each block. Checks what a batch
// shows by itself: `SegmentScanner` and `SegmentWalk` compare it with its neighbours.

import Bytes
import Environment
import Records

struct SegmentBlocks {
    /// The size of a block; the C library would map and unmap each one of 256 KiB. A larger batch is read at once.
    static let size = 240 << 10

    private let file: any File
    private let end: Int
    private let readable: Int
    private var block = ByteSlice.empty
    private var blockStart = 0

    /// The batches end at `end` or before. A read of bytes at `readable` or later throws `.wouldBlock`.
    init(_ file: any File, end: Int, readable: Int = .max) {
        self.file = file
        self.end = end
        self.readable = min(readable, end)
    }

    /// Returns the batch at `position`, or the cause of visible damage. `position` must not fall between two calls.
    mutating func batch(at position: Int) throws(StorageError) -> Result<RecordBatch, DamageCause> {
        guard let header = BatchHeader(try bytes(BatchHeader.size, at: position)) else { return .failure(.cutShort) }
        guard header.byteCount >= BatchHeader.size else { return .failure(.badLength(header.byteCount)) }
        guard header.magic == BatchHeader.currentMagic else { return .failure(.badMagic(header.magic)) }
        guard header.byteCount <= end - position else { return .failure(.cutShort) }
        guard let batch = RecordBatch(try bytes(header.byteCount, at: position)) else { return .failure(.cutShort) }
        guard batch.hasValidChecksum else { return .failure(.badChecksum) }
        guard header.hasPossibleOffsets else { return .failure(.badOffset(header.baseOffset)) }
        return .success(batch)
    }

    private mutating func bytes(_ count: Int, at position: Int) throws(StorageError) -> ByteSlice {
        let start = position - blockStart
        if start + count <= block.count { return block[start..<start + count] }
        guard min(position + count, end) <= readable else { throw .file(.wouldBlock) }
        block = try file.storage.read(at: position, count: min(max(count, SegmentBlocks.size), readable - position))
        blockStart = position
        return block.prefix(count)
    }
}
