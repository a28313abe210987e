// Encodes and decodes batches of small key-value records without headers, as used by the metadata log and coordinator
// logs.

package import Basics
import Bytes

/// A record's key and value. Either may be null.
@usableFromInline
package struct PlainRecord: Hashable, Sendable {
    @usableFromInline package var key: [UInt8]?
    @usableFromInline package var value: [UInt8]?

    package init(key: [UInt8]?, value: [UInt8]?) {
        self.key = key
        self.value = value
    }
}

extension RecordBatch {
    /// Encodes `records`, which must not be empty, as an uncompressed batch starting at `baseOffset`. If `transaction`
    /// is given, the batch is part of that producer's transaction.
    package init(
        plain records: [PlainRecord], at baseOffset: Offset, epoch: LeaderEpoch, timestamp: Timestamp, isControl: Bool,
        transaction: (producerId: Int64, epoch: Int16)? = nil
    ) {
        precondition(!records.isEmpty, "a batch must have at least one record")
        let capacity = records.reduce(0) { $0 + 32 + ($1.key?.count ?? 0) + ($1.value?.count ?? 0) }
        var builder = RecordBatchBuilder(baseOffset: baseOffset, capacity: capacity)
        builder.leaderEpoch = epoch
        builder.isControl = isControl
        if let transaction {
            (builder.producerId, builder.producerEpoch) = transaction
            builder.isTransactional = true
            if !isControl { builder.baseSequence = 0 }
        }
        for record in records {
            builder.append(
                timestamp: timestamp, key: record.key.map { ByteSlice($0) }, value: record.value.map { ByteSlice($0) })
        }
        self = builder.finishUncompressed()
    }

    /// Decodes all records with their offsets, ignoring headers. This copies every record, so use it only for the small
    /// batches that the broker itself writes.
    package func plainRecords(
        maxDecompressedBytes: Int = 1 << 26
    ) throws(RecordError) -> [(offset: Offset, record: PlainRecord)] {
        var reader = try RecordReader(self, maxDecompressedBytes: maxDecompressedBytes)
        var records: [(offset: Offset, record: PlainRecord)] = []
        while let record = try reader.next() {
            records.append((record.offset, PlainRecord(key: record.key?.array, value: record.value?.array)))
        }
        return records
    }
}
