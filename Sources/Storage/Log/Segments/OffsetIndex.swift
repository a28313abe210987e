// The offset index of a segment.
//
//     entry:  relative offset int32 | position int32        8 bytes, both ascending
//
// An entry says: the batch whose last offset is base + relative begins at byte `position` of the .log file.
//
// The index file is memory-mapped. With `mayWait: false`, a lookup throws `.wouldBlock` instead of reading a
// page from disk.

import Basics
package import Bytes
import Environment
import Records

/// A sparse map from offsets to file positions.
package typealias OffsetIndex = SparseIndex<OffsetIndexEntry>

package struct OffsetIndexEntry: SparseIndexEntry {
    package static let byteCount = 8

    package var relativeOffset: Int32
    package var position: Int32

    package init(relativeOffset: Int32, position: Int32) {
        self.relativeOffset = relativeOffset
        self.position = position
    }

    package init(_ bytes: ByteSlice, at position: Int) {
        relativeOffset = bytes.load(Int32.self, at: position)
        self.position = bytes.load(Int32.self, at: position + 4)
    }

    package init(_ mapping: StorageMapping, at position: Int) throws(StorageError) {
        let both = try mapping.loadUInt64(at: position)
        relativeOffset = Int32(truncatingIfNeeded: both >> 32)
        self.position = Int32(truncatingIfNeeded: both)
    }

    package func write(to writer: inout ByteWriter) {
        writer.writeInteger(relativeOffset)
        writer.writeInteger(position)
    }

    package var isValid: Bool { relativeOffset >= 0 && position >= 0 }
    package var isZero: Bool { relativeOffset == 0 && position == 0 }
    package func follows(_ last: Self) -> Bool { relativeOffset > last.relativeOffset && position > last.position }
}

extension SparseIndex where IndexEntry == OffsetIndexEntry {
    /// Returns the last entry at or below `relativeOffset` with its index (-1 if there is none), and the first entry
    /// above it.
    package func neighbors(
        of relativeOffset: Int64, mayWait: Bool = true
    ) throws(StorageError) -> (number: Int, below: Entry?, above: Entry?) {
        var resident = 0..<0
        let above = try count(mayWait, resident: &resident) { Int64($0.relativeOffset) <= relativeOffset }
        return (
            above - 1, above == 0 ? nil : try entry(at: above - 1, mayWait: mayWait, resident: &resident),
            above == count ? nil : try entry(at: above, mayWait: mayWait, resident: &resident)
        )
    }

    /// The position that the last entry before `position` points to; 0 if there is none.
    package func position(before position: Int, mayWait: Bool) throws(StorageError) -> Int {
        var resident = 0..<0
        let below = try count(mayWait, resident: &resident) { Int($0.position) < position }
        return below == 0 ? 0 : max(0, Int(try entry(at: below - 1, mayWait: mayWait, resident: &resident).position))
    }

    /// The relative offset of the first entry that points to `position` or after it; nil if none does.
    package func relativeOffset(atOrAfter position: Int, mayWait: Bool) throws(StorageError) -> Int32? {
        var resident = 0..<0
        let below = try count(mayWait, resident: &resident) { Int($0.position) < position }
        return below == count ? nil : try entry(at: below, mayWait: mayWait, resident: &resident).relativeOffset
    }
}

extension OffsetIndexEntry {
    /// Reads the batch that this entry points to in the segment at `base`. Returns nil if the batch is invalid or does
    /// not match the entry. The batch may end below the entry's offset, because Kafka can write one entry for several
    /// batches.
    func batch(in file: any File, fileSize: Int, base: Offset) throws(StorageError) -> BatchHeader? {
        let start = Int(position)
        guard relativeOffset >= 0, start >= 0, start + BatchHeader.size <= fileSize else { return nil }
        let head = try file.storage.read(at: start, count: BatchHeader.size)
        guard let header = BatchHeader(head), header.isPlausible, header.byteCount <= fileSize - start,
            header.baseOffset >= base, header.lastOffset - base <= Int64(relativeOffset)
        else { return nil }
        let bytes = try file.storage.read(at: start, count: header.byteCount)
        return RecordBatch(bytes)?.hasValidChecksum ?? false ? header : nil
    }
}
