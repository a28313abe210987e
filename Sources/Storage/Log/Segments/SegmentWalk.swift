// A scan of a .log file that finds damaged batches and continues after them.
//
// The checksum does not cover base offset, length, leader epoch and magic of a batch. A wrong length or magic is
// visible by itself. A wrong base offset does not fit between those of the neighbours and `bound`, unless compaction
// left a gap there. A wrong leader epoch differs from the log's list of epochs; if those of the neighbours differ, too,
// the list is wrong, and the batches are good. So a batch counts as good only after the next one was read.

package import Basics
import Bytes
package import Environment
package import Records

package struct SegmentWalk {
    /// The start of a walk.
    package struct Start {
        package var position: Int
        /// No batch has an offset below this.
        package var nextOffset: Offset
        package var leaderEpoch: LeaderEpoch?
        /// The base offset of the first batch was verified before.
        package var isCertain = false

        package init(position: Int, nextOffset: Offset, leaderEpoch: LeaderEpoch? = nil, isCertain: Bool = false) {
            self.position = position
            self.nextOffset = nextOffset
            self.leaderEpoch = leaderEpoch
            self.isCertain = isCertain
        }
    }

    package enum Step {
        case batch(RecordBatch, position: Int)
        case damage(Damage)

        package var end: Int {
            switch self {
            case .batch(let batch, let position): position + batch.bytes.count
            case .damage(let damage): damage.bytes.upperBound
            }
        }
    }

    /// A batch with a valid checksum, whose offset the next batch must confirm.
    private struct Candidate {
        var batch: RecordBatch
        var position: Int
        /// It begins at the offset after the batch before.
        var isCertain: Bool

        var header: BatchHeader { batch.header }
        var bytes: Range<Int> { position..<position + batch.bytes.count }
    }

    private let file: any File
    private let end: Int
    private let bound: Offset
    private let epochs: LeaderEpochs
    private let epochsEnd: Offset
    private let readable: Int
    private var blocks: SegmentBlocks
    private var position: Int
    /// The offset after the last batch that `next` returned.
    private var nextOffset: Offset
    private var leaderEpoch: LeaderEpoch?
    private var isFirstCertain: Bool
    private var candidate: Candidate?
    /// Damage after the candidate.
    private var open: (bytes: Range<Int>, cause: DamageCause)?
    private var ready: [Step] = []

    /// Begins a walk to `end`. All offsets must be below `bound`. `epochs` counts only below `epochsEnd`. A walk that
    /// needs bytes at `readable` or later throws `.wouldBlock`.
    package init(
        _ file: any File, start: Start, end: Int, bound: Offset, epochs: LeaderEpochs, epochsEnd: Offset = Offset(.max),
        readable: Int = .max
    ) {
        self.file = file
        self.end = end
        self.bound = bound
        self.epochs = epochs
        self.epochsEnd = epochsEnd
        self.readable = min(readable, end)
        blocks = SegmentBlocks(file, end: end, readable: readable)
        position = start.position
        nextOffset = start.nextOffset
        leaderEpoch = start.leaderEpoch
        isFirstCertain = start.isCertain
    }

    /// Returns the next good batch or the next damage; nil at the end.
    package mutating func next() throws(StorageError) -> Step? {
        while ready.isEmpty {
            guard position < end else {
                emitCandidate(below: bound)
                break
            }
            try advance()
        }
        return ready.isEmpty ? nil : ready.removeFirst()
    }

    private mutating func advance() throws(StorageError) {
        let start = position
        switch try blocks.batch(at: position) {
        case .success(let batch):
            position += batch.bytes.count
            acceptCandidate(batch, at: start)
        case .failure(let cause):
            position = try resumption(behind: start)
            extend(start..<position, cause: cause)
        }
    }

    // MARK: Reading

    /// Returns the position of the next good batch after the damage at `start`: after the length that the damaged batch
    /// has, or else wherever one is found.
    private func resumption(behind start: Int) throws(StorageError) -> Int {
        guard readable == end else { throw .file(.wouldBlock) }
        let least = candidate?.header.nextOffset ?? nextOffset
        guard least < bound else { return end }
        let head = try file.storage.read(at: start, count: min(BatchHeader.size, end - start))
        if let header = BatchHeader(head), header.byteCount >= BatchHeader.size, header.byteCount <= end - start {
            let next = start + header.byteCount
            if next == end { return end }
            let head = try file.storage.read(at: next, count: BatchHeader.size)
            if let header = BatchHeader(head), header.isPlausible, header.byteCount <= end - next {
                let bytes = try file.storage.read(at: next, count: header.byteCount)
                if RecordBatch(bytes)?.hasValidChecksum ?? false { return next }
            }
        }
        return try BatchSearch.goodBatch(in: file, range: start + 1..<end, offsets: least..<bound) ?? end
    }

    // MARK: Decisions

    private mutating func extend(_ bytes: Range<Int>, cause: DamageCause) {
        open = ((open?.bytes.lowerBound ?? bytes.lowerBound)..<bytes.upperBound, open?.cause ?? cause)
    }

    private mutating func acceptCandidate(_ batch: RecordBatch, at start: Int) {
        let header = batch.header
        if header.baseOffset < candidate?.header.nextOffset ?? nextOffset || header.lastOffset >= bound {
            let bytes = start..<start + batch.bytes.count
            let cause = DamageCause.badOffset(header.baseOffset)
            guard let known = candidate, !known.isCertain, header.lastOffset < bound, header.baseOffset >= nextOffset
            else {
                return extend(bytes, cause: cause)
            }
            // The candidate is damaged. This batch is good if it fits after the batches before, with room for the
            // candidate.
            open = (
                known.position..<(open?.bytes.upperBound ?? known.bytes.upperBound), .badOffset(known.header.baseOffset)
            )
            candidate = nil
            guard header.baseOffset == nextOffset + Int64(known.header.lastOffsetDelta) + 1 else {
                return extend(bytes, cause: cause)
            }
        }
        let least = candidate?.header.nextOffset ?? nextOffset
        let isCertain = isFirstCertain || (open == nil && header.baseOffset == least)
        isFirstCertain = false
        emitCandidate(below: header.baseOffset, before: header)
        candidate = Candidate(batch: batch, position: start, isCertain: isCertain)
    }

    /// Whether the list of epochs has another one than `epoch` at `offset`. Very old batches have no epoch.
    private func isDenied(_ epoch: LeaderEpoch, at offset: Offset) -> Bool {
        guard epoch != .none, offset < epochsEnd, let known = epochs.epoch(at: offset) else { return false }
        return known != epoch
    }

    /// Whether the list of epochs contradicts `header`, but neither of its neighbours.
    private func hasWrongEpoch(_ header: BatchHeader, before next: BatchHeader?) -> Bool {
        guard isDenied(header.leaderEpoch, at: header.baseOffset) else { return false }
        let isListWrong =
            (leaderEpoch.map { isDenied($0, at: nextOffset + -1) } ?? false)
            || (next.map { isDenied($0.leaderEpoch, at: $0.baseOffset) } ?? false)
        return !isListWrong
    }

    /// Adds the candidate to the results, and the damage after it. `offset` is the base offset of the following batch,
    /// `next`.
    private mutating func emitCandidate(below offset: Offset, before next: BatchHeader? = nil) {
        if let known = candidate {
            candidate = nil
            if hasWrongEpoch(known.header, before: next) {
                let end = open?.bytes.upperBound ?? known.bytes.upperBound
                open = (known.position..<end, .badEpoch(known.header.leaderEpoch))
            } else {
                ready.append(.batch(known.batch, position: known.position))
                nextOffset = known.header.nextOffset
                leaderEpoch = known.header.leaderEpoch
            }
        }
        if let found = open {
            ready.append(
                .damage(Damage(bytes: found.bytes, offsets: nextOffset..<max(nextOffset, offset), cause: found.cause)))
            open = nil
        }
    }
}
