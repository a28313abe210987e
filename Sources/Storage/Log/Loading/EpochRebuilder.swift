// Compares a log's leader epochs with its batches, and derives the correct ones.
//
// Neither `leader-epoch-checkpoint` nor a batch's epoch has a checksum. The batches win, unless their epochs decrease or
// a single one disagrees. That batch then counts as damaged (`SegmentWalk`).

import Basics
import Environment
import Records

struct EpochRebuilder {
    private let listed: LeaderEpochs
    private let start: Offset
    private var found = LeaderEpochs()
    private var end = Offset.zero
    private var areBatchesOrdered = true
    private var conflictCount = 0
    /// The list has no epoch for a batch, or starts one inside a batch.
    private var isListImpossible = false

    /// Batches below the log start offset, `start`, are ignored, because their epochs may have been trimmed.
    init(_ listed: LeaderEpochs, start: Offset) {
        self.listed = listed
        self.start = start
    }

    var hasConflict: Bool { conflictCount > 0 || isListImpossible }

    mutating func add(_ batch: BatchHeader) {
        // Very old batches have no epoch.
        guard batch.nextOffset > start, batch.leaderEpoch != .none else { return }
        let first = max(batch.baseOffset, start)
        let epoch = listed.epoch(at: first)
        if epoch != batch.leaderEpoch { conflictCount += 1 }
        if epoch == nil || epoch != listed.epoch(at: batch.lastOffset) { isListImpossible = true }
        if batch.leaderEpoch < found.latest ?? .none || batch.baseOffset < end { areBatchesOrdered = false }
        found.recordIfNewer(batch.leaderEpoch, at: first)
        end = batch.nextOffset
    }

    /// After all batches were added, returns `current` with their epochs, or nil if the list stands. Entries before the
    /// batches describe tiered records, and entries after them a newer leader.
    func correcting(_ current: LeaderEpochs) -> LeaderEpochs? {
        guard areBatchesOrdered, isListImpossible || conflictCount > 1, let first = found.entries.first else {
            return nil
        }
        Coverage.mark("repair: rebuild the leader epochs")
        let before = current.entries.filter { $0.start < first.start && $0.epoch <= first.epoch }
        var epochs = LeaderEpochs()
        for entry in before + found.entries + current.entries.filter({ $0.start >= end }) {
            epochs.recordIfNewer(entry.epoch, at: entry.start)
        }
        return epochs
    }
}

extension LeaderEpochs {
    /// Reads the segments at `bases`. Returns the epochs of their batches if this list is wrong, and nil if a batch is.
    /// An unlisted epoch above `maxEpoch` shows a wrong batch.
    func corrected(
        by bases: [Offset], in directory: String, fileSystem: any FileSystem, maxEpoch: LeaderEpoch = LeaderEpoch(.max)
    ) throws(StorageError) -> LeaderEpochs? {
        var rebuilder = EpochRebuilder(self, start: entries.first?.start ?? .zero)
        for base in bases {
            let (file, size) = try fileSystem.storage.openWithSize(
                directory + "/" + SegmentFiles.name(base, kind: .log))
            var scanner = SegmentScanner(file, offset: base, fileSize: size)
            while let batch = try scanner.next() {
                guard batch.header.leaderEpoch <= max(maxEpoch, latest ?? .none) else { return nil }
                rebuilder.add(batch.header)
            }
        }
        return rebuilder.correcting(self)
    }
}
