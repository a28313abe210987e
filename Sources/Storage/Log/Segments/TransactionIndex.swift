// The .txnindex file of a segment: the transactions whose abort marker is in the segment (KIP-98). A `read_committed`
// fetch response lists those that overlap its records, and the client drops them.
//
//     entry:  version int16 (0) | producer id int64 | first offset int64 | last offset int64
//             | last stable offset int64                                     34 bytes, big-endian
//
// The entries have the order of the markers. A segment without an aborted transaction has no such file.

package import Basics
package import Bytes

/// An aborted transaction.
package struct AbortedTransaction: Hashable, Sendable {
    package var producerId: Int64
    /// The offset of its first record.
    package var firstOffset: Offset
    /// The offset of its abort marker.
    package var lastOffset: Offset
    /// The last stable offset after the marker: the first offset of the first open transaction, or the offset after the
    /// marker. The markers of all transactions that began below it are in this segment or an earlier one.
    package var lastStableOffset: Offset

    package init(producerId: Int64, firstOffset: Offset, lastOffset: Offset, lastStableOffset: Offset) {
        self.producerId = producerId
        self.firstOffset = firstOffset
        self.lastOffset = lastOffset
        self.lastStableOffset = lastStableOffset
    }
}

package enum TransactionIndex {
    package static let entrySize = 34
    static let version: Int16 = 0

    package static func encode(_ entries: [AbortedTransaction]) -> ByteSlice {
        var writer = ByteWriter(capacity: entries.count * entrySize)
        for entry in entries {
            writer.writeInteger(version)
            writer.writeInteger(entry.producerId)
            writer.writeInteger(entry.firstOffset.rawValue)
            writer.writeInteger(entry.lastOffset.rawValue)
            writer.writeInteger(entry.lastStableOffset.rawValue)
        }
        return writer.finishSlice()
    }

    /// Decodes the entries of a file. Throws if an entry is incomplete, unordered or of another version.
    package static func decode(_ bytes: ByteSlice) throws(DecodeError) -> [AbortedTransaction] {
        var reader = ByteReader(bytes)
        var entries: [AbortedTransaction] = []
        entries.reserveCapacity(bytes.count / entrySize)
        while reader.remaining > 0 {
            let version = try reader.readInteger(Int16.self, "version")
            guard version == TransactionIndex.version else {
                throw reader.failure(.unsupportedVersion(version), "version")
            }
            let entry = AbortedTransaction(
                producerId: try reader.readInteger(Int64.self, "producerId"),
                firstOffset: Offset(try reader.readInteger(Int64.self, "firstOffset")),
                lastOffset: Offset(try reader.readInteger(Int64.self, "lastOffset")),
                lastStableOffset: Offset(try reader.readInteger(Int64.self, "lastStableOffset")))
            guard entry.firstOffset >= .zero, entry.lastOffset >= entry.firstOffset,
                entry.lastOffset > entries.last?.lastOffset ?? .none
            else { throw reader.failure(.invalidValue("offsets"), "lastOffset") }
            entries.append(entry)
        }
        return entries
    }
}
