// The log of one partition: a list of segments. One thread at a time appends to the last of them, any thread reads.
//
// An append has three steps, which the partition's append lane calls one after the other: `plan` assigns offsets, `write` writes
// to the files, `publish` shows the records to readers. `rollBack` follows a failed `write`.
//
// Invariant: every byte below the published end is part of a whole batch that was validated.

package import Basics
import Bytes
package import Environment
package import Records
import Synchronization

/// A partition's log. `PartitionLog+State.swift` says which of the three locks guards what.
package final class PartitionLog: Sendable {
    package let partition: TopicPartition
    let handles: SegmentHandles?

    let writer: Mutex<WriterState>
    let readers: Mutex<ReaderState>
    let durability: Mutex<DurabilityState>

    /// Held by the thread that syncs, renames or removes files of the log, for as long as its I/O takes; so only threads of the pool
    /// take it. It guards the names of the files, no value. Each of the three locks above may be taken inside it, never the reverse.
    let maintenanceLock = Mutex(())

    /// The recovery point, for reads without a lock. Changed only while `maintenanceLock` is held.
    let durableEnd: Atomic<Int64>
    /// The first offset of the first transaction that is not known to have ended, for reads without a lock; `Int64.max` if there is
    /// none. Changed only while `writer` is held.
    let firstUnstable = Atomic<Int64>(.max)
    /// `isUnseen`.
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
    private var activeSegment: Segment { readers.withLock { $0.published.active } }
    package var endOffset: Offset { readers.withLock { $0.published.end } }
    package var startOffset: Offset { readers.withLock { $0.published.startOffset } }

    package var localStartOffset: Offset { readers.withLock { $0.published.localStartOffset } }

    /// Bytes of all .log files.
    package var size: Int {
        let view = view
        return view.segments.dropLast().reduce(view.activeSize) { $0 + $1.sealedSize }
    }

    /// Greatest timestamp of the active segment, and the last offset of its batch. Nil if no record has a timestamp, and if `segment`
    /// is not the active one any more.
    func activeMaximum(of segment: Segment) -> TimestampedOffset? {
        let tail = writer.withLock { $0.tail }
        guard tail.segmentBase == segment.base, tail.segmentSize > 0, tail.maxTimestamp.milliseconds >= 0 else { return nil }
        return TimestampedOffset(timestamp: tail.maxTimestamp, offset: tail.maxTimestampOffset)
    }

    // MARK: Appending

    /// Assigns the next offsets to `count` batches, in order, and decides where segments end. Touches no file. Leaves out batches that
    /// repeat earlier ones, skip sequence numbers, come from a fenced producer, or begin a transaction without a permit. `batch` returns the
    /// batch with that index, and where it comes from. `hasRoom` is asked for each batch of a producer that is not left out by then.
    package func plan(
        _ count: Int, epoch: LeaderEpoch, at now: Instant, hasRoom: ((BatchHeader) -> Bool)? = nil,
        _ batch: (Int) -> (RecordBatch, AppendOrigin)
    ) -> AppendPlan {
        let configuration = configuration
        return writer.withLock { writer in
            var plan = AppendPlan(for: count, behind: writer.tail, at: now)
            for index in 0..<count {
                var (batch, origin) = batch(index)
                var verdict = writer.verdict(on: batch, from: origin)
                if let hasRoom, verdict == .append, origin.needsRoom, !hasRoom(batch.header) { verdict = .noRoom }
                switch verdict {
                case .append:
                    batch.assignOffset(plan.after.endOffset, epoch: epoch)
                    plan.add(batch, configuration, &writer.producers)
                    writer.permits.remove(for: batch, origin)
                case .duplicate(let known):
                    plan.leaveOut(Outcome(verdict: verdict, baseOffset: known.baseOffset))
                case .outOfOrder, .fencedEpoch, .fencedCoordinator, .transactionIsOpen, .transactionIsUnknown, .noRoom:
                    plan.leaveOut(Outcome(verdict: verdict, baseOffset: .none))
                }
            }
            return plan
        }
    }

    /// Plans `batches` of this node.
    package func plan(_ batches: [RecordBatch], epoch: LeaderEpoch, at now: Instant) -> AppendPlan {
        plan(batches.count, epoch: epoch, at: now) { (batches[$0], .trusted) }
    }

    /// Plans batches whose offsets a leader has assigned (replication, the metadata log). `write` refuses the plan if a batch does not
    /// continue the log.
    package func planReplicated(_ batches: [RecordBatch], at now: Instant) -> AppendPlan {
        let configuration = configuration
        return writer.withLock { writer in
            var plan = AppendPlan(for: batches.count, behind: writer.tail, at: now)
            for batch in batches {
                plan.add(batch, configuration, &writer.producers)
                writer.permits.remove(for: batch, .trusted)
            }
            return plan
        }
    }

    /// Writes the planned batches, with one gathered write for each segment.
    package func write(_ plan: inout AppendPlan) throws(StorageError) {
        if let misplaced = plan.misplaced {
            throw .malformed(
                path: directory, reason: "a batch has offset \(misplaced), and the log goes on at offset \(plan.endOffset)")
        }
        try truncateFailedWrite()
        var segment = activeSegment
        var index = 0
        while index < plan.entries.count {
            if plan.entries[index].admission.rolls {
                segment = try beginSegment(at: plan.entries[index].batch.header.baseOffset)
                plan.segments.append(segment)
            }
            var end = index + 1
            while end < plan.entries.count, !plan.entries[end].admission.rolls { end += 1 }
            let (file, position) = (try segment.file(), plan.entries[index].admission.position)
            let lastPosition = plan.entries[end - 1].admission.position
            segment.allocateSpace(in: file, from: position, to: lastPosition + plan.entries[end - 1].batch.header.byteCount)
            if end == index + 1 {
                try file.storage.write(plan.entries[index].batch.bytes, at: position)
            } else {
                try file.storage.write(plan.entries[index..<end].map(\.batch.bytes), at: position)
            }
            index = end
        }
    }

    func beginSegment(at base: Offset) throws(StorageError) -> Segment {
        let (location, configuration) = readers.withLock { ($0.location, $0.configuration) }
        let path = location.directory + "/" + SegmentFiles.name(base, .log)
        return Segment(
            active: try location.fileSystem.storage.open(path, .replace), base: base, directory: location.directory,
            fileSystem: location.fileSystem, capacity: configuration.segmentBytes, handles: handles)
    }

    /// Makes written batches visible to readers: first the index entries, last the log end offset.
    package func publish(_ plan: AppendPlan) {
        var current = activeSegment
        var rolled = zip(plan.segments, plan.sealed).makeIterator()
        for index in plan.entries.indices {
            let admission = plan.entries[index].admission
            if admission.rolls, let (next, ended) = rolled.next() {
                seal(current, ended.tail)
                writer.withLock { $0.snapshots.append((next.base, ended.producers)) }
                publishSegment(next, behind: plan.entries[..<index])
                current = next
            }
            current.addEntries(admission)
            if let aborted = plan.aborted[index] { current.addAborted(aborted) }
        }
        writer.withLock { writer in
            if plan.touchesTransactions { storeFirstUnstable(of: writer.producers) }
            writer.tail = plan.after
        }
        readers.withLock { readers in
            precondition(plan.after.endOffset >= readers.published.end, "only truncation lowers the log end offset")
            readers.learnEpochs(of: plan.entries[...])
            readers.published.end = plan.after.endOffset
            readers.published.activeSize = plan.after.segmentSize
            if !plan.rolls, !plan.entries.isEmpty { readers.published.lastAppend = (plan.firstOffset, plan.firstPosition) }
        }
        let byteCount = plan.byteCount
        guard byteCount > 0 else { return }
        let isFirst = recoveryPoint >= plan.firstOffset
        durability.withLock { $0.recordAppend(byteCount, at: plan.now, isFirst: isFirst) }
    }

    /// Ends a segment. If its indexes cannot be written, they stay in memory, and the next start rebuilds the files.
    private func seal(_ segment: Segment, _ tail: LogTail) {
        precondition(segment.base == tail.segmentBase, "the segment that ends is the one that was written")
        segment.setSealedSize(tail.segmentSize)
        do {
            try segment.writeIndexes(endingWith: tail.nextTimeEntry())
            segment.seal()
        } catch {
            segment.keepIndexesInMemory()
        }
    }

    /// Shows an empty segment to readers, and with it the batches of the same plan that lie before it.
    private func publishSegment(_ segment: Segment, behind entries: ArraySlice<Entry> = []) {
        readers.withLock { readers in
            precondition(segment.base >= readers.published.end, "a segment begins at the end of the log or behind it")
            readers.learnEpochs(of: entries)
            precondition(segment.base >= readers.published.active.base, "segments are in the order of their offsets")
            readers.published.segments.append(segment)
            readers.published.end = segment.base
            readers.published.activeSize = 0
        }
    }

    /// Ends the active segment, whose tail is `ended`, and begins an empty one.
    func rollEmpty(behind ended: LogTail) throws(StorageError) {
        try truncateFailedWrite()
        let next = try beginSegment(at: ended.endOffset)
        seal(view.active, ended)
        writer.withLock { writer in
            writer.snapshots.append((next.base, writer.producers))
            writer.tail.beginSegment(at: ended.endOffset)
        }
        publishSegment(next)
    }

    /// Raises the log start offset to `offset`, at most to the log end offset. Retention removes the segments below it.
    package func advanceStart(to offset: Offset) {
        readers.withLock { readers in
            readers.published.startOffset = max(readers.published.startOffset, min(offset, readers.published.end))
        }
    }
}
