// Batches of small records without headers, as in the metadata log and the logs of coordinators.

package import Basics
import Bytes

/// A key and a value; null is nil.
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
    /// Encodes `records`, of which there is at least one, as an uncompressed batch that begins at `baseOffset`.
    /// `transaction` has the producer whose transaction they belong to.
    package init(
        plain records: [PlainRecord], at baseOffset: Offset, epoch: LeaderEpoch, timestamp: Timestamp, isControl: Bool,
        transaction: (producerId: Int64, epoch: Int16)? = nil
    ) {
        precondition(!records.isEmpty, "a batch has at least one record")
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
        self = builder.finishPlain()
    }

    /// Decodes all records with their offsets, without headers. Only for batches that the broker has written, which are
    /// small. `expansionLimit` is the greatest decompressed size.
    package func plainRecords(
        expansionLimit: Int = 1 << 26
    ) throws(RecordError) -> [(offset: Offset, record: PlainRecord)] {
        var reader = try RecordReader(self, expansionLimit: expansionLimit)
        var records: [(offset: Offset, record: PlainRecord)] = []
        while let record = try reader.next() {
            records.append((record.offset, PlainRecord(key: record.key?.array, value: record.value?.array)))
        }
        return records
    }
}
