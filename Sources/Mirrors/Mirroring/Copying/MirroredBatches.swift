// Turns a source's batches into local ones: verifies them, masks their producer IDs, gives them the local leader epoch,
// and fills the gaps between them. Records are never decoded or recompressed.
//
// A gap is filled with empty batches, because a bare gap between the segments of an uncompacted topic would be reported
// as lost records at the next start.

package import Basics
package import Bytes
package import Log
package import MirrorModel
package import Records

/// Why a batch cannot be copied.
package enum CopyObstacle: Error, Equatable {
    /// Another attempt may succeed.
    case corrupt(String)
    case stop(MirrorStop.Reason, cause: String)
}

/// The batches of one partition in a fetch response, with masked producer IDs.
package struct SourceBatches {
    package private(set) var batches: [RecordBatch] = []
    /// Why the batch after `batches` is unusable. Nil if it is merely incomplete.
    package private(set) var obstacle: CopyObstacle?

    /// Changes `bytes` in place. A masked ID in the range of local IDs must be below `assignedIdLimit`.
    package init(_ bytes: ByteSlice, mask: Int64, assignedIdLimit: Int64) {
        var rest = bytes
        do throws(CopyObstacle) {
            while var batch = try SourceBatches.firstBatch(in: rest) {
                rest = rest.dropFirst(batch.bytes.count)
                if batch.header.hasProducerId {
                    let id = batch.header.producerId ^ mask
                    guard id >= ProducerIdMask.localIdLimit || id < assignedIdLimit else {
                        throw .stop(
                            .producerIdConflict,
                            cause:
                                "the batch at offset \(batch.header.baseOffset) would get the local producer ID \(id)")
                    }
                    batch.setProducerId(id)
                }
                batches.append(batch)
            }
        } catch {
            obstacle = error
        }
    }

    /// Unlike a producer's batch, a stored one may be a marker, empty or compacted.
    private static func firstBatch(in bytes: ByteSlice) throws(CopyObstacle) -> RecordBatch? {
        // All record formats have the offset, the length and the magic byte at the same positions.
        guard bytes.count > 16 else { return nil }
        let offset = bytes.load(Int64.self, at: 0)
        let length = Int(bytes.load(Int32.self, at: 8))
        // Some brokers pad a response with a partial batch that has a negative offset.
        guard length <= bytes.count - BatchHeader.logOverhead else { return nil }
        guard bytes[16] > 1 else {
            throw .stop(.oldFormat, cause: "the source has record format \(bytes[16]) at offset \(offset)")
        }
        guard let batch = RecordBatch(bytes), batch.header.isPlausible, batch.hasValidChecksum,
            (0...Int64(batch.header.lastOffsetDelta) + 1).contains(Int64(batch.header.recordCount)),
            CompressionType(rawValue: batch.header.compressionId) != nil
        else { throw .corrupt("the source sent a corrupt batch at offset \(offset)") }
        return batch
    }
}

/// A gapless run of batches that continues the local log.
package struct MirroredBatches {
    /// Each filler needs its own segment, because the indexes hold 32-bit offsets.
    private static let maxFillerOffsets = Int64(Int32.max)
    private static let maxFilledOffsets = 4096 * maxFillerOffsets

    package private(set) var batches: [RecordBatch] = []
    package private(set) var end: Offset
    /// Whether some offsets of the added batches, or between them, have no record.
    package private(set) var hasAbsentOffsets = false
    private let epoch: LeaderEpoch
    private var filledOffsets: Int64 = 0

    package init(at end: Offset, epoch: LeaderEpoch) {
        self.end = end
        self.epoch = epoch
    }

    /// The checksum does not cover a batch's offset, so a gap is trusted only below the source's high watermark.
    /// Batches without a gap may lie beyond the high watermark, because it can advance during the fetch.
    package static func checkGaps(in batches: [RecordBatch], from offset: Offset, sourceEnd: Offset)
        throws(CopyObstacle)
    {
        var expected = offset
        for batch in batches {
            guard batch.header.baseOffset <= max(expected, sourceEnd) else {
                throw .corrupt(
                    "the source sent a batch at offset \(batch.header.baseOffset), beyond its high watermark")
            }
            expected = max(expected, batch.header.nextOffset)
        }
    }

    /// Adds a source batch, unless the log already has it.
    package mutating func add(_ batch: RecordBatch) throws(CopyObstacle) {
        let header = batch.header
        guard header.nextOffset > end else { return }
        hasAbsentOffsets = hasAbsentOffsets || header.baseOffset > end || header.recordCount <= header.lastOffsetDelta
        guard header.baseOffset >= end else {
            guard header.recordCount == 0 else {
                throw .stop(
                    .diverged, cause: "the source's batch at offset \(header.baseOffset) overlaps the copy's end")
            }
            return try fill(to: header.nextOffset, timestamp: header.maxTimestamp)
        }
        // The next batch's timestamp keeps a filler from holding up retention.
        try fill(to: header.baseOffset, timestamp: header.maxTimestamp)
        append(batch)
    }

    package mutating func fill(to offset: Offset, timestamp: Timestamp) throws(CopyObstacle) {
        guard offset - end <= MirroredBatches.maxFilledOffsets - filledOffsets else {
            throw .stop(.tooLarge, cause: "the gap before offset \(offset) is too large to fill")
        }
        filledOffsets += max(0, offset - end)
        while end < offset {
            var builder = RecordBatchBuilder(capacity: 0)
            builder.lastOffsetDelta = Int32(clamping: min(offset - end, MirroredBatches.maxFillerOffsets) - 1)
            var filler = builder.finishUncompressed()
            filler.setTimestamps(isLogAppendTime: false, max: timestamp)
            append(filler)
        }
    }

    /// Crosses a gap whose records are lost. The markers of open transactions may be among them, so those transactions
    /// are aborted, with markers inside the gap.
    package mutating func skip(to offset: Offset, aborting producers: ProducerStates, at time: Timestamp)
        throws(CopyObstacle)
    {
        let open = producers.producers.filter { $0.value.transactionStart != .none }
        guard open.count <= offset - end else {
            throw .stop(
                .diverged,
                cause: "the gap of \(offset - end) offsets cannot hold \(open.count) markers for open transactions")
        }
        for (id, producer) in open {
            let marker = TransactionMarker(isCommit: false, coordinatorEpoch: max(0, producer.coordinatorEpoch))
            append(RecordBatch(marker, producerId: id, epoch: producer.epoch, at: time))
        }
        try fill(to: offset, timestamp: time)
    }

    private mutating func append(_ batch: RecordBatch) {
        var batch = batch
        batch.assignOffset(end, epoch: epoch)
        batches.append(batch)
        end = batch.header.nextOffset
    }
}
