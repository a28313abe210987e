// The state of each partition of a group's consumer: its processed and committed offsets, and the batches that the readers have.

import Basics

extension GroupConsumer {
    /// An assigned partition.
    struct Owned {
        let ownership = Ownership()
        /// The offset after the last processed record. Nil until the member knows where to begin.
        var processed: Offset?
        var committed: Offset?
        /// The member reads again from this offset after an aborted transaction. Nil until the reading has begun.
        var restart: Offset?
        /// The offset of a transaction that may be committed. Nil if the end of the last one is known.
        private var uncertain: Offset?
        /// The offset of a seek that came before the member knew where to begin.
        var sought: Offset?
        /// Batches that readers have not released.
        var held = 0
        var isPaused = false
        /// Whether the partition is being revoked, which completes when `held` is 0.
        var isRevoking = false
        /// Batches above `processed` that were passed to readers, in order. Readers may release them in any order.
        private var handed: [(next: Offset, progress: ReadingProgress, isReleased: Bool)] = []

        mutating func hand(_ records: inout FetchedRecords) {
            let progress = ReadingProgress(from: records.from, of: ownership)
            records.progress = progress
            held += 1
            handed.append((records.next, progress, false))
        }

        /// Records that a reader has released a batch. A batch from before a seek changes no offset.
        mutating func release(_ records: FetchedRecords) {
            // The member may have lost the partition and got it again since.
            guard records.progress?.ownership === ownership else { return }
            held -= 1
            guard let index = handed.firstIndex(where: { $0.progress === records.progress }) else { return }
            handed[index].isReleased = true
            updateProcessed()
        }

        /// Advances `processed` to what the readers have finished.
        mutating func updateProcessed() {
            while let first = handed.first {
                processed = first.progress.finished
                guard first.isReleased, first.progress.finished >= first.next else { return }
                handed.removeFirst()
            }
        }

        /// Begins to read at `offset`.
        mutating func begin(at offset: Offset) {
            (processed, restart) = (offset, offset)
            (sought, uncertain) = (nil, nil)
        }

        /// Stops the readers until the member knows whether the transaction with `offset` is committed.
        mutating func awaitCommitted(_ offset: Offset?) {
            withdraw()
            (processed, handed, uncertain) = (nil, [], offset)
        }

        /// Returns where to begin if `committed` is the group's committed offset. Nil if `OffsetReset` decides.
        func start(committed: Offset?) -> Offset? {
            guard let uncertain, committed != uncertain else { return committed }
            return restart
        }

        /// Makes the readers skip the records that they have not begun.
        func withdraw() { for entry in handed { entry.progress.withdraw() } }

        /// Continues at `offset` after the batches that readers have.
        mutating func reset(to offset: Offset) {
            handed.append((offset, ReadingProgress(from: offset, of: ownership), true))
            updateProcessed()
        }

        /// Continues at `offset`. Readers skip the rest of their batches.
        mutating func seek(to offset: Offset) {
            withdraw()
            processed = offset
            handed = []
        }
    }
}
