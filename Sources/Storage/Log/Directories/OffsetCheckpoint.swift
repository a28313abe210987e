// A checkpoint file with one offset per partition, such as `recovery-point-offset-checkpoint`.
//
//     0
//     4
//     @crc32c:AAAAAAAAAAAAAAAAHLJFPw 0 0     the checksum of all other lines
//     orders 0 1234                          topic, partition, offset
//     orders 1 77
//     orders:81GDrX5ARUeXAvIvU88V0Q 0 0      the topic id for which the entries of `orders` were written
//
// A deleted topic can leave stale entries if the next checkpoint write fails or the broker crashes first. The topic ID
// lets startup distinguish them from entries of a recreated topic. The ID line is compatible with Apache Kafka: no
// topic name contains a colon, so Kafka treats it as an unknown partition and drops it when rewriting the file. Entries
// are then matched by name alone.
//
// These offsets decide which records are deleted, so a file with a wrong checksum is unreadable. The checksum has the
// form of a topic ID line, which Kafka and earlier releases drop. It comes first, where a truncation cannot remove it.

import Bytes
package import Basics
package import Environment

package struct OffsetCheckpoint: Hashable, Sendable {
    package private(set) var offsets: [TopicPartition: Offset]
    /// The IDs of the topics in `offsets`, where known.
    package private(set) var topicIds: [String: Uuid]

    /// Drops the IDs of topics that have no offset.
    package init(_ offsets: [TopicPartition: Offset] = [:], topicIds: [String: Uuid] = [:]) {
        self.offsets = offsets
        let topics = topicIds.isEmpty ? [] : Set(offsets.keys.map(\.topic))
        self.topicIds = topicIds.filter { topics.contains($0.key) }
    }

    /// Whether the entries for `topic` belong to a deleted topic of the same name. `currentId` maps a topic name to its
    /// current ID, or nil if the topic does not exist.
    func isStale(_ topic: String, currentId: (String) -> Uuid?) -> Bool {
        guard let written = topicIds[topic], let current = currentId(topic) else { return false }
        return written != current
    }

    /// The offsets, excluding stale entries of recreated topics.
    func offsets(ofCurrent currentId: (String) -> Uuid?) -> [TopicPartition: Offset] {
        let previous = Set(topicIds.keys.filter { isStale($0, currentId: currentId) })
        return previous.isEmpty ? offsets : offsets.filter { !previous.contains($0.key.topic) }
    }

    // MARK: File

    private static let separator: Unicode.Scalar = ":"

    /// Reads the checkpoint at `path`, or returns nil if it does not exist. Throws `.malformed` if it cannot be parsed.
    /// If `topic` is given, only that topic's offsets are kept.
    package init?(reading path: String, of topic: String? = nil, fileSystem: any FileSystem) throws(StorageError) {
        // Kafka leaves this file empty until its first compaction.
        if path.hasSuffix(LogDirectory.cleanedOffsets), try fileSystem.storage.attributes(path)?.size == 0 {
            return nil
        }
        guard let content = try CheckpointFile.content(path, fileSystem: fileSystem) else { return nil }
        let entries = try CheckpointFile.entries(of: content, at: path, fieldCount: 3)
        guard !OffsetCheckpoint.hasWrongChecksum(content) else {
            throw .malformed(path: path, reason: "the checksum on line 3 does not match the file")
        }
        var offsets: [TopicPartition: Offset] = [:]
        var topicIds: [String: Uuid] = [:]
        if topic == nil {
            offsets.reserveCapacity(entries.count / 2)
            topicIds.reserveCapacity(entries.count / 2)
        }
        for entry in entries {
            guard let partition = Int32(entry[1]), let offset = Int64(entry[2]),
                SegmentFiles.validBaseOffsets.contains(Offset(offset))
            else {
                throw .malformed(path: path, reason: "an entry has an invalid partition or offset")
            }
            if let topic, !entry[0].utf8.elementsEqual(topic.utf8) { continue }
            if let (topic, id) = OffsetCheckpoint.topicId(in: entry[0]) {
                if topic != OffsetCheckpoint.checksumName { topicIds[topic] = id }
            } else {
                offsets[TopicPartition(String(entry[0]), partition)] = Offset(offset)
            }
        }
        self.offsets = offsets
        self.topicIds = topicIds
    }

    /// Parses `orders:81GDrX5ARUeXAvIvU88V0Q`. Returns nil for a plain topic name.
    private static func topicId(in field: Substring) -> (topic: String, id: Uuid)? {
        let bytes = field.utf8
        guard let colon = bytes.lastIndex(of: UInt8(ascii: separator)),
            let id = Uuid(String(Substring(bytes[bytes.index(after: colon)...])))
        else { return nil }
        return (String(Substring(bytes[..<colon])), id)
    }

    /// The entries, sorted.
    var lines: [String] {
        let entries = offsets.sorted { $0.key < $1.key }.map { "\($0.key.topic) \($0.key.partition) \($0.value)" }
        let ids = topicIds.sorted { $0.key < $1.key }.map { "\($0.key)\(OffsetCheckpoint.separator)\($0.value) 0 0" }
        return entries + ids
    }

    /// Replaces the checkpoint `name` in `directory`.
    package func write(to name: String, in directory: String, fileSystem: any FileSystem) throws(StorageError) {
        var file = CachedCheckpoint(name: name)
        file.update(self)
        try file.write(extra: "", in: directory, fileSystem: fileSystem)
    }

    // MARK: Checksum

    private static let checksumName = "@crc32c"

    /// The line between the first two lines of a file, `head`, and its other entries.
    static func checksumLine(head: ByteSlice, entries: [ByteSlice]) -> String {
        let checksum = entries.reduce(head.crc32c()) { $1.crc32c(continuing: $0) }
        return "\(checksumName)\(separator)\(Uuid(high: 0, low: UInt64(checksum))) 0 0\n"
    }

    private static func hasWrongChecksum(_ content: ByteSlice) -> Bool {
        let lines = content.prefix(80).array.split(separator: UInt8(ascii: "\n"), omittingEmptySubsequences: false)
        guard lines.count > 3, lines[2].starts(with: checksumName.utf8) else { return false }
        let expected = checksumLine(
            head: content.prefix(lines[2].startIndex), entries: [content.dropFirst(lines[3].startIndex)])
        return !lines[2].elementsEqual(expected.utf8.dropLast())
    }
}
