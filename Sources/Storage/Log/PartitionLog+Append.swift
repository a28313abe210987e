// Appends to a log. The holder of the partition's append lane (its single writer) runs three steps in order: `plan`
// assigns offsets and file positions without I/O, `write` writes the files, and `publish` makes the records visible to
// readers. After a failed `write`, it calls `rollBack` instead.
//
// Planning already updates the in-memory producer state, so every plan must be published or rolled back. No step syncs
// the records. `writer`, `readers` and `durability` are the log's three locks; they guard the append state, the state
// visible to readers, and the sync bookkeeping.

package import Basics
import Bytes
import Environment
package import Records
import Synchronization

extension PartitionLog {
    /// The result for one batch of a request.
    package struct Outcome: Hashable, Sendable {
        package var decision: ProducerStates.AppendDecision
        /// The offset of the batch's first record. For a duplicate, the offset of the original batch.
        package var baseOffset: Offset
    }

    /// A batch with its offset assigned, and where it will be written.
    struct Entry: Sendable {
        var batch: RecordBatch
        var placement: LogTail.BatchPlacement
    }

    /// The batches to write and the resulting state changes.
    package struct AppendPlan: Sendable {
        private(set) var entries: [Entry] = []
        /// The size of all batches.
        package private(set) var byteCount = 0
        /// One result per submitted batch, in order. Stays empty as long as every batch is accepted into `entries`.
        private var outcomes: [Outcome] = []
        package let firstOffset: Offset
        /// The size of the active segment before this append.
        let firstPosition: Int
        let now: Instant
        /// Batches below this offset were produced some time ago, and are only being copied.
        var historyEnd = Offset.zero
        private(set) var newTail: LogTail
        /// The segments that `write` has created.
        var segments: [Segment] = []
        /// The final tail and producer state of each segment that this append rolls, and its successor's base offset.
        private(set) var sealed: [(tail: LogTail, producers: ProducerStates, nextBase: Offset)] = []
        /// Aborted transactions, keyed by the index of their abort marker in `entries`.
        private(set) var aborted: [Int: AbortedTransaction] = [:]
        private(set) var touchesTransactions = false
        private(set) var replacedProducers: [(id: Int64, state: ProducerStates.Producer?)] = []
        /// The base offset of the first batch with invalid or out-of-order offsets. If set, `write` rejects the plan.
        private(set) var outOfOrderOffset: Offset?

        /// A plan for `count` batches.
        init(for count: Int, after tail: LogTail, at now: Instant) {
            firstOffset = tail.endOffset
            firstPosition = tail.segmentSize
            self.now = now
            newTail = tail
            entries.reserveCapacity(count)
        }

        /// Whether this append rolls a segment.
        package var rolls: Bool { !sealed.isEmpty }
        /// Whether some batches of the request will not be written.
        package var hasSkippedBatches: Bool { !outcomes.isEmpty }
        package var endOffset: Offset { newTail.endOffset }

        /// The result for the submitted batch at `index`.
        package func outcome(_ index: Int) -> Outcome {
            hasSkippedBatches
                ? outcomes[index] : Outcome(decision: .append, baseOffset: entries[index].batch.header.baseOffset)
        }

        mutating func skip(_ skipped: Outcome) {
            if !hasSkippedBatches { outcomes = entries.indices.map(outcome) }
            outcomes.append(skipped)
        }

        mutating func add(
            _ batch: RecordBatch, configuration: LogConfiguration, producers: inout ProducerStates
        ) {
            guard newTail.isContinued(by: batch.header) else {
                outOfOrderOffset = outOfOrderOffset ?? batch.header.baseOffset
                return skip(Outcome(decision: .outOfOrder, baseOffset: .none))
            }
            let tail = newTail
            let placement = newTail.advance(batch.header, configuration: configuration, at: now)
            if placement.rolls { sealed.append((tail, producers, newTail.segmentBase)) }
            if let entry = add(batch, producers: &producers) { aborted[entries.count] = entry }
            entries.append(Entry(batch: batch, placement: placement))
            byteCount += batch.header.byteCount
            if hasSkippedBatches { outcomes.append(Outcome(decision: .append, baseOffset: batch.header.baseOffset)) }
        }

        private mutating func add(_ batch: RecordBatch, producers: inout ProducerStates) -> AbortedTransaction? {
            guard batch.header.hasProducerId else { return nil }
            let id = batch.header.producerId
            replacedProducers.append((id, producers.producers[id]))
            touchesTransactions = touchesTransactions || batch.header.isTransactional
            return producers.record(batch, at: batch.header.baseOffset < historyEnd ? nil : now)
        }
    }

    // MARK: Plan, write and publish

    private var activeSegment: Segment { readers.withLock { $0.published.active } }

    /// Assigns consecutive offsets to `count` batches, patching their headers in place, and decides where segments
    /// roll, without I/O. Skips batches that are duplicates, are out of sequence, come from a fenced producer, or start
    /// a transaction that the coordinator has not verified (`TransactionPermits`).
    ///
    /// `batch` returns the batch at an index and its origin. `tryAdmit` enforces queue limits. It is called with the
    /// index of each batch from a producer or delay log that passes the other checks, and counts the batch toward the
    /// limits if it returns true.
    package func plan(
        _ count: Int, epoch: LeaderEpoch, at now: Instant, tryAdmit: ((Int) -> Bool)? = nil,
        batch: (Int) -> (RecordBatch, AppendOrigin)
    ) -> AppendPlan {
        let configuration = configuration
        return writer.withLock { writer in
            var plan = AppendPlan(for: count, after: writer.tail, at: now)
            for index in 0..<count {
                var (batch, origin) = batch(index)
                var decision = writer.appendDecision(on: batch, from: origin)
                if let tryAdmit, decision == .append, origin.isSubjectToQueueLimits, !tryAdmit(index) {
                    decision = .queueIsFull
                }
                switch decision {
                case .append:
                    assert(
                        writer.producers.isInSequence(batch.header, from: origin),
                        "a producer's batches are appended once, in order")
                    batch.assignOffset(plan.newTail.endOffset, epoch: epoch)
                    plan.add(batch, configuration: configuration, producers: &writer.producers)
                    writer.permits.remove(for: batch, origin: origin)
                case .duplicate(let original):
                    plan.skip(Outcome(decision: decision, baseOffset: original.baseOffset))
                case .outOfOrder, .fencedEpoch, .fencedCoordinator, .transactionIsOpen, .transactionIsUnknown,
                    .queueIsFull:
                    plan.skip(Outcome(decision: decision, baseOffset: .none))
                }
            }
            writer.replacedProducers = plan.replacedProducers
            return plan
        }
    }

    /// Plans an append of trusted batches generated by this node.
    package func plan(_ batches: [RecordBatch], epoch: LeaderEpoch, at now: Instant) -> AppendPlan {
        plan(batches.count, epoch: epoch, at: now) { (batches[$0], .trusted) }
    }

    /// Plans an append of batches whose offsets a leader has already assigned (replication and the metadata log).
    /// `write` rejects the plan if the offsets are out of order. The producers of batches below `historyEnd` do not
    /// displace those that are writing now.
    package func planReplicated(_ batches: [RecordBatch], at now: Instant, historyEnd: Offset = .zero) -> AppendPlan {
        let configuration = configuration
        return writer.withLock { writer in
            var plan = AppendPlan(for: batches.count, after: writer.tail, at: now)
            plan.historyEnd = historyEnd
            for batch in batches {
                plan.add(batch, configuration: configuration, producers: &writer.producers)
                writer.permits.remove(for: batch, origin: .trusted)
            }
            writer.replacedProducers = plan.replacedProducers
            return plan
        }
    }

    /// Writes the planned batches, using one vectored write per segment.
    package func write(_ plan: inout AppendPlan) throws(StorageError) {
        if let outOfOrderOffset = plan.outOfOrderOffset {
            throw .malformed(
                path: directory,
                reason: "cannot append a batch at offset \(outOfOrderOffset): the log end offset is \(plan.endOffset)")
        }
        try truncateFailedWrite()
        var segment = activeSegment
        var index = 0
        while index < plan.entries.count {
            if plan.entries[index].placement.rolls {
                segment = try createSegment(at: plan.sealed[plan.segments.count].nextBase)
                plan.segments.append(segment)
            }
            var end = index + 1
            while end < plan.entries.count, !plan.entries[end].placement.rolls { end += 1 }
            let file = try segment.file()
            let position = plan.entries[index].placement.position
            let lastPosition = plan.entries[end - 1].placement.position
            segment.preallocate(
                in: file, from: position, to: lastPosition + plan.entries[end - 1].batch.header.byteCount)
            if end == index + 1 {
                try file.storage.write(plan.entries[index].batch.bytes, at: position)
            } else {
                try file.storage.write(plan.entries[index..<end].map(\.batch.bytes), at: position)
            }
            index = end
        }
    }

    func createSegment(at base: Offset) throws(StorageError) -> Segment {
        let (location, configuration) = readers.withLock { ($0.location, $0.configuration) }
        let path = location.directory + "/" + SegmentFiles.name(base, kind: .log)
        return Segment(
            active: try location.fileSystem.storage.open(path, mode: .replace), base: base,
            directory: location.directory,
            fileSystem: location.fileSystem, capacity: configuration.segmentBytes, handles: handles)
    }

    /// Makes written batches visible to readers. Index entries are added before the log end offset advances.
    package func publish(_ plan: AppendPlan) {
        var current = activeSegment
        var rolled = zip(plan.segments, plan.sealed).makeIterator()
        for index in plan.entries.indices {
            let placement = plan.entries[index].placement
            if placement.rolls, let (next, previous) = rolled.next() {
                seal(current, tail: previous.tail)
                writer.withLock { $0.pendingSnapshots.append((next.base, previous.producers)) }
                publishSegment(next, after: plan.entries[..<index])
                current = next
            }
            if current.addEntries(placement) { current.writeEntriesIfPossible() }
            if let aborted = plan.aborted[index] { current.addAborted(aborted) }
        }
        writer.withLock { writer in
            if plan.touchesTransactions { storeFirstUnstable(of: writer.producers) }
            writer.tail = plan.newTail
            writer.replacedProducers = []
        }
        readers.withLock { readers in
            precondition(plan.newTail.endOffset >= readers.published.end, "only truncation lowers the log end offset")
            readers.recordEpochs(of: plan.entries[...])
            readers.published.end = plan.newTail.endOffset
            readers.published.activeSize = plan.newTail.segmentSize
            if !plan.rolls, !plan.entries.isEmpty {
                readers.published.lastAppend = (plan.firstOffset, plan.firstPosition)
            }
        }
        if !plan.replacedProducers.isEmpty { enforceProducerLimit() }
        let byteCount = plan.byteCount
        guard byteCount > 0 else { return }
        let isFirstUnsynced = recoveryPoint >= plan.firstOffset
        durability.withLock { $0.recordAppend(byteCount, at: plan.now, isFirstUnsynced: isFirstUnsynced) }
    }

    /// Seals a rolled segment. If its indexes cannot be written, the next startup rebuilds them.
    private func seal(_ segment: Segment, tail: LogTail) {
        precondition(segment.base == tail.segmentBase, "the segment being sealed must match the log tail")
        segment.setEnd(tail)
        do {
            try segment.writeIndexes(endingWith: tail.nextTimeEntry())
            segment.seal()
        } catch {
            segment.abandonIndexFiles()
        }
    }

    /// Publishes a new empty segment, which also exposes the plan's preceding batches, `entries`.
    private func publishSegment(_ segment: Segment, after entries: ArraySlice<Entry> = []) {
        readers.withLock { readers in
            precondition(
                segment.base >= readers.published.end, "a new segment must start at or after the log end offset")
            readers.recordEpochs(of: entries)
            precondition(segment.base >= readers.published.active.base, "segments must be ordered by base offset")
            readers.published.segments.append(segment)
            readers.published.end = segment.base
            readers.published.activeSize = 0
        }
    }

    /// Seals the active segment, whose tail is `previous`, and starts an empty one.
    func rollEmpty(after previous: LogTail) throws(StorageError) {
        try truncateFailedWrite()
        let next = try createSegment(at: previous.endOffset)
        seal(view.active, tail: previous)
        writer.withLock { writer in
            writer.pendingSnapshots.append((next.base, writer.producers))
            writer.tail.beginSegment(at: previous.endOffset)
        }
        publishSegment(next)
    }
}
