// Backs up the damaged bytes and segments that recovery or repair removes from a log. If the disk is full, recovery
// truncates a torn write without a complete backup.
//
// A backup is named `<segment>.log.<position>.damaged`, with `-2`, `-3` and so on after the position if the name is
// taken. The broker never reads these files. They may hold the only copy of valid records, so inspect them before
// deleting them.

import Basics
import Bytes
import Environment

/// Creates backup files in one partition directory.
struct DamageBackups {
    static let suffix = ".damaged"

    private let directory: String
    private let fileSystem: any FileSystem

    init(_ directory: String, fileSystem: any FileSystem) {
        self.directory = directory
        self.fileSystem = fileSystem
    }

    /// Copies `range` of the file at `path`, and syncs the copy. Returns its path.
    func copy(_ range: Range<Int>, of path: String) throws(StorageError) -> String {
        let target = try backupPath(path, position: range.lowerBound)
        let source = try fileSystem.storage.open(path, mode: .read)
        let copy = try fileSystem.storage.open(target, mode: .replace)
        var position = range.lowerBound
        while position < range.upperBound {
            let count = min(BufferedBatchReader.blockSize, range.upperBound - position)
            let bytes = try source.storage.read(at: position, count: count)
            guard !bytes.isEmpty else { break }
            try copy.storage.write([bytes], at: position - range.lowerBound)
            position += bytes.count
        }
        try copy.storage.sync()
        try fileSystem.storage.syncDirectory(directory)
        return target
    }

    /// Renames a whole file. Returns the new path. Does not sync the directory.
    func rename(_ path: String) throws(StorageError) -> String {
        let target = try backupPath(path, position: 0)
        try fileSystem.storage.rename(path, to: target)
        return target
    }

    private func backupPath(_ path: String, position: Int) throws(StorageError) -> String {
        var backupPath = "\(path).\(position)\(DamageBackups.suffix)"
        var number = 2
        while try fileSystem.storage.attributes(backupPath) != nil {
            backupPath = "\(path).\(position)-\(number)\(DamageBackups.suffix)"
            number += 1
        }
        return backupPath
    }
}
