// The log of one partition: a list of segments. One thread at a time appends to the last of them, any thread reads.
//
// Invariant: every byte below the published end is part of a whole batch that was validated.

package import Basics
package import Environment
import Synchronization

/// A partition's log. `PartitionLog+State.swift` says which of the three locks guards what.
package final class PartitionLog: Sendable {
    package let partition: TopicPartition
    let handles: SegmentHandles?

    let writer: Mutex<WriterState>
    let readers: Mutex<ReaderState>
    let durability: Mutex<DurabilityState>

    /// Held by the thread that syncs, renames or removes files of the log, for as long as its I/O takes; so only
    /// threads of the pool take it. It guards the names of the files, no value. Each of the three locks above may be
    /// taken inside it, never the reverse.
    let maintenanceLock = Mutex(())

    /// The recovery point, for reads without a lock. Changed only while `maintenanceLock` is held.
    let durableEnd: Atomic<Int64>
    /// The first offset of the first transaction that is not known to have ended, for reads without a lock; `Int64.max`
    /// if there is none. Changed only while `writer` is held.
    let firstUnstable = Atomic<Int64>(.max)
    /// `needsBucketCheck`.
    let lacksBucket = Atomic(false)

    /// A log whose segments were loaded and whose tail is known.
    package init(
        partition: TopicPartition, directory: String, fileSystem: any FileSystem, configuration: LogConfiguration,
        segments: [Segment], tail: LogTail, startOffset: Offset, recoveryPoint: Offset,
        producers: ProducerStates, epochs: LeaderEpochs, handles: SegmentHandles? = nil
    ) {
        self.handles = handles
        self.partition = partition
        writer = Mutex(WriterState(tail: tail, producers: producers))
        readers = Mutex(
            ReaderState(
                published: Published(
                    segments: segments, end: tail.endOffset, activeSize: tail.segmentSize, startOffset: startOffset),
                epochs: epochs, configuration: configuration,
                location: Location(directory: directory, fileSystem: .of(fileSystem))))
        durability = Mutex(DurabilityState())
        durableEnd = Atomic(recoveryPoint.rawValue)
        publishUnstable()
    }

    package var configuration: LogConfiguration {
        get { readers.withLock { $0.configuration } }
        set { readers.withLock { $0.configuration = newValue } }
    }

    package var directory: String { location.directory }
    /// Every operation on a path of the log uses this file system. After `retire` it refuses them all.
    package var fileSystem: any FileSystem { location.fileSystem }
    var location: Location { readers.withLock { $0.location } }

    package var view: Published { readers.withLock { $0.published } }
    package var endOffset: Offset { readers.withLock { $0.published.end } }
    package var startOffset: Offset { readers.withLock { $0.published.startOffset } }

    package var localStartOffset: Offset { readers.withLock { $0.published.localStartOffset } }

    /// Bytes of all .log files.
    package var size: Int {
        let view = view
        return view.segments.dropLast().reduce(view.activeSize) { $0 + $1.sealedSize }
    }

    /// Greatest timestamp of the active segment, and the last offset of its batch. Nil if no record has a timestamp,
    /// and if `segment` is not the active one any more.
    func activeMaximum(of segment: Segment) -> TimestampedOffset? {
        let tail = writer.withLock { $0.tail }
        guard tail.segmentBase == segment.base, tail.segmentSize > 0, tail.maxTimestamp.milliseconds >= 0 else {
            return nil
        }
        return TimestampedOffset(timestamp: tail.maxTimestamp, offset: tail.maxTimestampOffset)
    }

    /// Raises the log start offset to `offset`, at most to the log end offset. Retention removes the segments below it.
    package func advanceStart(to offset: Offset) {
        readers.withLock { readers in
            readers.published.startOffset = max(readers.published.startOffset, min(offset, readers.published.end))
        }
    }
}
