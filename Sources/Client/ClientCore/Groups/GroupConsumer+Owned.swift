// The state of each partition of a group's consumer: its processed and committed offsets, and the batches that the
// readers have.

import Basics

extension GroupConsumer {
    /// An assigned partition.
    struct OwnedPartition {
        let ownership = Ownership()
        /// The offset after the last processed record. Nil until the member knows where to begin.
        var processed: Offset?
        var committed: Offset?
        /// The member reads again from this offset after an aborted transaction. Nil until the reading has begun.
        var restart: Offset?
        /// The offset sent in a transaction whose outcome is unknown. Nil if the last outcome is known.
        private var possiblyCommitted: Offset?
        /// The offset of a seek that came before the member knew where to begin.
        var pendingSeek: Offset?
        /// Batches that readers have not released.
        var unreleasedCount = 0
        var isPaused = false
        /// Whether the partition is being revoked, which completes when `unreleasedCount` is 0.
        var isRevoking = false
        /// Batches above `processed` that were passed to readers, in order. Readers may release them in any order.
        private var delivered: [(next: Offset, progress: ReadingProgress, isReleased: Bool)] = []

        mutating func trackDelivery(_ records: inout FetchedRecords) {
            let progress = ReadingProgress(from: records.from, of: ownership)
            records.progress = progress
            unreleasedCount += 1
            delivered.append((records.next, progress, false))
        }

        /// Records that a reader has released a batch. A batch from before a seek changes no offset.
        mutating func release(_ records: FetchedRecords) {
            // The member may have lost the partition and got it again since.
            guard records.progress?.ownership === ownership else { return }
            unreleasedCount -= 1
            guard let index = delivered.firstIndex(where: { $0.progress === records.progress }) else { return }
            delivered[index].isReleased = true
            updateProcessed()
        }

        /// Advances `processed` to what the readers have finished.
        mutating func updateProcessed() {
            while let first = delivered.first {
                processed = first.progress.finished
                guard first.isReleased, first.progress.finished >= first.next else { return }
                delivered.removeFirst()
            }
        }

        /// Begins to read at `offset`.
        mutating func begin(at offset: Offset) {
            processed = offset
            restart = offset
            pendingSeek = nil
            possiblyCommitted = nil
        }

        /// Stops the readers until the member knows whether the transaction with `offset` is committed.
        mutating func awaitCommitted(_ offset: Offset?) {
            withdraw()
            processed = nil
            delivered = []
            possiblyCommitted = offset
        }

        /// Returns where to begin if `committed` is the group's committed offset. Nil if `OffsetReset` decides.
        func start(committed: Offset?) -> Offset? {
            guard let possiblyCommitted, committed != possiblyCommitted else { return committed }
            return restart
        }

        /// Makes the readers skip the records that they have not begun.
        func withdraw() { for entry in delivered { entry.progress.withdraw() } }

        /// Continues at `offset` after the batches that readers have.
        mutating func reset(to offset: Offset) {
            delivered.append((offset, ReadingProgress(from: offset, of: ownership), true))
            updateProcessed()
        }

        /// Continues at `offset`. Readers skip the rest of their batches.
        mutating func seek(to offset: Offset) {
            withdraw()
            processed = offset
            delivered = []
        }
    }
}
