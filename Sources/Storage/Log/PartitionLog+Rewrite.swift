// Tracks the data that an earlier process left unsynced, until this process has written it again and synced it. See
// `UnsyncedRewriter`.
//
// `LogLoader` normally rewrites the batches during its scan. A full copy-on-write file system rejects that, but the log
// must still open, so that retention can free space. The rewrite then precedes the next sync.
//
// Invariant: no sync raises the recovery point while a rewrite is pending. Callers hold `maintenanceLock`, except the
// loader.

import Basics
import Environment
import Synchronization

extension PartitionLog {
    /// Data of an earlier process that this one has not synced yet.
    struct InheritedWrites: Sendable {
        /// The batches from the recovery point up to this offset must still be rewritten.
        var pendingBatchesEnd: Offset?
        /// The offsets of the producer snapshots, which no other sync covers.
        var snapshots: [Offset] = []
        var areSnapshotsRewritten = false
    }

    func rewriteInheritedWrites() throws(StorageError) {
        guard let inherited = durability.withLock({ $0.inherited }) else { return }
        if !inherited.areSnapshotsRewritten {
            for path in inherited.snapshots.map(snapshotPath) {
                try UnsyncedRewriter.rewriteFile(path, fileSystem: fileSystem)
            }
            durability.withLock { $0.inherited?.areSnapshotsRewritten = true }
        }
        guard let end = inherited.pendingBatchesEnd else { return }
        try rewriteBatches(below: end)
        durability.withLock { $0.inherited?.pendingBatchesEnd = nil }
    }

    private func rewriteBatches(below end: Offset) throws(StorageError) {
        let view = view
        let point = recoveryPoint
        for (index, segment) in view.segments.enumerated() where segment.base < end {
            let next = index + 1 < view.segments.count ? view.segments[index + 1].base : view.end
            guard next > point else { continue }
            let file = try segment.file()
            var scanner = SegmentScanner(
                file, from: segment.preexistingSize, offset: segment.base, fileSize: view.size(of: index))
            var rewriter = UnsyncedRewriter(file, recoveryPoint: point)
            while let batch = try scanner.next() { try rewriter.add(batch, endingAt: scanner.position) }
            if let cause = scanner.cause {
                throw .corrupt(path: file.path, position: scanner.position, reason: cause.description)
            }
            try rewriter.flush()
        }
    }

    func syncInheritedSnapshots() throws(StorageError) {
        // Retention or a truncation may have removed a snapshot.
        for path in durability.withLock({ $0.inherited?.snapshots ?? [] }).map(snapshotPath)
        where try fileSystem.storage.attributes(path) != nil {
            try fileSystem.storage.open(path, mode: .update).storage.sync()
        }
    }

    private func snapshotPath(_ offset: Offset) -> String {
        directory + "/" + SegmentFiles.name(offset, kind: .producerSnapshot)
    }
}
