// Verifies the metadata log before it is loaded. In this log, every record is synced before it is acknowledged, and
// offsets have no gaps.
//
// Invariant: only trailing records that were never known to be synced may be truncated. A damaged batch below the
// recovery point, or followed by a valid batch, is reported with its position, and the log is left unchanged.

package import Basics
import Bytes
package import Environment
import Records

/// Reads the whole log and decides whether it can be loaded. It only truncates a torn write, corrects the leader
/// epoch checkpoint, and removes leftover segments.
package struct LogVerification {
    /// Describes a torn write that was truncated.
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
    private var epochs: LeaderEpochs
    private let maxEpoch: LeaderEpoch

    /// If `isClean`, all records were synced; otherwise, only those below `recoveryPoint`. `maxEpoch` is the highest
    /// leader epoch that can have written to the log.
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
            // `LogLoader` rebuilds the epoch checkpoint from the batches.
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

    /// Reads every segment and truncates an unsynced torn write. Throws `.corrupt` for any other damage.
    ///
    /// A snapshot has the records below `snapshotEnd`. Segments before a gap in that range had expired, and remain from
    /// an incremental copy of the directory.
    package func run(snapshotEnd: Offset = .zero) throws(StorageError) -> Truncation? {
        let bases = try LogVerification.segments(in: directory, fileSystem: fileSystem)
        guard var end = bases.first else { return nil }
        for (index, base) in bases.enumerated() {
            if end < base, base <= snapshotEnd {
                Coverage.mark("startup: remove expired metadata segments")
                for expired in bases[..<index] {
                    try fileSystem.storage.remove(directory + "/" + SegmentFiles.name(expired, kind: .log))
                }
                return try run(snapshotEnd: snapshotEnd)
            }
            let path = directory + "/" + SegmentFiles.name(base, kind: .log)
            let (file, size) = try fileSystem.storage.openWithSize(path, mode: .update)
            let found =
                base == end
                ? try scan(file, from: base, size: size) : Scan(position: 0, end: end, cause: .badOffset(base))
            end = found.end
            guard let cause = found.cause else { continue }
            if case .badEpoch = cause,
                let corrected = try epochs.corrected(
                    by: bases, in: directory, fileSystem: fileSystem, maxEpoch: maxEpoch)
            {
                try corrected.write(to: directory, fileSystem: fileSystem)
                var verification = self
                verification.epochs = corrected
                return try verification.run(snapshotEnd: snapshotEnd)
            }
            let tornWrite = Truncation(
                path: path, position: found.position, byteCount: size - found.position, offset: end, cause: cause)
            return try truncateTornWrite(tornWrite, file: file, size: size, later: bases[(index + 1)...])
        }
        guard end >= recoveryPoint else {
            throw .corrupt(
                path: directory, position: 0,
                reason: "the log ends at offset \(end), but it had been synced up to offset \(recoveryPoint)")
        }
        return nil
    }

    private struct Scan {
        var position: Int
        var end: Offset
        var cause: DamageCause?
    }

    /// Reads batches until one is damaged or has an unexpected offset or epoch.
    private func scan(_ file: any File, from base: Offset, size: Int) throws(StorageError) -> Scan {
        var scanner = SegmentScanner(file, offset: base, fileSize: size)
        var found = Scan(position: 0, end: base, cause: nil)
        while let batch = try scanner.next() {
            let header = batch.header
            if header.baseOffset != found.end {
                found.cause = .badOffset(header.baseOffset)
            } else if !isValidEpoch(header.leaderEpoch, at: header.baseOffset) {
                found.cause = .badEpoch(header.leaderEpoch)
            }
            if found.cause != nil { return found }
            found.end = header.nextOffset
            found.position = scanner.position
        }
        found.cause = scanner.cause
        return found
    }

    /// Checks a batch's epoch against the checkpoint. An epoch is checkpointed before its first record, but epochs
    /// below the log start offset may be missing.
    private func isValidEpoch(_ epoch: LeaderEpoch, at offset: Offset) -> Bool {
        guard let known = epochs.epoch(at: offset) else { return epoch <= epochs.entries.first?.epoch ?? maxEpoch }
        return epoch == known || (epoch > epochs.latest ?? .none && epoch <= maxEpoch)
    }

    /// Performs the truncation, or throws `.corrupt` if it would remove synced records or valid batches.
    private func truncateTornWrite(
        _ tornWrite: Truncation, file: any File, size: Int, later: ArraySlice<Offset>
    ) throws(StorageError) -> Truncation {
        let context = "offset \(tornWrite.offset): \(tornWrite.cause)"
        if isClean || tornWrite.offset < recoveryPoint {
            let end =
                isClean
                ? "the last shutdown was clean, so all records were durable"
                : "the log had been synced up to offset \(recoveryPoint)"
            throw .corrupt(path: tornWrite.path, position: tornWrite.position, reason: "\(context); \(end)")
        }
        let offsets = tornWrite.offset..<Offset(.max)
        if let next = try BatchSearch.firstValidBatch(in: file, range: tornWrite.position + 1..<size, offsets: offsets)
        {
            throw .corrupt(
                path: tornWrite.path, position: tornWrite.position,
                reason: "\(context); a valid batch follows at byte \(next)")
        }
        for base in later {
            let path = directory + "/" + SegmentFiles.name(base, kind: .log)
            let (file, size) = try fileSystem.storage.openWithSize(path)
            guard try BatchSearch.firstValidBatch(in: file, range: 0..<size, offsets: offsets) == nil else {
                throw .corrupt(
                    path: tornWrite.path, position: tornWrite.position,
                    reason: "\(context); valid batches follow in \(path)")
            }
        }
        Coverage.mark("startup: truncate a torn metadata write")
        try file.storage.truncate(to: tornWrite.position)
        try file.storage.sync()
        return tornWrite
    }
}
