// Scans a segment sequentially, validating every batch, and stops at the first damaged one.

package import Basics
package import Environment
package import Records

/// Reads the batches of a .log file.
package struct SegmentScanner {
    private let fileSize: Int
    private var blocks: BufferedBatchReader
    private var nextOffset: Offset

    /// The position of the next batch, or of the damage.
    package private(set) var position: Int
    /// Set when the scan ended before the end of the file.
    package private(set) var cause: DamageCause?

    /// Begins a scan of `file` at `position`. The batches must not have offsets below `offset`.
    package init(_ file: any File, from position: Int = 0, offset: Offset, fileSize: Int) {
        self.fileSize = fileSize
        self.position = position
        blocks = BufferedBatchReader(file, end: fileSize)
        nextOffset = offset
    }

    /// Returns the next batch, or nil at the end of the file or at damage. Damage does not throw, so check `cause`
    /// after nil. Offset gaps are allowed.
    package mutating func next() throws(StorageError) -> RecordBatch? {
        guard cause == nil, position < fileSize else { return nil }
        switch try blocks.batch(at: position) {
        case .success(let batch) where batch.header.baseOffset >= nextOffset:
            position += batch.header.byteCount
            nextOffset = batch.header.nextOffset
            return batch
        case .success(let batch): cause = .badOffset(batch.header.baseOffset)
        case .failure(let found): cause = found
        }
        return nil
    }
}
