// Which batches and records compaction keeps. Plain functions; the rules are those of Kafka:
//
//   - Of each key the record with the greatest offset is kept. This holds for the part of the log whose keys are in the
//     table; later
//     records are kept. Records without a key are removed.
//   - A tombstone (a record without a value) is kept until the delete horizon of its batch. The first compaction that
//     reads it sets the
//     horizon to now plus `delete.retention.ms` (KIP-534).
//   - Records of aborted transactions are removed. A transaction marker is kept as long as a batch of its transaction;
//     then it gets a
//     delete horizon, too.
//   - The last batch of each known producer is kept, possibly without records, for its epoch and sequence number. So is
//     the last batch of
//     the compacted range, for its offset.

package import Basics
package import Bytes
package import Records

/// The decision for a batch, before its records are read.
package enum BatchRetention: Hashable, Sendable {
    /// All records are removed. The header is kept if `keepsHeader`.
    case delete(keepsHeader: Bool)
    /// Each record is decided for itself. If none is kept, the header is if `keepsHeader`. `needsHorizon` is set for a
    /// transaction marker that is removed later.
    case filter(keepsHeader: Bool, needsHorizon: Bool)
}

/// The rules for one compaction of one log.
package struct CompactionRules: Sendable {
    /// The last batch of a producer: its last offset, or its epoch if there are only transaction markers.
    package struct LastBatch: Hashable, Sendable {
        package var offset: Offset?
        package var epoch: Int16

        package init(offset: Offset?, epoch: Int16) {
            self.offset = offset
            self.epoch = epoch
        }
    }

    package var now: Timestamp
    package var deleteRetentionMilliseconds: Int64
    /// The end of the compacted range.
    package var end: Offset
    package var lastBatches: [Int64: LastBatch]

    package init(
        now: Timestamp, deleteRetentionMilliseconds: Int64, end: Offset, lastBatches: [Int64: LastBatch]
    ) {
        self.now = now
        self.deleteRetentionMilliseconds = deleteRetentionMilliseconds
        self.end = end
        self.lastBatches = lastBatches
    }

    /// The delete horizon that this compaction sets.
    package var newHorizon: Timestamp {
        let (sum, overflow) = now.milliseconds.addingReportingOverflow(deleteRetentionMilliseconds)
        return Timestamp(milliseconds: overflow ? .max : sum)
    }

    /// Decides for a batch. `isDiscardable` is the result of `AbortedBatchFilter.discards`.
    package func retention(of batch: BatchHeader, isDiscardable: Bool) -> BatchRetention {
        let keepsHeader = isLastOfProducer(batch) || batch.nextOffset == end
        guard batch.isControl else {
            return isDiscardable
                ? .delete(keepsHeader: keepsHeader) : .filter(keepsHeader: keepsHeader, needsHorizon: false)
        }
        if isDiscardable, hasPassedHorizon(batch) { return .delete(keepsHeader: keepsHeader) }
        return .filter(keepsHeader: keepsHeader, needsHorizon: isDiscardable && !batch.hasDeleteHorizon)
    }

    private func isLastOfProducer(_ batch: BatchHeader) -> Bool {
        guard batch.hasProducerId, let last = lastBatches[batch.producerId] else { return false }
        if let offset = last.offset { return batch.lastOffset == offset }
        return batch.isControl && batch.producerEpoch == last.epoch
    }

    private func hasPassedHorizon(_ batch: BatchHeader) -> Bool {
        batch.hasDeleteHorizon && batch.baseTimestamp <= now
    }

    /// Whether a record of `batch` is kept. `keys` has the keys of all records up to `lastMapped`.
    package func retains(
        offset: Offset, key: ByteSlice?, hasValue: Bool, in batch: BatchHeader, keys: borrowing KeyOffsets,
        lastMapped: Offset
    ) -> Bool {
        if batch.isControl || offset > lastMapped { return true }
        guard let key, offset >= keys.offset(of: key) else { return false }
        return hasValue || !hasPassedHorizon(batch)
    }
}
