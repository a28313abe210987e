// What the leader of a waiting log knows of it: a plain value, which the notes of the log make again at every other leader. Its size follows
// the number of targets, and not that of the records.
//
// Rules: the records of one target are released in the order of their keys, one release at a time. No record gets a key below the last
// released one of its target, so one key says which records are gone. A target that takes nothing holds up no other.

package import Basics
package import Operations
package import Records

/// The records of one target.
package struct TargetState: Sendable {
    /// Records that are neither in a release nor cancelled.
    var waitingCount = 0
    var cursor = DueKey.first
    /// It may not have arrived.
    var release: Release?
    /// Negative until the target has one.
    var producerId: Int64 = -1
    var sequence: Int32 = 0
    var knownAt = Offset.zero
    var cancelled = Cancellations()
    /// The next records. Its horizon is at least `cursor`.
    package var window = DueWindow(horizon: .first, capacity: 1)
    /// What has come behind the horizon since a search began; nil without one.
    var arrivals: DueWindow?
}

struct Cancellations: Sendable {
    var below: Int64 = 0
    var offsets: Set<Int64> = []

    func contains(_ entry: DueEntry) -> Bool {
        entry.key.offset < below || (!offsets.isEmpty && offsets.contains(entry.key.offset))
    }
}

/// Consecutive parcels, and when their records are due.
struct Chunk: Sendable {
    static let bytesMax = 256 << 10

    var lowest: DueKey
    var highest: DueKey
    var byteCount: Int

    var offsets: Range<Offset> { Offset(lowest.offset)..<Offset(highest.offset + 1) }
}

package struct WaitingState: Sendable {
    /// The windows of all targets have about so many entries, of 24 bytes each.
    package var budget = 100_000
    package private(set) var targets: [DelayTarget: TargetState] = [:]
    private(set) var chunks: [Chunk] = []
    /// The log end offset.
    var end = Offset.zero
    private var senders = Senders()

    package init() {}

    package var waitingCount: Int { targets.values.reduce(0) { $0 + $1.waitingCount } }
    var isDone: Bool { targets.values.allSatisfy { $0.waitingCount == 0 && $0.release == nil } }
    var cancelledCount: Int { targets.values.reduce(0) { $0 + $1.cancelled.offsets.count } }

    // MARK: Notes

    /// Applies the notes of the next batch of the log.
    package mutating func replay(_ notes: [WaitingNote], of header: BatchHeader) {
        for note in notes {
            if case .label(let label) = note.content { record(label, of: note.target, header) }
            targets[note.target, default: TargetState()].apply(note.content, at: header.baseOffset)
        }
        end = header.nextOffset
    }

    private mutating func record(_ label: ParcelLabel, of target: DelayTarget, _ header: BatchHeader) {
        senders.add(label, for: target)
        var chunk = Chunk(
            lowest: DueKey(due: label.dues.lowerBound, offset: header.baseOffset.rawValue),
            highest: DueKey(due: label.dues.upperBound, offset: header.lastOffset.rawValue), byteCount: header.byteCount)
        if let last = chunks.last, last.byteCount + header.byteCount <= Chunk.bytesMax {
            chunks.removeLast()
            chunk.lowest = DueKey(due: min(chunk.lowest.due, last.lowest.due), offset: last.lowest.offset)
            (chunk.highest.due, chunk.byteCount) = (max(chunk.highest.due, last.highest.due), chunk.byteCount + last.byteCount)
        }
        chunks.append(chunk)
    }

    /// Applies notes, and returns the batch that must be appended for them.
    package mutating func write(_ notes: [WaitingNote], at time: Timestamp) -> RecordBatch {
        let batch = WaitingBatch.of(notes, at: end, time: time)
        replay(notes, of: batch.header)
        return batch
    }

    // MARK: Parcels

    /// Returns the batch that must be appended for a parcel; nil if the log has it already. A window begins only if the day `isNear`.
    package mutating func take(_ parcel: Parcel, isNear: Bool) -> RecordBatch? {
        guard !senders.contains(parcel) else { return nil }
        let batch = WaitingBatch.of(
            parcel, at: end, floor: max(parcel.day.start.milliseconds, targets[parcel.target]?.cursor.due ?? 0))
        let isFirst = targets[parcel.target]?.waitingCount ?? 0 == 0
        replay(WaitingBatch.notes(in: batch.bytes), of: batch.header)
        guard var target = targets.removeValue(forKey: parcel.target) else { return batch }
        if isNear, isFirst, target.arrivals == nil { target.window = DueWindow(capacity: budget) }
        WaitingBatch.forEachEntry(of: batch) { entry, _ in
            if entry.key <= target.window.horizon { target.window.offer(entry) } else { target.arrivals?.offer(entry) }
        }
        targets[parcel.target] = target
        return batch
    }

    /// Each target gets its share of the budget, if the windows have much more together.
    package mutating func limitWindows() {
        guard targets.values.reduce(0, { $0 + $1.window.count }) > 3 * budget + 32 * targets.count else { return }
        let total = waitingCount
        for (id, count) in targets.mapValues(\.waitingCount) {
            let capacity = share(of: count, in: total)
            targets[id]?.window.capacity = capacity
            targets[id]?.window.trim()
        }
    }

    private func share(of count: Int, in total: Int) -> Int { max(16, budget * count / max(1, total)) }

    // MARK: Releases

    /// Makes the next releases use new producer IDs. If the log has lost its tail, the targets already have the next sequence numbers,
    /// and would drop new records as duplicates. A pending release keeps its ID.
    mutating func retireProducerIds() {
        for id in Array(targets.keys) {
            targets[id]?.producerId = -1
            targets[id]?.sequence = 0
        }
    }

    package mutating func setProducerId(_ id: Int64, of target: DelayTarget) {
        if targets[target]?.producerId == -1 { targets[target]?.producerId = id }
    }

    /// Takes the records that are due out of the window, at least one. The result must be written.
    package mutating func nextRelease(of id: DelayTarget, now: Timestamp, countMax: Int, bytesMax: Int) -> Release? {
        guard var target = targets.removeValue(forKey: id) else { return nil }
        defer { targets[id] = target }
        guard target.release == nil, target.producerId >= 0, let first = target.window.first else { return nil }
        var (release, room) = (Release(producerId: target.producerId, sequence: target.sequence, firstDue: first.key.due), bytesMax)
        while let next = target.window.first, next.key.due <= now.milliseconds, release.count < countMax,
            release.count == 0 || Int(next.size) <= room
        {
            release.add(next)
            room -= Int(next.size)
            target.window.removeFirst()
        }
        return release.count > 0 ? release : nil
    }

    /// The target has its last release. The log may learn that later.
    package mutating func finishRelease(of target: DelayTarget) { targets[target]?.release = nil }

    /// Those of `entries` that still wait.
    package func waiting(_ entries: [DueEntry], of id: DelayTarget) -> [Int64] {
        guard let target = targets[id] else { return [] }
        return entries.filter { $0.key > target.cursor && !target.cancelled.contains($0) }.map(\.key.offset)
    }

    // MARK: Searches

    /// Returns what to search for, if a window has run low. `finishSearch` must follow.
    package mutating func beginSearch() -> [DelayTarget: Wanted] {
        let open = targets.filter { !$1.window.isWhole && $1.waitingCount > 0 && $1.window.count <= $1.window.capacity / 2 }
            .mapValues { (waiting: $0.waitingCount, known: $0.window.count) }
        guard !open.isEmpty else { return [:] }
        let free = max(0, budget - targets.values.reduce(0) { $0 + $1.window.count } / 2)
        let total = waitingCount
        var wanted: [DelayTarget: Wanted] = [:]
        for (id, counts) in open {
            let capacity = max(share(of: counts.waiting, in: total), free / open.count)
            targets[id]?.window.capacity = max(capacity, 2 * counts.known)
            targets[id]?.arrivals = DueWindow(capacity: capacity)
            wanted[id] = targets[id].map { Wanted($0, after: $0.window.horizon, count: counts.waiting - counts.known, capacity) }
        }
        return wanted
    }

    package mutating func finishSearch(_ results: [DelayTarget: Wanted]) {
        for (id, result) in results {
            guard var target = targets.removeValue(forKey: id) else { continue }
            // A window that has overflowed meanwhile lacks records before those that were found.
            if let arrivals = target.arrivals.take(), target.window.horizon == result.after {
                target.window.extend(by: [result.found, arrivals], without: target.cancelled.contains)
                // A repair may have removed records.
                if target.window.isWhole { target.waitingCount = target.window.count }
            }
            targets[id] = target
        }
    }
}

extension TargetState {
    fileprivate mutating func apply(_ content: WaitingNote.Content, at offset: Offset) {
        switch content {
        case .label(let label): (waitingCount, knownAt) = (waitingCount + Int(label.count), max(knownAt, label.knownAt))
        case .release(let next):
            (release, cursor, producerId) = (next, next.last, next.producerId)
            (sequence, waitingCount) = (
                BatchHeader.sequence(next.sequence, advancedBy: next.count), max(0, waitingCount - Int(next.count))
            )
            if window.horizon < cursor { window = DueWindow(horizon: cursor, capacity: 1) }
        case .arrived: release = nil
        case .cancel(let offsets):
            cancelled.offsets.formUnion(offsets)
            waitingCount = max(0, waitingCount - offsets.count)
            window.removeAll(where: cancelled.contains)
        case .cancelAll:
            (cancelled, waitingCount) = (Cancellations(below: offset.rawValue), 0)
            window.removeAll { _ in true }
        }
    }
}

/// The last parcels of the last senders. A producer has five batches in flight at most.
private struct Senders: Sendable {
    private static let parcelsMax = 8
    private static let generationMax = 10_000

    private struct Sender: Hashable {
        var target: DelayTarget
        var producerId: Int64
    }

    private struct Mark: Equatable {
        var epoch: Int16
        var sequence: Int32
        /// A batch whose delays count from its arrival can have other records for a day when it comes again.
        var count: Int32

        /// Sequence numbers wrap, and a producer may send a billion records between two parcels: only near ones count as later.
        func precedes(_ other: Mark) -> Bool {
            epoch == other.epoch ? (1...1_000_000).contains((other.sequence &- sequence) & .max) : epoch < other.epoch
        }
    }

    private var recent: [Sender: [Mark]] = [:]
    private var former: [Sender: [Mark]] = [:]

    mutating func add(_ label: ParcelLabel, for target: DelayTarget) {
        guard label.producerId >= 0 else { return }
        let sender = Sender(target: target, producerId: label.producerId)
        let known = recent[sender] ?? former[sender] ?? []
        if recent.count >= Senders.generationMax { (former, recent) = (recent, [:]) }
        recent[sender] =
            known.suffix(Senders.parcelsMax - 1) + [Mark(epoch: label.epoch, sequence: label.sequence, count: label.count)]
    }

    /// A parcel before all that are remembered is a late attempt of a broker: its producer has had a response long ago.
    func contains(_ parcel: Parcel) -> Bool {
        let header = parcel.records.header
        let sender = Sender(target: parcel.target, producerId: header.producerId)
        let (known, mark) = (
            recent[sender] ?? former[sender] ?? [],
            Mark(epoch: header.producerEpoch, sequence: header.baseSequence, count: header.recordCount)
        )
        return known.contains(mark) || (known.count == Senders.parcelsMax && known.allSatisfy(mark.precedes))
    }
}
