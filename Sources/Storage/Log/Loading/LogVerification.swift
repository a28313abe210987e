// Verification of the metadata log before it is loaded. Each of its records was synced before it was acknowledged, and
// its offsets have no gaps.
//
// Rule: only records that were never known to be synced may be removed, and only at the end. A damaged batch below the
// recovery point, or before a good one, is an error with its position, and the log stays unchanged.

package import Basics
import Bytes
package import Environment
import Records

/// Reads the whole log, and decides whether it can be loaded.
package struct LogVerification {
    /// The torn end that was removed.
    package struct Truncation: Hashable, Sendable {
        package var path: String
        package var position: Int
        package var byteCount: Int
        /// The new log end offset.
        package var offset: Offset
        package var cause: DamageCause
    }

    private let directory: String
    private let fileSystem: any FileSystem
    private let recoveryPoint: Offset
    private let isClean: Bool
    private let epochs: LeaderEpochs
    private let maxEpoch: LeaderEpoch

    /// With `isClean` all records were synced, otherwise those below `recoveryPoint`. No leader with an epoch above
    /// `maxEpoch` has written.
    package init(
        directory: String, fileSystem: any FileSystem, recoveryPoint: Offset, isClean: Bool, maxEpoch: LeaderEpoch
    ) throws(StorageError) {
        self.directory = directory
        self.fileSystem = fileSystem
        self.recoveryPoint = recoveryPoint
        self.isClean = isClean
        self.maxEpoch = maxEpoch
        do {
            epochs = try LeaderEpochs(reading: directory, fileSystem: fileSystem) ?? LeaderEpochs()
        } catch StorageError.malformed {
            // The loader rebuilds it from the batches.
            epochs = LeaderEpochs()
        }
    }

    /// The base offsets of the segments in a partition directory, ascending.
    package static func segments(
        in directory: String, fileSystem: any FileSystem
    ) throws(StorageError) -> [Offset] {
        try fileSystem.storage.entries(directory).compactMap { SegmentFiles.parse($0.name) }
            .filter { $0.kind == .log }.map(\.base).sorted()
    }

    /// Reads every segment. Removes a torn end that was never synced. Throws `.corrupt` at any other damage.
    package func run() throws(StorageError) -> Truncation? {
        let bases = try LogVerification.segments(in: directory, fileSystem: fileSystem)
        guard var end = bases.first else { return nil }
        for (index, base) in bases.enumerated() {
            let path = directory + "/" + SegmentFiles.name(base, kind: .log)
            let (file, size) = try fileSystem.storage.openWithSize(path, mode: .update)
            let found =
                base == end
                ? try scan(file, from: base, size: size) : Scan(position: 0, end: end, cause: .badOffset(base))
            end = found.end
            guard let cause = found.cause else { continue }
            let cut = Truncation(
                path: path, position: found.position, byteCount: size - found.position, offset: end, cause: cause)
            return try truncation(cut, file: file, size: size, later: bases[(index + 1)...])
        }
        guard end >= recoveryPoint else {
            throw .corrupt(
                path: directory, position: 0,
                reason: "the log ends at offset \(end) and was durable below \(recoveryPoint)")
        }
        return nil
    }

    private struct Scan {
        var position: Int
        var end: Offset
        var cause: DamageCause?
    }

    /// Reads the batches until one does not continue the log.
    private func scan(_ file: any File, from base: Offset, size: Int) throws(StorageError) -> Scan {
        var scanner = SegmentScanner(file, offset: base, fileSize: size)
        var found = Scan(position: 0, end: base, cause: nil)
        while let batch = try scanner.next() {
            let header = batch.header
            if header.baseOffset != found.end {
                found.cause = .badOffset(header.baseOffset)
            } else if !isPossible(header.leaderEpoch, at: header.baseOffset) {
                found.cause = .badEpoch(header.leaderEpoch)
            }
            if found.cause != nil { return found }
            found.end = header.nextOffset
            found.position = scanner.position
        }
        found.cause = scanner.cause
        return found
    }

    /// An epoch is written to the file before its first record. Epochs below the log start offset may be missing.
    private func isPossible(_ epoch: LeaderEpoch, at offset: Offset) -> Bool {
        guard let known = epochs.epoch(at: offset) else { return epoch <= epochs.entries.first?.epoch ?? maxEpoch }
        return epoch == known || (epoch > epochs.latest ?? .none && epoch <= maxEpoch)
    }

    private func truncation(
        _ cut: Truncation, file: any File, size: Int, later: ArraySlice<Offset>
    ) throws(StorageError) -> Truncation {
        let place = "offset \(cut.offset): \(cut.cause)"
        if isClean || cut.offset < recoveryPoint {
            let end =
                isClean
                ? "the last shutdown was clean, so all records were durable"
                : "the log was durable below \(recoveryPoint)"
            throw .corrupt(path: cut.path, position: cut.position, reason: "\(place); \(end)")
        }
        let offsets = cut.offset..<Offset(.max)
        if let next = try BatchSearch.goodBatch(in: file, range: cut.position + 1..<size, offsets: offsets) {
            throw .corrupt(
                path: cut.path, position: cut.position, reason: "\(place); a good batch follows at byte \(next)")
        }
        for base in later {
            let path = directory + "/" + SegmentFiles.name(base, kind: .log)
            let (file, size) = try fileSystem.storage.openWithSize(path)
            guard try BatchSearch.goodBatch(in: file, range: 0..<size, offsets: offsets) == nil else {
                throw .corrupt(
                    path: cut.path, position: cut.position, reason: "\(place); good batches follow in \(path)")
            }
        }
        try file.storage.truncate(to: cut.position)
        try file.storage.sync()
        return cut
    }
}
