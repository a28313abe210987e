// Detection of records that a log had when the node ran last and lacks now, and empty batches for offsets that no
// replica has.

package import Basics
import Bytes
import Environment
import Records
import Synchronization

/// What an earlier run of the node recorded about a log.
package struct RememberedLog: Sendable {
    /// Its shape at the clean shutdown; nil after a crash.
    package var shape: LogShape?
    /// Everything below was synced.
    package var recoveryPoint: Offset
    /// The log was compacted, which leaves gaps between segments.
    package var isCompacted: Bool
    /// Records that were missing already.
    package var missing: MissingRecords?

    package init(shape: LogShape?, recoveryPoint: Offset, isCompacted: Bool, missing: MissingRecords?) {
        self.shape = shape
        self.recoveryPoint = recoveryPoint
        self.isCompacted = isCompacted
        self.missing = missing
    }
}

extension PartitionLog {
    /// Returns the records of `known` that the log lacks; nil if it has all. Blocks for the disk.
    package func missing(since known: RememberedLog) throws(StorageError) -> MissingRecords? {
        if let shape = known.shape, shape == self.shape { return stillMissing(known.missing) }
        let accepted = known.missing?.state == .accepted ? known.missing?.ranges ?? [] : []
        var ranges = known.isCompacted ? [] : try gaps().filter { gap in !accepted.contains { $0.overlaps(gap) } }
        let end = endOffset
        let formerEnd = max(known.shape?.end ?? .zero, known.recoveryPoint)
        if end < formerEnd { ranges.append(end..<formerEnd) }
        // The end is the same, but the shape is not: any record may differ.
        if ranges.isEmpty, let shape = known.shape { ranges = [shape.start..<shape.end] }
        return MissingRecords(ranges) ?? stillMissing(known.missing)
    }

    /// The missing records that the log has not fetched from its leader yet.
    private func stillMissing(_ known: MissingRecords?) -> MissingRecords? {
        guard let known, known.state == .refilling else { return known }
        return endOffset < known.end ? MissingRecords([endOffset..<known.end], state: .refilling) : nil
    }

    /// Offsets between two segments that no batch covers.
    package func gaps() throws(StorageError) -> [Range<Offset>] {
        let view = view
        var found: [Range<Offset>] = []
        for index in view.segments.indices.dropLast() {
            let next = view.segments[index + 1].base
            guard next > view.startOffset, let end = try endOffset(of: index, in: view), end < next else { continue }
            found.append(max(end, view.startOffset)..<next)
        }
        return found
    }

    /// The offset after the last batch of a segment; nil if a batch cannot be read, which other checks report.
    private func endOffset(of index: Int, in view: Published) throws(StorageError) -> Offset? {
        let segment = view.segments[index]
        let size = view.size(of: index)
        guard size > 0 else { return segment.base }
        let scratch = Memory(capacity: BatchHeader.size)
        var position = try segment.indexedPosition(before: size, mayWait: true)
        var end: Offset?
        while position < size {
            do throws(StorageError) {
                guard let header = try segment.header(at: position, end: size, scratch: scratch) else { return nil }
                end = header.nextOffset
                position += header.byteCount
            } catch .corrupt {
                return nil
            }
        }
        return end
    }

    /// The most offsets that one batch can have.
    private static let maxBatchOffsets = Int64(Int32.max) + 1
    /// The most batches that one call of `fill` appends.
    private static let maxFillBatches: Int64 = 16

    /// Appends empty batches up to `offset`, so that no other record gets an offset that a consumer may have read. If
    /// `offset` is so far away that `maxFillBatches` batches do not reach it, as with a damaged recovery point, the log
    /// has a gap before them. Only while nothing else appends. Before anything else is appended, the caller must sync
    /// the log and write the checkpoint of the recovery point.
    package func fill(upTo offset: Offset, at now: Instant) throws(StorageError) {
        while endOffset < offset {
            let base = max(endOffset, offset + -PartitionLog.maxFillBatches * PartitionLog.maxBatchOffsets)
            var builder = RecordBatchBuilder(baseOffset: base, capacity: 0)
            builder.leaderEpoch = epochs.latest ?? LeaderEpoch(0)
            builder.lastOffsetDelta = Int32(clamping: offset - base - 1)
            guard let batch = (try? builder.finish()).flatMap(RecordBatch.init) else {
                preconditionFailure("a batch without compression can be made")
            }
            var plan = planReplicated([batch], at: now)
            do throws(StorageError) {
                try write(&plan)
            } catch {
                rollBack(plan)
                throw error
            }
            publish(plan)
        }
    }
}
