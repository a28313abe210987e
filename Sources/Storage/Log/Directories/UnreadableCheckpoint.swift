// Describes and backs up a checkpoint file that cannot be parsed.
//
// The node starts as if the file were missing, relying on each log's own files and the other checkpoints.

import Bytes
import Environment

package struct UnreadableCheckpoint: Hashable, Sendable {
    package var name: String
    package var reason: String

    /// The consequence of losing this checkpoint, for the log message.
    package var effect: String {
        switch name {
        case LogDirectory.recoveryPoints:
            "after a crash all segments are scanned, and logs that end before their high watermark lack records"
        case LogDirectory.highWatermarks:
            "partitions serve records again as soon as their in-sync replicas have confirmed them"
        case LogDirectory.startOffsets: "deleted records can be read again where their segment is still there"
        case LogDirectory.cleanedOffsets: "compaction begins at the start of each log"
        default: "lost records are found by the recovery points only"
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
