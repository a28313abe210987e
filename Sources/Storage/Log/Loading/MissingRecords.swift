// Records that a log had before and lacks now. A file in the partition directory lists them until another replica has
// provided them:
//
//     0
//     1
//     100 200 0        offsets 100 to 199 are missing; the last number is the `State`
//
// `missing-records` is removed when no record is missing.

package import Basics
package import Environment

package struct MissingRecords: Hashable, Sendable, CustomStringConvertible {
    package enum State: Int, Sendable {
        /// The log is as it was found.
        case found = 0
        /// The log was truncated before the first gap, and follows a leader.
        case refilling = 1
        /// No replica has the records: the log goes on without them.
        case accepted = 2
        /// The log directory is older than the node's last stop: another replica may have more.
        case suspected = 3
    }

    package static let fileName = "missing-records"

    /// Ascending, without overlaps, never empty.
    package private(set) var ranges: [Range<Offset>]
    package var state = State.found

    /// Nil if nothing is missing.
    package init?(_ ranges: [Range<Offset>], state: State = .found) {
        let found = ranges.filter { !$0.isEmpty }
        guard !found.isEmpty else { return nil }
        self.ranges = found
        self.state = state
    }

    /// The log has all records below this offset.
    package var start: Offset { ranges[0].lowerBound }
    /// The log end offset was at least this.
    package var end: Offset { ranges[ranges.count - 1].upperBound }
    /// The number of missing offsets.
    package var count: Int64 { ranges.reduce(0) { $0 + ($1.upperBound - $1.lowerBound) } }

    /// `100-199, 300-349`.
    package var description: String {
        let shown = ranges.prefix(8).map { "\($0.lowerBound)-\($0.upperBound + -1)" }.joined(separator: ", ")
        return ranges.count > 8 ? shown + " and \(ranges.count - 8) more ranges" : shown
    }

    // MARK: File

    /// Reads the file in `directory`; nil if there is none. Throws `.malformed` if it cannot be read.
    package init?(reading directory: String, fileSystem: any FileSystem) throws(StorageError) {
        let path = directory + "/" + MissingRecords.fileName
        let lines = try CheckpointFile.read(path, fieldCount: 3, fileSystem: fileSystem)
        var ranges: [Range<Offset>] = []
        var state = State.found
        for line in lines ?? [] {
            guard let from = Int64(line[0]), let to = Int64(line[1]), from >= ranges.last?.upperBound.rawValue ?? 0,
                from <= to,
                SegmentFiles.bases.contains(Offset(to)), let known = Int(line[2]).flatMap(State.init)
            else {
                throw .malformed(path: path, reason: "an entry is no range of offsets, or not behind the one before")
            }
            ranges.append(Offset(from)..<Offset(to))
            state = known
        }
        self.init(ranges, state: state)
    }

    package func write(to directory: String, fileSystem: any FileSystem) throws(StorageError) {
        let lines = ranges.map { "\($0.lowerBound) \($0.upperBound) \(state.rawValue)" }
        try CheckpointFile.write(lines, to: MissingRecords.fileName, in: directory, fileSystem: fileSystem)
    }

    /// Renames a file that cannot be read. Returns its new path.
    package static func keepUnreadable(in directory: String, fileSystem: any FileSystem) throws(StorageError) -> String
    {
        let kept = try KeptFiles(directory, fileSystem: fileSystem).rename(directory + "/" + fileName)
        try fileSystem.storage.syncDirectory(directory)
        return kept
    }

    package static func forget(in directory: String, fileSystem: any FileSystem) throws(StorageError) {
        let path = directory + "/" + fileName
        try fileSystem.storage.removeIfPresent(path)
    }
}
