// Searches byte by byte for the next valid batch after a damaged region.
//
// Only positions with the right magic byte, at byte 16 of a batch header, are examined further. Recovery uses the
// search to tell corruption from a torn write, and `SegmentWalk` to continue after damage.

import Basics
import Bytes
import Environment
import Records

enum BatchSearch {
    /// Returns the first position in `range` of a complete batch with a valid checksum and offsets inside `offsets`.
    static func firstValidBatch(
        in file: any File, range: Range<Int>, offsets: Range<Offset>
    ) throws(StorageError) -> Int? {
        var start = range.lowerBound
        while start + BatchHeader.size <= range.upperBound {
            let block = try file.storage.read(
                at: start, count: min(BufferedBatchReader.blockSize, range.upperBound - start))
            let candidates = max(0, block.count - BatchHeader.size + 1)
            for index in 0..<candidates where Int8(bitPattern: block[index + 16]) == BatchHeader.currentMagic {
                guard let header = BatchHeader(block, at: index), header.isPlausible,
                    header.baseOffset >= offsets.lowerBound, header.lastOffset < offsets.upperBound,
                    header.byteCount <= range.upperBound - start - index
                else { continue }
                let bytes = try file.storage.read(at: start + index, count: header.byteCount)
                if RecordBatch(bytes)?.hasValidChecksum ?? false { return start + index }
            }
            guard candidates > 0 else { return nil }
            start += candidates
        }
        return nil
    }
}
