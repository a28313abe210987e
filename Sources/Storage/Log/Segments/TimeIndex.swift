// The time index of a segment (KIP-33).
//
//     entry:  timestamp int64 | relative offset int32       12 bytes, timestamps and offsets ascending
//
// An entry holds the maximum timestamp of all records up to base + relative. The batch that ends at that offset
// contains the timestamp.

package import Basics
package import Bytes

/// A sparse map from a segment's running maximum timestamp to offsets.
package typealias TimeIndex = SparseIndex<TimeIndexEntry>

package struct TimeIndexEntry: SparseIndexEntry {
    package static let byteCount = 12

    package var timestamp: Timestamp
    package var relativeOffset: Int32

    package init(timestamp: Timestamp, relativeOffset: Int32) {
        self.timestamp = timestamp
        self.relativeOffset = relativeOffset
    }

    package init(_ bytes: ByteSlice, at position: Int) {
        timestamp = Timestamp(milliseconds: bytes.load(Int64.self, at: position))
        relativeOffset = bytes.load(Int32.self, at: position + 8)
    }

    package init(_ mapping: StorageMapping, at position: Int) throws(StorageError) {
        timestamp = Timestamp(milliseconds: Int64(bitPattern: try mapping.loadUInt64(at: position)))
        relativeOffset = Int32(truncatingIfNeeded: try mapping.loadUInt64(at: position + 4))
    }

    package func write(to writer: inout ByteWriter) {
        writer.writeInteger(timestamp.milliseconds)
        writer.writeInteger(relativeOffset)
    }

    package var isValid: Bool { timestamp.milliseconds >= 0 && relativeOffset >= 0 }
    package var isZero: Bool { timestamp.milliseconds == 0 && relativeOffset == 0 }

    package func follows(_ last: Self) -> Bool { timestamp > last.timestamp && relativeOffset >= last.relativeOffset }
}

extension SparseIndex where IndexEntry == TimeIndexEntry {
    /// Returns the last entry below `timestamp`. Every record up to its offset is older than `timestamp`.
    package func entry(below timestamp: Timestamp, mayWait: Bool) throws(StorageError) -> Entry? {
        var resident = 0..<0
        let below = try count(mayWait, resident: &resident) { $0.timestamp < timestamp }
        return below == 0 ? nil : try entry(at: below - 1, mayWait: mayWait, resident: &resident)
    }
}
