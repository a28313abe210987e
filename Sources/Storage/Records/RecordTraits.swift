// What a record says of itself, by its key and its headers. A header whose value cannot be read counts as missing.
//
//     priority      0 to 31; a greater number counts as 31
//     martlet-ttl   30s, 2h, or a number of milliseconds, from the record's timestamp on

package import Basics
import Bytes

package struct RecordTraits: Hashable, Sendable {
    package static let maxPriority: UInt8 = 31
    package static let defaultPriority: UInt8 = 4
    package static let ttlHeader = "martlet-ttl"
    /// Longer values of these headers are none.
    private static let maxValue = 64

    package var offset: Int64
    /// A digest of the key; 0 for a record without one. Keys may have the same digest.
    package var key: UInt64
    /// `priority <= maxPriority`.
    package var priority: UInt8
    /// From when on it is worth nothing; nil for never.
    package var expiry: Timestamp?

    package init(offset: Int64, key: UInt64 = 0, priority: UInt8 = RecordTraits.defaultPriority) {
        self.offset = offset
        self.key = key
        self.priority = min(priority, RecordTraits.maxPriority)
    }

    package init(_ record: Record) {
        func text(_ name: String) -> String? {
            record.header(name).flatMap { $0.count <= RecordTraits.maxValue ? $0.string : nil }
        }
        let digest = record.key.map {
            UInt64($0.crc32c()) << 32 | UInt64(UInt32(truncatingIfNeeded: $0.count)) | 1 << 31
        }
        let priority = text("priority").flatMap { UInt8($0) }
        self.init(offset: record.offset.rawValue, key: digest ?? 0, priority: priority ?? RecordTraits.defaultPriority)
        expiry = RecordTraits.time(text(RecordTraits.ttlHeader), after: record.timestamp)
    }

    /// Lets the record expire `milliseconds` after `start`, unless it does so earlier.
    package mutating func expire(_ milliseconds: Int64, after start: Timestamp) {
        guard start.milliseconds >= 0 else { return }
        let end = Timestamp(milliseconds: start.milliseconds + min(milliseconds, .max - start.milliseconds))
        expiry = min(expiry ?? end, end)
    }

    private static func time(_ text: String?, after start: Timestamp) -> Timestamp? {
        guard let text, start.milliseconds >= 0,
            let length = Int64(text) ?? TimeExpression.duration(text)?.wholeMilliseconds,
            length >= 0
        else { return nil }
        return Timestamp(milliseconds: start.milliseconds + min(length, .max - start.milliseconds))
    }
}
