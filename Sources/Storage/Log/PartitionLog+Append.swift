// An append has three steps, which the partition's append lane calls one after the other: `plan` assigns offsets and
// positions without I/O, `write` writes to the files, `publish` shows the records to readers. `rollBack` follows a
// failed `write`.

package import Basics
import Bytes
import Environment
package import Records
import Synchronization

extension PartitionLog {
    /// The result for one batch of a request.
    package struct Outcome: Hashable, Sendable {
        package var verdict: ProducerStates.Verdict
        /// The offset of the batch's first record, or of the earlier batch that it repeats.
        package var baseOffset: Offset
    }

    /// A batch with its offset assigned, and where it will be written.
    struct Entry: Sendable {
        var batch: RecordBatch
        var admission: LogTail.Admission
    }

    /// The batches that will be written, and what changes with them.
    package struct AppendPlan: Sendable {
        private(set) var entries: [Entry] = []
        /// The size of all batches.
        package private(set) var byteCount = 0
        /// One for each batch of the request, in order. Empty while `entries` has all batches.
        private var outcomes: [Outcome] = []
        package let firstOffset: Offset
        /// The size of the active segment before.
        let firstPosition: Int
        let now: Instant
        private(set) var after: LogTail
        /// The segments that `write` has begun.
        var segments: [Segment] = []
        /// The tail of each segment that ends, and the producers there.
        private(set) var sealed: [(tail: LogTail, producers: ProducerStates)] = []
        /// Transactions that the batch with this index aborts.
        private(set) var aborted: [Int: AbortedTransaction] = [:]
        private(set) var touchesTransactions = false
        private(set) var replacedProducers: [(id: Int64, state: ProducerStates.Producer?)] = []
        /// The base offset of the first batch that does not continue the log: `write` refuses the plan.
        private(set) var misplaced: Offset?

        /// A plan for `count` batches.
        init(for count: Int, behind tail: LogTail, at now: Instant) {
            firstOffset = tail.endOffset
            firstPosition = tail.segmentSize
            self.now = now
            after = tail
            entries.reserveCapacity(count)
        }

        /// Whether a segment ends with this plan.
        package var rolls: Bool { !sealed.isEmpty }
        /// Whether some batches of the request will not be written.
        package var leavesOut: Bool { !outcomes.isEmpty }
        package var endOffset: Offset { after.endOffset }

        /// The result for the batch of the request with this index.
        package func outcome(_ index: Int) -> Outcome {
            leavesOut ? outcomes[index] : Outcome(verdict: .append, baseOffset: entries[index].batch.header.baseOffset)
        }

        mutating func leaveOut(_ left: Outcome) {
            if !leavesOut { outcomes = entries.indices.map(outcome) }
            outcomes.append(left)
        }

        mutating func add(
            _ batch: RecordBatch, configuration: LogConfiguration, producers: inout ProducerStates
        ) {
            guard after.isContinued(by: batch.header) else {
                misplaced = misplaced ?? batch.header.baseOffset
                return leaveOut(Outcome(verdict: .outOfOrder, baseOffset: .none))
            }
            let tail = after
            let admission = after.advance(batch.header, configuration: configuration, at: now)
            if admission.rolls { sealed.append((tail, producers)) }
            if let entry = add(batch, producers: &producers) { aborted[entries.count] = entry }
            entries.append(Entry(batch: batch, admission: admission))
            byteCount += batch.header.byteCount
            if leavesOut { outcomes.append(Outcome(verdict: .append, baseOffset: batch.header.baseOffset)) }
        }

        private mutating func add(_ batch: RecordBatch, producers: inout ProducerStates) -> AbortedTransaction? {
            guard batch.header.hasProducerId else { return nil }
            let id = batch.header.producerId
            replacedProducers.append((id, producers.producers[id]))
            touchesTransactions = touchesTransactions || batch.header.isTransactional
            return producers.record(batch)
        }
    }

    // MARK: The three steps

    private var activeSegment: Segment { readers.withLock { $0.published.active } }

    /// Assigns the next offsets to `count` batches, in order, and decides where segments end. Touches no file. Leaves
    /// out batches that repeat earlier ones, skip sequence numbers, come from a fenced producer, or begin a transaction
    /// without a permit. `batch` returns the batch with that index, and where it comes from. `hasCapacity` gets the
    /// index of each batch of a producer that is not left out by then.
    package func plan(
        _ count: Int, epoch: LeaderEpoch, at now: Instant, hasCapacity: ((Int) -> Bool)? = nil,
        batch: (Int) -> (RecordBatch, AppendOrigin)
    ) -> AppendPlan {
        let configuration = configuration
        return writer.withLock { writer in
            var plan = AppendPlan(for: count, behind: writer.tail, at: now)
            for index in 0..<count {
                var (batch, origin) = batch(index)
                var verdict = writer.verdict(on: batch, from: origin)
                if let hasCapacity, verdict == .append, origin.needsDiskSpace, !hasCapacity(index) { verdict = .noRoom }
                switch verdict {
                case .append:
                    assert(
                        writer.producers.isInSequence(batch.header, from: origin),
                        "a producer's batches are appended once, in order")
                    batch.assignOffset(plan.after.endOffset, epoch: epoch)
                    plan.add(batch, configuration: configuration, producers: &writer.producers)
                    writer.permits.remove(for: batch, origin: origin)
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

    /// Plans batches whose offsets a leader has assigned (replication, the metadata log). `write` refuses the plan if a
    /// batch does not continue the log.
    package func planReplicated(_ batches: [RecordBatch], at now: Instant) -> AppendPlan {
        let configuration = configuration
        return writer.withLock { writer in
            var plan = AppendPlan(for: batches.count, behind: writer.tail, at: now)
            for batch in batches {
                plan.add(batch, configuration: configuration, producers: &writer.producers)
                writer.permits.remove(for: batch, origin: .trusted)
            }
            return plan
        }
    }

    /// Writes the planned batches, with one gathered write for each segment.
    package func write(_ plan: inout AppendPlan) throws(StorageError) {
        if let misplaced = plan.misplaced {
            throw .malformed(
                path: directory,
                reason: "a batch has offset \(misplaced), and the log goes on at offset \(plan.endOffset)")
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
            let file = try segment.file()
            let position = plan.entries[index].admission.position
            let lastPosition = plan.entries[end - 1].admission.position
            segment.allocateSpace(
                in: file, from: position, to: lastPosition + plan.entries[end - 1].batch.header.byteCount)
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
        let path = location.directory + "/" + SegmentFiles.name(base, kind: .log)
        return Segment(
            active: try location.fileSystem.storage.open(path, mode: .replace), base: base,
            directory: location.directory,
            fileSystem: location.fileSystem, capacity: configuration.segmentBytes, handles: handles)
    }

    /// Makes written batches visible to readers: first the index entries, last the log end offset.
    package func publish(_ plan: AppendPlan) {
        var current = activeSegment
        var rolled = zip(plan.segments, plan.sealed).makeIterator()
        for index in plan.entries.indices {
            let admission = plan.entries[index].admission
            if admission.rolls, let (next, ended) = rolled.next() {
                seal(current, tail: ended.tail)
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
            if !plan.rolls, !plan.entries.isEmpty {
                readers.published.lastAppend = (plan.firstOffset, plan.firstPosition)
            }
        }
        let byteCount = plan.byteCount
        guard byteCount > 0 else { return }
        let isFirst = recoveryPoint >= plan.firstOffset
        durability.withLock { $0.recordAppend(byteCount, at: plan.now, isFirst: isFirst) }
    }

    /// Ends a segment. If its indexes cannot be written, they stay in memory, and the next start rebuilds the files.
    private func seal(_ segment: Segment, tail: LogTail) {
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
        seal(view.active, tail: ended)
        writer.withLock { writer in
            writer.snapshots.append((next.base, writer.producers))
            writer.tail.beginSegment(at: ended.endOffset)
        }
        publishSegment(next)
    }
}
