// A buffered batch reader for a .log file, which makes one system call per block. It validates each batch in isolation;
// `SegmentScanner` and `SegmentWalk` add the checks between neighboring batches.

import Bytes
import Environment
import Records

struct BufferedBatchReader {
    /// The block size. It is below 256 KiB, at which the C allocator would map and unmap every buffer. A larger batch
    /// is read in one call.
    static let blockSize = 240 << 10

    private let file: any File
    private let end: Int
    private let readableEnd: Int
    private var block = ByteSlice.empty
    private var blockStart = 0

    /// The batches end at `end` or before. A read of bytes at `readableEnd` or later throws `.wouldBlock`.
    init(_ file: any File, end: Int, readableEnd: Int = .max) {
        self.file = file
        self.end = end
        self.readableEnd = min(readableEnd, end)
    }

    /// Returns the batch at `position`, or the reason it is invalid. `position` must not decrease between calls.
    mutating func batch(at position: Int) throws(StorageError) -> Result<RecordBatch, DamageCause> {
        guard let header = BatchHeader(try bytes(BatchHeader.size, at: position)) else { return .failure(.truncated) }
        guard header.byteCount >= BatchHeader.size else { return .failure(.badLength(header.byteCount)) }
        guard header.magic == BatchHeader.currentMagic else { return .failure(.badMagic(header.magic)) }
        guard header.byteCount <= end - position else { return .failure(.truncated) }
        guard let batch = RecordBatch(try bytes(header.byteCount, at: position)) else { return .failure(.truncated) }
        guard batch.hasValidChecksum else { return .failure(.badChecksum) }
        guard header.hasPossibleOffsets else { return .failure(.badOffset(header.baseOffset)) }
        return .success(batch)
    }

    private mutating func bytes(_ count: Int, at position: Int) throws(StorageError) -> ByteSlice {
        let start = position - blockStart
        if start + count <= block.count { return block[start..<start + count] }
        guard min(position + count, end) <= readableEnd else { throw .file(.wouldBlock) }
        block = try file.storage.read(
            at: position, count: min(max(count, BufferedBatchReader.blockSize), readableEnd - position))
        blockStart = position
        return block.prefix(count)
    }
}
