// A checkpoint of a log directory that cannot be read: the consequences, and the copy that is kept.
//
// The node starts as if the file was missing: each log depends on its own files and on the other checkpoints.

import Bytes
import Environment

package struct UnreadableCheckpoint: Hashable, Sendable {
    package var name: String
    package var reason: String

    /// The consequence, for the log line.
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
    /// Copies `file` to a new file beside it, unless an earlier start has done so. Returns the path of the copy.
    package func keep(_ file: UnreadableCheckpoint) throws(StorageError) -> String {
        let content = try CheckpointFile.content(path + "/" + file.name, fileSystem: fileSystem) ?? .empty
        var name = file.name + KeptFiles.suffix
        var number = 2
        while let known = try CheckpointFile.content(path + "/" + name, fileSystem: fileSystem) {
            if known == content { return path + "/" + name }
            name = "\(file.name)-\(number)\(KeptFiles.suffix)"
            number += 1
        }
        try CheckpointFile.replace(name, in: path, with: content, fileSystem: fileSystem)
        return path + "/" + name
    }
}
