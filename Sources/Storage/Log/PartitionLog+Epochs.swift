// Maintains the log's leader epoch cache, which holds the start offset of each epoch (KIP-101).
//
// Invariant: `leader-epoch-checkpoint` covers all batches below the recovery point. Crash recovery rebuilds later
// epochs from the batches. An epoch with no records may be lost.
//
// Changes are made in memory. The file is written by the next sync that has other changes to persist, by retention, or
// when the log is closed.
//
// The file has no checksum, but decides where followers truncate. `confirmEpochs` therefore compares it with the
// batches once per process. That reads a few blocks per epoch, so startup leaves it to the log directory's maintenance
// queue.

package import Basics
import Environment
import Records
import Synchronization

extension PartitionLog {
    package var epochs: LeaderEpochs { readers.withLock { $0.epochs } }

    /// Records that the leader of `epoch` begins at the log end offset.
    package func beginEpoch(_ epoch: LeaderEpoch) {
        readers.withLock { _ = $0.epochs.begin(epoch, at: $0.published.end) }
    }

    /// Removes trailing epochs whose leaders wrote no records.
    package func removeEmptyEpochs() {
        readers.withLock { _ = $0.epochs.truncate(to: $0.published.end) }
    }

    /// Like `removeEmptyEpochs`, but durably. Startup checks even the unsynced batches of the metadata log against the
    /// file, so it must not list a truncated epoch when the next batches arrive.
    package func saveEpochsWithRecords() throws(StorageError) {
        removeEmptyEpochs()
        guard durability.withLock({ $0.writtenEpochs }) != nil else { return }
        _ = try withMaintenanceLock { () throws(StorageError) in try writeEpochs(fileSystem) }
    }

    /// Rebuilds the epochs from all batch headers if a batch at either end of an epoch contradicts them. Returns
    /// whether it did. Blocks on disk I/O until the first call has succeeded.
    @discardableResult
    package func confirmEpochs() throws(StorageError) -> Bool {
        guard !durability.withLock({ $0.areEpochsConfirmed }) else { return false }
        return try withMaintenanceLock { () throws(StorageError) in
            let isRebuilt = try hasEpochConflict() ? try rebuildEpochs() : false
            durability.withLock { $0.areEpochsConfirmed = true }
            return isRebuilt
        }
    }

    private func hasEpochConflict() throws(StorageError) -> Bool {
        let (view, epochs) = readers.withLock { ($0.published, $0.epochs) }
        let start = view.localStartOffset
        let boundaries = [start] + epochs.entries.map(\.start).filter { start < $0 && $0 < view.end } + [view.end]
        var rebuilder = EpochRebuilder(epochs, start: start)
        for boundary in boundaries {
            try addHeaders(from: max(start, boundary + -1), through: boundary, in: view, to: &rebuilder)
        }
        return rebuilder.hasConflict
    }

    private func rebuildEpochs() throws(StorageError) -> Bool {
        let (view, epochs) = readers.withLock { ($0.published, $0.epochs) }
        var rebuilder = EpochRebuilder(epochs, start: view.localStartOffset)
        guard try addHeaders(from: view.localStartOffset, through: view.end, in: view, to: &rebuilder) else {
            return false
        }
        let isRebuilt = readers.withLock { readers in
            guard let corrected = rebuilder.correcting(readers.epochs) else { return false }
            readers.epochs = corrected
            return true
        }
        if isRebuilt { try writeEpochs(fileSystem) }
        return isRebuilt
    }

    /// Returns false if it stops at damaged bytes.
    @discardableResult
    private func addHeaders(
        from first: Offset, through last: Offset, in view: ReadView, to rebuilder: inout EpochRebuilder
    ) throws(StorageError) -> Bool {
        for index in PartitionLog.segmentIndex(holding: first, in: view)..<view.segments.count {
            var scanner = try view.segments[index].headers(from: first, size: view.size(of: index))
            while let header = try scanner.next() {
                rebuilder.add(header)
                if header.lastOffset >= last { return true }
            }
            guard scanner.isAtEnd else { return false }
        }
        return true
    }

    /// Writes `leader-epoch-checkpoint` if it is out of date. Returns whether it did, which also syncs the partition
    /// directory.
    @discardableResult
    func writeEpochs(_ fileSystem: any FileSystem) throws(StorageError) -> Bool {
        let epochs = epochs
        guard durability.withLock({ $0.writtenEpochs }) != epochs else { return false }
        try epochs.write(to: directory, fileSystem: fileSystem)
        durability.withLock { $0.writtenEpochs = epochs }
        return true
    }
}
