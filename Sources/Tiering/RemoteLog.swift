// What readers of any thread know of the objects of one replica: their list, and the facts and pieces that are on this machine. What a
// reader lacks, it orders from `Downloads`.

import Basics
import Environment
import Log
import Synchronization

/// Something of the object with `offset`.
struct Want: Hashable, Sendable {
    enum Kind: Sendable {
        case list, facts, piece
    }

    var kind: Kind
    var offset: Offset
}

/// A piece in the cache.
final class CachedPiece: Sendable {
    let piece: LogPiece
    /// In nanoseconds of the monotonic clock.
    let lastUse: Atomic<Int64>
    /// It was read ahead, and its first reader orders the next ones.
    let leadsOn: Atomic<Bool>

    init(_ piece: LogPiece, at now: Instant, leadsOn: Bool) {
        self.piece = piece
        lastUse = Atomic(now.nanoseconds)
        self.leadsOn = Atomic(leadsOn)
    }
}

final class RemoteLog: RemoteRecords {
    struct State {
        /// Nil until the bucket was listed.
        var list: ObjectList?
        /// Offsets that no object has, by two lists.
        var missing: [Range<Offset>] = []
        /// Offsets that are not uploaded, because this replica's copy is damaged. Ascending.
        var unreadable: [Range<Offset>] = []
        /// The records below `end` are uploaded without waiting for their age.
        var flush: (end: Offset, requestedAt: Instant)?
        var facts: [ObjectName: ObjectFacts] = [:]
        var pieces: [CachedPiece] = []
        /// What is ordered, and when a reader has asked for it last.
        var wanted: [Want: Instant] = [:]
    }

    /// `ahead` is the number of further pieces that the reader will probably need. Nobody waits for an order that `isGuess`.
    typealias Order = @Sendable (RemoteLog, Want, _ ahead: Int, _ isGuess: Bool) -> Void

    private static let wantedMax = 64
    /// Keeps clients from forcing many small objects.
    private static let flushInterval = Duration.seconds(30)

    let key: TopicIdPartition
    let folder: ObjectFolder
    let truncationCount: Int
    let state = Mutex(State())
    private let clock: any Clock
    private let order: Order

    init(_ key: TopicIdPartition, _ folder: ObjectFolder, truncationCount: Int, _ clock: any Clock, order: @escaping Order) {
        (self.key, self.folder, self.truncationCount, self.clock, self.order) = (key, folder, truncationCount, clock, order)
    }

    var list: ObjectList? { state.withLock { $0.list } }

    func cached(holding offset: Offset) -> CachedPiece? { state.withLock { $0.pieces.first { $0.piece.offsets.contains(offset) } } }

    func hasPiece(holding offset: Offset) -> Bool { cached(holding: offset) != nil }

    func piece(holding offset: Offset) throws(StorageError) -> LogPiece {
        guard let cached = cached(holding: offset) else {
            try requireNotMissing(offset..<offset + 1)
            // A reader that jumps gets no more than it has asked for.
            throw ask(for: Want(kind: .piece, offset: offset), ahead: hasPiece(holding: offset + -1) ? 3 : 0)
        }
        cached.lastUse.store(clock.now.nanoseconds, ordering: .relaxed)
        if cached.leadsOn.exchange(false, ordering: .relaxed) {
            order(self, Want(kind: .piece, offset: cached.piece.offsets.upperBound), 2, true)
        }
        return cached.piece
    }

    private func requireNotMissing(_ range: Range<Offset>) throws(StorageError) {
        guard let hole = state.withLock({ $0.missing.first { $0.overlaps(range) } }) else { return }
        throw .corrupt(
            path: folder.logs, position: 0, reason: "no object has the offsets \(hole.lowerBound) to \(hole.upperBound + -1)")
    }

    private func ask(for want: Want, ahead: Int = 0) -> StorageError {
        let now = clock.now
        let isNew = state.withLock { state in
            (state.wanted[want] != nil || state.wanted.count < RemoteLog.wantedMax)
                && state.wanted.updateValue(now, forKey: want) == nil
        }
        if isNew { order(self, want, ahead, false) }
        return .inBucket
    }

    /// The objects with records of `range`, up to the first offset that none is known to have.
    private func objects(in range: Range<Offset>) -> (objects: ArraySlice<ObjectList.Object>, end: Offset) {
        let list = list ?? ObjectList()
        let end = min(range.upperBound, list.end(from: range.lowerBound))
        return (end > range.lowerBound ? list.objects(from: range.lowerBound).prefix { $0.name.base < end } : [], end)
    }

    /// Throws unless the offsets up to `end` are all of `range`: a hole is never skipped.
    private func requireEnd(_ end: Offset, of range: Range<Offset>) throws(StorageError) {
        guard end < range.upperBound else { return }
        try requireNotMissing(end..<end + 1)
        throw ask(for: Want(kind: .list, offset: end))
    }

    func firstOffset(in range: Range<Offset>, reaching time: Timestamp) throws(StorageError) -> Offset? {
        let (objects, end) = objects(in: range)
        for object in objects where object.name.time >= time {
            guard let facts = state.withLock({ $0.facts[object.name] }) else {
                // Reads use the object that begins last.
                throw ask(for: Want(kind: .facts, offset: object.name.base))
            }
            let pieces = facts.pieces[facts.piece(holding: range.lowerBound)...]
            let first = pieces.first { $0.maxTimestamp >= time && $0.base < min(end, object.usableEnd) }
            if let first { return max(first.base, range.lowerBound) }
        }
        try requireEnd(end, of: range)
        return nil
    }

    func maxTimestamp(in range: Range<Offset>) throws(StorageError) -> Timestamp? {
        let (objects, end) = objects(in: range)
        try requireEnd(end, of: range)
        var greatest: Timestamp?
        for object in objects {
            var time = object.name.time
            if object.name.base < range.lowerBound || object.usableEnd < object.name.end {
                guard let facts = state.withLock({ $0.facts[object.name] }) else {
                    throw ask(for: Want(kind: .facts, offset: object.name.base))
                }
                let pieces = facts.pieces[facts.piece(holding: range.lowerBound)...].prefix { $0.base < object.usableEnd }
                time = pieces.map(\.maxTimestamp).max() ?? .none
            }
            greatest = max(greatest ?? time, time)
        }
        return greatest
    }

    func timestamp(near offset: Offset) throws(StorageError) -> Timestamp {
        guard let list, let object = list.object(holding: offset) else { throw ask(for: Want(kind: .list, offset: offset)) }
        guard let before = list.object(holding: object.name.base + -1)?.name.time, before < object.name.time else {
            return object.name.time
        }
        let share = Double(offset - object.name.base) / Double(object.name.end - object.name.base)
        let span = Double(object.name.time.milliseconds - before.milliseconds)
        return Timestamp(milliseconds: before.milliseconds + Int64(min(share * span, 1e15)))
    }

    func flush(upTo end: Offset) -> Offset {
        let now = clock.now
        return state.withLock { state in
            if let flush = state.flush, now - flush.requestedAt < RemoteLog.flushInterval { return flush.end }
            state.flush = (end, now)
            return end
        }
    }

    func uploadedEnd(from offset: Offset) -> Offset {
        state.withLock { state in
            // Holes are reported separately. Each replica checks for them before it deletes its own copy.
            (state.missing + state.unreadable).reduce(state.list?.end(from: offset) ?? offset) { end, hole in
                hole.contains(end) ? state.list?.end(from: hole.upperBound) ?? end : end
            }
        }
    }
}
