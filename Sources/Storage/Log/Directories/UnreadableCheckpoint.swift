// Describes and backs up a checkpoint file that cannot be parsed.
//
// The node starts as if the file were missing, relying on each log's own files and the other checkpoints.

import Bytes
import Environment

package struct UnreadableCheckpoint: Hashable, Sendable {
    package var name: String
    package var reason: String

    /// The consequence of losing this checkpoint, for the log message. The default case is `log-inventory`, which holds
    /// the log fingerprints from the last clean shutdown.
    package var effect: String {
        switch name {
        case LogDirectory.recoveryPoints:
            """
            crash recovery scans all segments, and logs that end below their high watermark are treated as \
            missing records
            """
        case LogDirectory.highWatermarks:
            "partitions serve records again as soon as their in-sync replicas have confirmed them"
        case LogDirectory.startOffsets: "deleted records become readable again if their segment still exists"
        case LogDirectory.cleanedOffsets: "compaction restarts from the beginning of each log"
        default: "lost records can be detected only from the recovery points"
        }
    }
}

extension LogDirectory {
    /// Backs up `file` in the same directory, unless an identical backup exists. Returns the backup's path.
    package func backUp(_ file: UnreadableCheckpoint) throws(StorageError) -> String {
        let content = try CheckpointFile.content(path + "/" + file.name, fileSystem: fileSystem) ?? .empty
        var name = file.name + DamageBackups.suffix
        var number = 2
        while let existing = try CheckpointFile.content(path + "/" + name, fileSystem: fileSystem) {
            if existing == content { return path + "/" + name }
            name = "\(file.name)-\(number)\(DamageBackups.suffix)"
            number += 1
        }
        try CheckpointFile.replace(name, in: path, with: content, fileSystem: fileSystem)
        return path + "/" + name
    }
}
