// One log directory (an entry of `log.dirs`): its lock, its identity, its checkpoints, and its partitions.
//
//     .lock                              locked by the process that uses the directory
//     .kafka_cleanshutdown               exists after a clean shutdown; the next start removes it
//     meta.properties                    ids of the cluster, the node and the directory
//     recovery-point-offset-checkpoint   recovery point of each log
//     replication-offset-checkpoint      high watermark of each partition
//     log-start-offset-checkpoint        log start offsets that are not the base offset of the first segment
//     cleaner-offset-checkpoint          offset below which each log was compacted
//     log-inventory                      shape of each log at the clean shutdown (`LogShape`)
//     believed-time                      the time before a jump of the wall clock, until `RetentionClock` accepts the new one
//     <topic>-<partition>/               the partition directories

package import Basics
import Bytes
package import Environment
import Synchronization

/// A log directory in use. Any thread may call.
package final class LogDirectory: Sendable {
    /// From this number of files on, a sync of the whole disk costs less than those of the files.
    package static let minSharedSync = 8
    package static let lockName = ".lock"
    package static let cleanName = ".kafka_cleanshutdown"
    static let trustedTimeName = "believed-time"
    static let recoveryPoints = "recovery-point-offset-checkpoint"
    static let highWatermarks = "replication-offset-checkpoint"
    static let startOffsets = "log-start-offset-checkpoint"
    static let cleanedOffsets = "cleaner-offset-checkpoint"
    /// The names of all checkpoints, in the order of `Checkpoints`.
    static let checkpointNames = [recoveryPoints, highWatermarks, startOffsets, cleanedOffsets]

    package let path: String
    /// The only way to the files of the log directory. It takes the directory offline after a failed sync.
    package let fileSystem: any FileSystem
    package let health: DirectoryHealth
    private let lock: any FileLock
    /// The disk of the log directory; nil if the kernel does not report every failed sync of it.
    package let disk: (any Disk)?
    /// The last run of the node ended with a clean shutdown.
    package let isClean: Bool
    /// The broker epoch of the clean shutdown; nil if there was none, or if it is not known.
    package let previousBrokerEpoch: Int64?
    /// The time of the last checkpoints, by `RetentionClock` if it did not accept the wall clock then; nil if there are
    /// none.
    package let lastAlive: Timestamp?
    /// Whether the directory has the writes that the last run did not sync.
    private let unsynced: UnsyncedWrites
    /// Held while checkpoints are written. The value says whether the file `believed-time` exists.
    private let checkpointLock: Mutex<Bool>

    /// Creates the directory if it does not exist, and takes its lock. Throws `.file` with the kind `.locked` if
    /// another process has it.
    package init(_ path: String, fileSystem: any FileSystem) throws(StorageError) {
        self.path = path
        let health = DirectoryHealth(path)
        let fileSystem = DirectoryFileSystem(fileSystem, health: health)
        self.health = health
        self.fileSystem = fileSystem
        try LogDirectory.create(path, fileSystem: fileSystem)
        lock = try fileSystem.storage.lock(path + "/" + LogDirectory.lockName)
        disk = try fileSystem.storage.disk(path)
        let clean = try CheckpointFile.content(path + "/" + LogDirectory.cleanName, fileSystem: fileSystem)
        isClean = clean != nil
        previousBrokerEpoch = clean.flatMap { LogDirectory.brokerEpoch(in: $0.string) }
        let written = try fileSystem.storage.attributes(path + "/" + LogDirectory.recoveryPoints)
            .map { Timestamp(milliseconds: $0.modified) }
        let trusted = try CheckpointFile.content(path + "/" + LogDirectory.trustedTimeName, fileSystem: fileSystem)
        checkpointLock = Mutex(trusted != nil)
        let time = trusted.flatMap { Int64($0.string) }.map { Timestamp(milliseconds: $0) }
        lastAlive = written.map { min($0, time ?? $0) }
        let noted = try CheckpointFile.content(path + "/" + LogDirectory.lockName, fileSystem: fileSystem) ?? .empty
        let uptime = fileSystem.uptimeId.map { ByteSlice(Array($0.utf8)) }
        unsynced = noted.isEmpty || lastAlive == nil ? .unknown : noted == uptime ? .present : .uncertain
    }

    /// Creates a directory and the missing ones above it, and syncs their names.
    private static func create(_ path: String, fileSystem: any FileSystem) throws(StorageError) {
        let above = LogDirectory.above(path)
        guard above != path, try fileSystem.storage.attributes(path) == nil else {
            return try fileSystem.storage.createDirectory(path)
        }
        try create(above, fileSystem: fileSystem)
        try fileSystem.storage.createDirectory(path)
        try fileSystem.storage.syncDirectory(above)
    }

    /// The parent directory of a path.
    private static func above(_ path: String) -> String {
        guard let slash = path.lastIndex(of: "/") else { return "." }
        return slash == path.startIndex ? "/" : String(path[..<slash])
    }

    /// Syncs the parent directory, so that the log directory exists after a power failure. The process that created it
    /// may have been killed before it did so.
    package func syncName() throws(StorageError) {
        try fileSystem.storage.syncDirectory(LogDirectory.above(path))
    }

    /// Reads `{"version":0,"brokerEpoch":385}`.
    static func brokerEpoch(in text: String) -> Int64? {
        guard let key = text.split(separator: "\"brokerEpoch\":", maxSplits: 1).last, key.count < text.count else {
            return nil
        }
        return Int64(key.prefix { $0.isNumber || $0 == "-" })
    }

    /// Whether the directory has only the lock file, the given files and directories, and temporary files of these.
    package func holdsOnly(_ files: [String], directories: [String]) throws(StorageError) -> Bool {
        let known =
            [LogDirectory.lockName, "lost+found"] + directories + files
            + files.map { $0 + CheckpointFile.temporarySuffix }
        return try fileSystem.storage.entries(path).allSatisfy { known.contains($0.name) }
    }

    /// Removes the marker of the clean shutdown, since a crash is possible from now on. All logs must be open, and the
    /// checkpoints written. `isMended` says that all logs have recovered from a power failure.
    package func clearCleanShutdownMarker(isMended: Bool = true) throws(StorageError) {
        if isMended { try recordUptime() }
        guard isClean else { return try removeUnfinished() }
        try fileSystem.storage.remove(path + "/" + LogDirectory.cleanName)
        try fileSystem.storage.syncDirectory(path)
    }

    /// Removes the temporary files of checkpoints that a crash left.
    private func removeUnfinished() throws(StorageError) {
        try checkpointLock.withLock { _ throws(StorageError) in
            for name in LogDirectory.checkpointNames.map({ path + "/" + $0 + CheckpointFile.temporarySuffix })
            where try fileSystem.storage.attributes(name) != nil {
                try fileSystem.storage.remove(name)
            }
        }
    }

    /// Writes the id of the machine's uptime to the lock file. By it the next start distinguishes a power failure from
    /// damage.
    private func recordUptime() throws(StorageError) {
        guard unsynced != .present, let id = fileSystem.uptimeId.map({ ByteSlice(Array($0.utf8)) }) else { return }
        do throws(FileError) {
            let file = try fileSystem.open(path + "/" + LogDirectory.lockName, mode: .update)
            try file.write([id], at: 0)
            try file.truncate(to: id.count)
            try file.sync()
        } catch {
            // The broker starts on a full disk, too.
            if error.kind != .noSpace { throw .file(error) }
        }
    }

    /// Writes the marker of a clean shutdown. All logs must be closed, with these `shapes`, and the checkpoints
    /// written.
    package func writeCleanShutdownMarker(brokerEpoch: Int64, shapes: [TopicPartition: LogShape]) throws(StorageError) {
        try writeInventory(shapes, brokerEpoch: brokerEpoch)
        let text = "{\"version\":0,\"brokerEpoch\":\(brokerEpoch)}"
        try CheckpointFile.replace(
            LogDirectory.cleanName, in: path, with: ByteSlice(Array(text.utf8)), fileSystem: fileSystem)
    }

    /// The broker epoch of the last clean shutdown, if all log directories of the node have it; otherwise nil, since
    /// one of them may lack records.
    package static func cleanShutdownEpoch(of directories: [LogDirectory]) -> Int64? {
        let noted = Set(directories.map(\.previousBrokerEpoch))
        return noted.count == 1 ? noted.first ?? nil : nil
    }

    // MARK: Partitions

    /// The partitions of this log directory, sorted. Deleted, stray and future ones are left out.
    package func partitions() throws(StorageError) -> [TopicPartition] {
        try LogDirectory.partitions(in: path, fileSystem: fileSystem)
    }

    static func partitions(in path: String, fileSystem: any FileSystem) throws(StorageError) -> [TopicPartition] {
        let entries = try fileSystem.storage.entries(path)
        return entries.filter(\.isDirectory).compactMap { LogDirectory.partition(named: $0.name) }.sorted()
    }

    /// Splits `topic-partition`; nil for other names.
    package static func partition(named name: String) -> TopicPartition? {
        guard let dash = name.lastIndex(of: "-"), !name.hasSuffix("-delete"), !name.hasSuffix("-future"),
            !name.hasSuffix("-stray"), let number = Int32(name[name.index(after: dash)...]), number >= 0,
            dash > name.startIndex
        else { return nil }
        return TopicPartition(String(name[..<dash]), number)
    }

    package func directory(of partition: TopicPartition) -> String { path + "/" + partition.description }

    /// Creates the directories of new partitions, and syncs them.
    package func createPartitions(_ partitions: [TopicPartition], topicId: Uuid) throws(StorageError) {
        guard partitions.count >= LogDirectory.minSharedSync, let disk else {
            for partition in partitions {
                try create(directory(of: partition), topicId: topicId, fileSystem: fileSystem)
            }
            return
        }
        let batch = SyncBatch(fileSystem, disk: disk)
        for partition in partitions { try create(directory(of: partition), topicId: topicId, fileSystem: batch) }
        try batch.commit()
    }

    // MARK: Checkpoints

    /// The content of the checkpoints.
    package struct Checkpoints: Sendable {
        package var recoveryPoints: [TopicPartition: Offset] = [:]
        package var highWatermarks: [TopicPartition: Offset] = [:]
        package var startOffsets: [TopicPartition: Offset] = [:]
        package var cleanedOffsets: [TopicPartition: Offset] = [:]
        /// The ids of the topics that have these logs, for `write`.
        package var topicIds: [String: Uuid] = [:]
        /// Checkpoints that cannot be read. Their part of the content is empty.
        package var unreadable: [UnreadableCheckpoint] = []
        package var unsynced = UnsyncedWrites.unknown
        /// The shapes of the logs at the clean shutdown; nil if they are not known.
        package var shapes: [TopicPartition: LogShape]?

        package init() {}

        /// Whether the checkpoint of the recovery points cannot be read.
        package var lacksRecoveryPoints: Bool { unreadable.contains { $0.name == LogDirectory.recoveryPoints } }

        /// An offset that the log of `partition` has reached before: its recovery point, or its high watermark if the
        /// recovery points are lost. After a power failure the high watermark may be above the end of the synced
        /// records.
        package func formerEnd(of partition: TopicPartition) -> Offset {
            (lacksRecoveryPoints ? highWatermarks : recoveryPoints)[partition] ?? .zero
        }

        /// `formerEnd` of all logs.
        package var formerEnds: [TopicPartition: Offset] { lacksRecoveryPoints ? highWatermarks : recoveryPoints }
    }

    /// Reads the checkpoints. A missing file counts as empty, and so does one that cannot be read: `keep` copies it
    /// before it is replaced. `currentId` returns the id of the topic that has a name now: entries of a former topic
    /// are left out.
    package func readCheckpoints(ofCurrent currentId: (String) -> Uuid? = { _ in nil }) throws(StorageError)
        -> Checkpoints
    {
        try readCheckpointFiles().checkpoints(ofCurrent: currentId)
    }

    /// The checkpoints as they are written, which can be read before the metadata are known.
    package struct CheckpointFiles: Sendable {
        /// Recovery points, high watermarks, log start offsets and cleaned offsets.
        fileprivate var offsets: [OffsetCheckpoint] = []
        fileprivate var rest = Checkpoints()

        package func checkpoints(ofCurrent currentId: (String) -> Uuid?) -> Checkpoints {
            let current = offsets.map { $0.offsets(ofCurrent: currentId) }
            var found = rest
            found.recoveryPoints = current[0]
            found.highWatermarks = current[1]
            found.startOffsets = current[2]
            found.cleanedOffsets = current[3]
            // A clean shutdown writes the inventory for the same topics as the recovery points.
            if current[0].count < offsets[0].offsets.count {
                found.shapes = found.shapes?.filter { !offsets[0].isFormer($0.key.topic, currentId: currentId) }
            }
            return found
        }
    }

    package func readCheckpointFiles() throws(StorageError) -> CheckpointFiles {
        var files = CheckpointFiles()
        for name in [
            LogDirectory.recoveryPoints, LogDirectory.highWatermarks, LogDirectory.startOffsets,
            LogDirectory.cleanedOffsets,
        ] {
            let checkpoint = try read(name, unreadable: &files.rest.unreadable)
            files.offsets.append(checkpoint)
        }
        files.rest.unsynced = files.rest.lacksRecoveryPoints && unsynced == .uncertain ? .unknown : unsynced
        guard isClean, let epoch = previousBrokerEpoch else { return files }
        do throws(StorageError) {
            files.rest.shapes = try LogDirectory.readInventory(path, brokerEpoch: epoch, fileSystem: fileSystem)
        } catch {
            try LogDirectory.note(error, name: LogDirectory.inventoryName, unreadable: &files.rest.unreadable)
        }
        return files
    }

    /// The offset below which one log was durable, without a read of the other checkpoints.
    package func readRecoveryPoint(of partition: TopicPartition) throws(StorageError) -> Offset? {
        var unreadable: [UnreadableCheckpoint] = []
        return try read(LogDirectory.recoveryPoints, of: partition.topic, unreadable: &unreadable).offsets[partition]
    }

    private func read(_ name: String, of topic: String? = nil, unreadable: inout [UnreadableCheckpoint])
        throws(StorageError)
        -> OffsetCheckpoint
    {
        do throws(StorageError) {
            return try OffsetCheckpoint(reading: path + "/" + name, of: topic, fileSystem: fileSystem)
                ?? OffsetCheckpoint()
        } catch {
            try LogDirectory.note(error, name: name, unreadable: &unreadable)
            return OffsetCheckpoint()
        }
    }

    private static func note(
        _ error: StorageError, name: String, unreadable: inout [UnreadableCheckpoint]
    ) throws(StorageError) {
        guard case .malformed(_, let reason) = error else { throw error }
        unreadable.append(UnreadableCheckpoint(name: name, reason: reason))
    }

    /// Writes the checkpoints that `collect` returns. `collect` runs with the lock held, so that no older state
    /// replaces a newer one. `trusted` is the time of `RetentionClock` while that does not accept the wall clock. It is
    /// written to a file, since the next start takes the modification time of the checkpoints for the time when the
    /// node last ran.
    package func write(believing trusted: Timestamp? = nil, collect: () -> Checkpoints) throws(StorageError) {
        try checkpointLock.withLock { hasBelievedTime throws(StorageError) in
            if let trusted, !hasBelievedTime {
                let text = ByteSlice(Array("\(trusted.milliseconds)".utf8))
                try CheckpointFile.replace(LogDirectory.trustedTimeName, in: path, with: text, fileSystem: fileSystem)
                hasBelievedTime = true
            }
            let checkpoints = collect()
            for (name, offsets) in [
                (LogDirectory.recoveryPoints, checkpoints.recoveryPoints),
                (LogDirectory.highWatermarks, checkpoints.highWatermarks),
                (LogDirectory.startOffsets, checkpoints.startOffsets),
            ] {
                try OffsetCheckpoint(offsets, topicIds: checkpoints.topicIds).write(
                    to: name, in: path, fileSystem: fileSystem)
            }
            if trusted == nil, hasBelievedTime {
                try fileSystem.storage.remove(path + "/" + LogDirectory.trustedTimeName)
                hasBelievedTime = false
            }
        }
    }

    /// Writes the checkpoint of compaction, which changes only after a compaction.
    package func writeCleaned(_ collect: () -> OffsetCheckpoint) throws(StorageError) {
        try checkpointLock.withLock { _ throws(StorageError) in
            try collect().write(to: LogDirectory.cleanedOffsets, in: path, fileSystem: fileSystem)
        }
    }
}
