// The object key layout of tiered storage. Every key is prefixed with the cluster ID:
//
//     log/<id>/<partition>/<base>-<end>-<epoch>-<time>-<random>.log    whole batches, as in a .log file
//     log/<id>/<partition>/start-<epoch>-<offset>-<writer>             empty: the log start offset
//     facts/<id>/<partition>/<base>-<end>-<epoch>-<time>-<random>      `RemoteSegmentMetadata`
//     topics/<id>, cluster/<time>, offsets/<kind>-<number>             JSON, for restores
//     writers/<count>-<writer>                                         comma-separated writer IDs of a history
//     owner                                                            a token known only to this cluster
//
// Numbers are zero-padded, so a listing is sorted by offset. The keys alone give retention and reads enough information
// to find an object.
//
// `<id>` is the topic's remote ID, normally its topic ID. A history is one lineage of the cluster's data; a cluster
// started from a copy of the disks begins a different one.

package import Basics
import Bytes

/// The name of a log data object. A name always refers to the same batches.
package struct ObjectName: Hashable, Sendable, CustomStringConvertible {
    package var base: Offset
    /// The exclusive end offset; `base < end`.
    package var end: Offset
    /// The timestamp used for retention.
    package var time: Timestamp
    /// Distinguishes uploads of the same offsets. Random until `sign` replaces it with the writer ID and a checksum.
    package var random: UInt64
    /// The leader epoch of the last batch.
    package var epoch: LeaderEpoch

    package init(base: Offset, end: Offset, epoch: LeaderEpoch, time: Timestamp, random: UInt64) {
        self.base = base
        self.end = end
        self.epoch = epoch
        self.time = time
        self.random = random
    }

    /// Parses the last component of an object key, with or without `.log`.
    package init?(_ text: some StringProtocol) {
        let parts = text.utf8.dropLast(text.hasSuffix(".log") ? 4 : 0).split(separator: UInt8(ascii: "-"))
            .map { String(decoding: $0, as: UTF8.self) }
        guard parts.map(\.utf8.count) == [20, 20, 10, 19, 16], let base = Int64(parts[0]), let end = Int64(parts[1]),
            let epoch = Int32(parts[2]), let time = Int64(parts[3]), let random = UInt64(parts[4], radix: 16),
            base < end, SegmentFiles.validBaseOffsets.contains(Offset(end))
        else { return nil }
        self.init(
            base: Offset(base), end: Offset(end), epoch: LeaderEpoch(epoch), time: Timestamp(milliseconds: time),
            random: random)
        guard text.hasPrefix(description) else { return nil }
    }

    package var description: String {
        [
            padded(base.rawValue, width: 20), padded(end.rawValue, width: 20), padded(epoch.rawValue, width: 10),
            padded(time.milliseconds, width: 19),
            padded(random, width: 16, radix: 16),
        ].joined(separator: "-")
    }
}

/// Identifies the broker process that has uploaded an object. A leader epoch does not identify a history, because a
/// cluster that starts from a copy of its disks reuses the epochs of the original.
package struct WriterId: Hashable, Sendable, CustomStringConvertible {
    fileprivate let rawValue: UInt32

    package init(random: UInt64) { rawValue = UInt32(truncatingIfNeeded: random) }

    package init?(_ text: some StringProtocol) {
        guard text.utf8.count == 8, let value = UInt32(text, radix: 16) else { return nil }
        rawValue = value
    }

    package var description: String { padded(rawValue, width: 8, radix: 16) }
}

extension ObjectName {
    /// The upper half of `random` is the writer ID, and the lower half a checksum. Nil for an object of an older
    /// release, which has 64 random bits there.
    package var writer: WriterId? {
        let candidate = WriterId(random: random >> 32)
        return random == signature(of: candidate) ? candidate : nil
    }

    /// Embeds `writer` in the name. This is a checksum, not a cryptographic signature.
    package mutating func sign(as writer: WriterId) { random = signature(of: writer) }

    private func signature(of writer: WriterId) -> UInt64 {
        let id = UInt64(writer.rawValue)
        return id << 32 | UInt64(ByteSlice(Array("\(writer)-\(base.rawValue)-\(end.rawValue)".utf8)).crc32c())
    }

    /// Sorts directly before the names of all objects that begin at `base` or later.
    package static func listPosition(_ base: Offset) -> String { padded(base.rawValue, width: 20) }
}

/// A log start offset recorded in the bucket by the leader of `epoch`. The last marker in a listing takes precedence.
package struct StartOffsetMarker: Hashable, Sendable, CustomStringConvertible {
    package var epoch: LeaderEpoch
    package var offset: Offset
    /// Nil in markers written by older releases.
    package var writer: WriterId?

    package init(_ offset: Offset, epoch: LeaderEpoch) {
        self.epoch = epoch
        self.offset = offset
    }

    /// Parses the last component of an object key.
    package init?(_ text: some StringProtocol) {
        let parts = text.split(separator: "-")
        guard (3...4).contains(parts.count), let epoch = Int32(parts[1]), let offset = Int64(parts[2]),
            SegmentFiles.validBaseOffsets.contains(Offset(offset))
        else { return nil }
        self.init(Offset(offset), epoch: LeaderEpoch(epoch))
        writer = parts.count == 4 ? WriterId(parts[3]) : nil
        guard text == description else { return nil }
    }

    package var description: String {
        "start-\(padded(epoch.rawValue, width: 10))-\(padded(offset.rawValue, width: 20))"
            + (writer.map { "-\($0)" } ?? "")
    }

    /// The effective start offset for a log with `epochs`. Records from later leaders are retained, because after an
    /// unclean election they can have lower offsets.
    package func offset(in epochs: LeaderEpochs) -> Offset {
        min(offset, epochs.entries.first { $0.epoch > epoch }?.start ?? offset)
    }
}

private func padded(_ number: some BinaryInteger, width: Int, radix: Int = 10) -> String {
    let digits = String(max(0, number), radix: radix)
    return String(repeating: "0", count: max(0, width - digits.utf8.count)) + digits
}

/// Builds a partition's object keys, relative to the cluster ID prefix.
package struct ObjectPrefix: Hashable, Sendable {
    private let path: String

    package init(_ id: Uuid, partition: Int32) { path = "\(id)/\(partition)/" }

    package var logs: String { "log/" + path }
    package var metadata: String { "facts/" + path }

    package func log(_ name: ObjectName) -> String { logs + "\(name).log" }
    package func metadata(_ name: ObjectName) -> String { metadata + "\(name)" }
    package func start(_ mark: StartOffsetMarker) -> String { logs + "\(mark)" }

    /// The key of the cluster description saved at `time`.
    package static func cluster(at time: Timestamp) -> String { "cluster/" + padded(time.milliseconds, width: 19) }
}
