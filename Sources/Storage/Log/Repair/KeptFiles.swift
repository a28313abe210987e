// Copies of damaged bytes, and of segments that were removed from a log. Nothing is deleted.
//
// The file is named after the segment and the position of the bytes: `<segment>.log.<position>.damaged`, with `-2` and
// so on after the position if the name exists. No program reads it; an operator may delete it.

import Basics
import Bytes
import Environment

/// The kept files of one partition directory.
struct KeptFiles {
    static let suffix = ".damaged"

    private let directory: String
    private let fileSystem: any FileSystem

    init(_ directory: String, fileSystem: any FileSystem) {
        self.directory = directory
        self.fileSystem = fileSystem
    }

    /// Copies `range` of the file at `path`, and syncs the copy. Returns its path.
    func copy(_ range: Range<Int>, of path: String) throws(StorageError) -> String {
        let target = try name(path, position: range.lowerBound)
        let source = try fileSystem.storage.open(path, mode: .read)
        let copy = try fileSystem.storage.open(target, mode: .replace)
        var position = range.lowerBound
        while position < range.upperBound {
            let count = min(SegmentBlocks.size, range.upperBound - position)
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
        let target = try name(path, position: 0)
        try fileSystem.storage.rename(path, to: target)
        return target
    }

    private func name(_ path: String, position: Int) throws(StorageError) -> String {
        var name = "\(path).\(position)\(KeptFiles.suffix)"
        var number = 2
        while try fileSystem.storage.attributes(name) != nil {
            name = "\(path).\(position)-\(number)\(KeptFiles.suffix)"
            number += 1
        }
        return name
    }
}
