// Creation and renaming of partition directories in a log directory:
//
//     <topic>-<partition>                          a partition
//     <topic>-<partition>.<32 digits>-future       a future replica: the growing copy of a folder move (KIP-113)
//     <topic>-<partition>.<32 digits>-delete       a deleted partition, removed after `file.delete.delay.ms`
//     <topic>-<partition>.<32 digits>-stray        a stray: the cluster has no such partition; an operator may delete it
//
// Each function syncs the log directory before it returns.

package import Basics
import Bytes
import Environment

extension LogDirectory {
    private static let deletedSuffix = "-delete"
    private static let straySuffix = "-stray"
    private static let futureSuffix = "-future"
    private static let completeName = "copy-complete"
    /// The longest file name on Linux, in bytes.
    private static let maxName = 255
    /// The longest name of a topic.
    private static let maxTopic = 249

    /// Creates a partition directory with `partition.metadata`, and syncs both.
    func create(_ directory: String, topicId: Uuid, fileSystem: any FileSystem) throws(StorageError) {
        try fileSystem.storage.createDirectory(directory)
        try fileSystem.storage.syncDirectory(path)
        try write(topicId, to: directory, fileSystem: fileSystem)
    }

    /// Gives a directory without `partition.metadata` that file: its creation has failed, or an old Kafka has made it.
    package func adopt(_ partition: TopicPartition, topicId: Uuid) throws(StorageError) {
        try write(topicId, to: directory(of: partition), fileSystem: fileSystem)
    }

    private func write(_ topicId: Uuid, to directory: String, fileSystem: any FileSystem) throws(StorageError) {
        let text = "version: 0\ntopic_id: \(topicId)"
        try CheckpointFile.replace(
            LogDirectory.metadataName, in: directory, with: ByteSlice(Array(text.utf8)), fileSystem: fileSystem)
    }

    private static let metadataName = "partition.metadata"

    /// Returns the topic id in `partition.metadata` of a partition; nil if there is no such file.
    package func topicId(of partition: TopicPartition) throws(StorageError) -> Uuid? {
        try topicId(in: directory(of: partition))
    }

    /// Returns the topic id in `partition.metadata` in `directory`; nil if there is no such file.
    package func topicId(in directory: String) throws(StorageError) -> Uuid? {
        try LogDirectory.topicId(in: directory, fileSystem: fileSystem)
    }

    static func topicId(in directory: String, fileSystem: any FileSystem) throws(StorageError) -> Uuid? {
        let path = directory + "/" + LogDirectory.metadataName
        guard let text = try CheckpointFile.content(path, fileSystem: fileSystem)?.string else { return nil }
        let key = "topic_id: ".utf8
        for line in text.utf8.split(separator: UInt8(ascii: "\n")) where line.starts(with: key) {
            return Uuid(String(Substring(line.dropFirst(key.count))))
        }
        throw .malformed(path: path, reason: "the line topic_id is missing")
    }

    // MARK: Removal

    /// Gives the directory of a deleted partition the suffix `-delete`. Returns its new path.
    package func retire(_ partition: TopicPartition, id: Uuid) throws(StorageError) -> String {
        try retire(directory(of: partition), of: partition, id: id)
    }

    /// Gives `directory`, which may be that of a future replica, the suffix `-delete`. Returns its new path.
    package func retire(_ directory: String, of partition: TopicPartition, id: Uuid) throws(StorageError) -> String {
        try rename(directory, of: partition, id: id, suffix: LogDirectory.deletedSuffix)
    }

    /// Gives the directory of a partition that the cluster does not have the suffix `-stray`. Returns its new path.
    package func renameStray(_ directory: String, of partition: TopicPartition, id: Uuid) throws(StorageError) -> String
    {
        try rename(directory, of: partition, id: id, suffix: LogDirectory.straySuffix)
    }

    private func rename(
        _ directory: String, of partition: TopicPartition, id: Uuid, suffix: String
    ) throws(StorageError) -> String {
        let tail = "-\(partition.partition).\(LogDirectory.hexadecimal(id))\(suffix)"
        let target = path + "/" + partition.topic.prefix(LogDirectory.maxTopic - tail.utf8.count) + tail
        try rename(directory, to: target)
        return target
    }

    /// Renames a partition directory, and syncs the log directory.
    package func rename(_ source: String, to target: String) throws(StorageError) {
        try fileSystem.storage.rename(source, to: target)
        try fileSystem.storage.syncDirectory(path)
    }

    private static func hexadecimal(_ id: Uuid) -> String {
        [id.high, id.low].map { word in
            let digits = String(word, radix: 16)
            return String(repeating: "0", count: 16 - digits.count) + digits
        }.joined()
    }

    // MARK: Future replicas

    /// Returns a directory name for a future replica of `partition`; nil if it would be too long.
    package static func futureName(of partition: TopicPartition, id: Uuid) -> String? {
        let name = "\(partition).\(hexadecimal(id))\(futureSuffix)"
        return name.utf8.count <= maxName ? name : nil
    }

    /// Creates the directory of a future replica, and syncs it.
    package func createFuture(_ directory: String, topicId: Uuid) throws(StorageError) {
        try create(directory, topicId: topicId, fileSystem: fileSystem)
    }

    /// Marks a copy as complete: if a start finds no log of the partition, the copy becomes it.
    package func markComplete(_ copy: String) throws(StorageError) {
        try CheckpointFile.replace(LogDirectory.completeName, in: copy, with: .empty, fileSystem: fileSystem)
    }

    package func isComplete(_ copy: String) throws(StorageError) -> Bool {
        try fileSystem.storage.attributes(copy + "/" + LogDirectory.completeName) != nil
    }

    /// Removes the mark of `markComplete`, if there is one.
    package func unmark(_ copy: String) throws(StorageError) {
        guard try isComplete(copy) else { return }
        try fileSystem.storage.remove(copy + "/" + LogDirectory.completeName)
    }

    // MARK: Listing

    /// The directories in a log directory, by their kind.
    package struct Listing: Sendable {
        /// Sorted.
        package var partitions: [TopicPartition] = []
        /// The paths of deleted partitions that are not removed yet.
        package var retired: [String] = []
        package var futures: [(partition: TopicPartition, path: String)] = []
    }

    /// Reads the log directory once for all kinds.
    package func listing() throws(StorageError) -> Listing {
        var found = Listing()
        for entry in try fileSystem.storage.entries(path) where entry.isDirectory {
            let name = entry.name
            if let partition = LogDirectory.partition(named: name) {
                found.partitions.append(partition)
            } else if name.hasSuffix(LogDirectory.deletedSuffix) {
                found.retired.append(path + "/" + name)
            } else if name.hasSuffix(LogDirectory.futureSuffix), let dot = name.lastIndex(of: "."),
                let partition = LogDirectory.partition(named: String(name[..<dot]))
            {
                found.futures.append((partition, path + "/" + name))
            }
        }
        found.partitions.sort()
        return found
    }
}
