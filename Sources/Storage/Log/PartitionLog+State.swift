// The state of a log in three parts: what the next append needs, what readers see, and what is on the disk.
//
// Each part is a value with a lock of its own. A thread holds such a lock only to copy or change the value, never
// during I/O, and never two of the three at the same time. So none of them can deadlock, and an event loop may take any
// of them.

package import Basics
import Environment
import Records
import Synchronization

extension PartitionLog {
    /// What the next append needs. The thread that has the append lane takes the lock to plan, write and publish; any
    /// thread takes it to read the state of producers.
    struct WriterState: Sendable {
        /// The end of the log, as far as it is written.
        var tail: LogTail
        /// The producers at the end of what is planned: ahead of `tail` until the plan is published or rolled back.
        var producers: ProducerStates
        var permits = TransactionPermits()
        /// Producers as they were at the base offsets of segments. The next sync writes them to `.snapshot` files.
        var snapshots: [(offset: Offset, producers: ProducerStates)] = []
        /// What a failed write left after the log end offset, until it is removed.
        var failedWrite: FailedWrite?
        var truncation = TruncationState.complete
    }

    /// Whether the files of the log are truncated as far as the state in memory is.
    enum TruncationState: Sendable {
        case complete
        case running
        /// The truncation must be repeated before anything is written.
        case failed(StorageError)

        var isComplete: Bool { if case .complete = self { true } else { false } }
    }

    /// What readers see. Each read takes the lock once, for a copy of `published`; the append lane, truncation and
    /// maintenance take it to replace what they have changed.
    struct ReaderState: Sendable {
        var published: Published
        /// The leader epochs of the published batches, and the one that begins at the log end offset.
        var epochs: LeaderEpochs
        var configuration: LogConfiguration
        /// Only `move` changes it.
        var location: Location
        var remote: (any RemoteRecords)?

        /// Records the leader epochs of `batches`, which are published next or already.
        mutating func learnEpochs(of entries: ArraySlice<Entry>) {
            for index in entries.indices {
                epochs.learn(entries[index].batch.header.leaderEpoch, at: entries[index].batch.header.baseOffset)
            }
        }
    }

    /// Where the files of the log are.
    struct Location: Sendable {
        var directory: String
        var fileSystem: LogFileSystem
    }

    /// The segments and offsets that one read goes by.
    package struct Published: Sendable {
        /// Never empty, by rising base offset.
        package var segments: [Segment]
        /// `active.base <= end`. Only truncation and a restart of the log lower it.
        package var end: Offset
        /// Published bytes of the last segment.
        package var activeSize: Int {
            didSet { lastAppend = nil }
        }
        /// The first batch of the last append, if the last segment has it. Readers that keep up begin there, without a
        /// search.
        var lastAppend: (offset: Offset, position: Int)?
        /// `startOffset <= end`. Only truncation and a restart of the log lower it.
        package var startOffset: Offset
        /// How often the log was truncated. Offsets and segments of an earlier count may have other records now.
        package var truncationCount = 0
        /// Whether the bucket has the records from the log start offset to the first segment, if there are any.
        package var reachesBucket = false

        package var active: Segment { segments[segments.count - 1] }

        /// The first offset that can be read from this machine: `startOffset <= localStartOffset`.
        package var localStartOffset: Offset { reachesBucket ? max(startOffset, segments[0].base) : startOffset }

        /// Whether only the bucket has the record at `offset`.
        package func isInBucket(_ offset: Offset) -> Bool {
            reachesBucket && offset >= startOffset && offset < segments[0].base
        }

        /// Published bytes of the segment at `index`.
        package func size(of index: Int) -> Int {
            index == segments.count - 1 ? activeSize : segments[index].sealedSize
        }
    }

    /// What is on the disk. Syncs, compaction and the end of an append take the lock, on any thread; so do metrics.
    struct DurabilityState: Sendable {
        /// Bytes that this process appended, and how many of them are synced: `syncedBytes <= appendedBytes`.
        var appendedBytes = 0
        var syncedBytes = 0
        /// When the oldest record was appended that no sync covers yet.
        var unsyncedSince: Instant?
        /// When the oldest record was appended that the running sync covers, or that a failed one was to cover.
        var syncingSince: Instant?
        /// The base offset of the active segment at the last sync of the partition directory; nil if files changed
        /// since.
        var directorySyncedAt: Offset?
        /// The content of `leader-epoch-checkpoint`; nil if it is not known.
        var writtenEpochs: LeaderEpochs?
        /// The log end offset for which the indexes of the active segment and a producer snapshot were written.
        var closedAt: Offset?
        var compaction = CompactionProgress()
        var maintenance = MaintenanceState.allowed

        /// `isFirst` says that everything before was synced, or truncated.
        mutating func recordAppend(_ byteCount: Int, at now: Instant, isFirst: Bool) {
            if isFirst {
                syncedBytes = appendedBytes
                unsyncedSince = nil
                syncingSince = nil
            }
            appendedBytes += byteCount
            if unsyncedSince == nil { unsyncedSince = now }
        }
    }

    /// What may still be done with the files of the log.
    enum MaintenanceState: Sendable {
        case allowed
        /// No retention, no compaction: the log is being closed.
        case ended
        /// No sync either: the partition directory is deleted, or belongs to another log.
        case retired
    }
}
