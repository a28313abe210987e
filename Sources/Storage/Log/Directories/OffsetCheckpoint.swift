// A checkpoint of one offset per partition, such as `recovery-point-offset-checkpoint`.
//
//     0
//     3
//     orders 0 1234                          topic, partition, offset
//     orders 1 77
//     orders:81GDrX5ARUeXAvIvU88V0Q 0 0      the topic id for which the entries of `orders` were written
//
// A deleted topic can leave entries behind: a write after its deletion may fail, or a crash may come first. By the
// topic id a start tells them from those of a new topic with the same name. Apache Kafka takes the last line for a
// partition that it does not have, since no topic name has a colon. It leaves the line out when it writes the file, and
// then the name alone decides.

package import Basics
package import Environment

package struct OffsetCheckpoint: Hashable, Sendable {
    package private(set) var offsets: [TopicPartition: Offset]
    /// The ids of the topics in `offsets`, as far as they are known.
    package private(set) var topicIds: [String: Uuid]

    /// Ids of topics without an offset are left out.
    package init(_ offsets: [TopicPartition: Offset] = [:], topicIds: [String: Uuid] = [:]) {
        self.offsets = offsets
        let topics = topicIds.isEmpty ? [] : Set(offsets.keys.map(\.topic))
        self.topicIds = topicIds.filter { topics.contains($0.key) }
    }

    /// Whether the entries of `topic` were written for a former topic of that name. `currentId` returns the id of the
    /// topic that has a name now; nil if there is none.
    func isFormer(_ topic: String, currentId: (String) -> Uuid?) -> Bool {
        guard let written = topicIds[topic], let current = currentId(topic) else { return false }
        return written != current
    }

    /// The offsets without those of former topics.
    func offsets(ofCurrent currentId: (String) -> Uuid?) -> [TopicPartition: Offset] {
        let previous = Set(topicIds.keys.filter { isFormer($0, currentId: currentId) })
        return previous.isEmpty ? offsets : offsets.filter { !previous.contains($0.key.topic) }
    }

    // MARK: File

    private static let separator: Unicode.Scalar = ":"

    /// Reads the checkpoint at `path`; nil if there is none. Throws `.malformed` if it cannot be read. With a `topic`
    /// it has only the offsets of that one.
    package init?(reading path: String, of topic: String? = nil, fileSystem: any FileSystem) throws(StorageError) {
        guard let entries = try CheckpointFile.read(path, fieldCount: 3, fileSystem: fileSystem) else { return nil }
        var offsets: [TopicPartition: Offset] = [:]
        var topicIds: [String: Uuid] = [:]
        if topic == nil {
            offsets.reserveCapacity(entries.count / 2)
            topicIds.reserveCapacity(entries.count / 2)
        }
        for entry in entries {
            guard let partition = Int32(entry[1]), let offset = Int64(entry[2]),
                SegmentFiles.bases.contains(Offset(offset))
            else {
                throw .malformed(path: path, reason: "an entry is not a partition and a possible offset")
            }
            if let topic, !entry[0].utf8.elementsEqual(topic.utf8) { continue }
            if let (topic, id) = OffsetCheckpoint.topicId(in: entry[0]) {
                topicIds[topic] = id
            } else {
                offsets[TopicPartition(String(entry[0]), partition)] = Offset(offset)
            }
        }
        self.offsets = offsets
        self.topicIds = topicIds
    }

    /// Splits `orders:81GDrX5ARUeXAvIvU88V0Q`; nil for the name of a topic.
    private static func topicId(in field: Substring) -> (topic: String, id: Uuid)? {
        let bytes = field.utf8
        guard let colon = bytes.lastIndex(of: UInt8(ascii: separator)),
            let id = Uuid(String(Substring(bytes[bytes.index(after: colon)...])))
        else { return nil }
        return (String(Substring(bytes[..<colon])), id)
    }

    /// Replaces the checkpoint `name` in `directory`. The entries are sorted.
    package func write(to name: String, in directory: String, fileSystem: any FileSystem) throws(StorageError) {
        let entries = offsets.sorted { $0.key < $1.key }.map { "\($0.key.topic) \($0.key.partition) \($0.value)" }
        let ids = topicIds.sorted { $0.key < $1.key }.map { "\($0.key)\(OffsetCheckpoint.separator)\($0.value) 0 0" }
        try CheckpointFile.write(entries + ids, to: name, in: directory, fileSystem: fileSystem)
    }
}
