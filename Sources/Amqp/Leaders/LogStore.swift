// The messages of a queue that is a topic. The window of its share group says which of them are ready, held and done; it is loaded when the log
// has a record. For priorities and for a limit of bytes the store reads ahead.

import Basics
import Bytes
import Log
import Records
import Replication
import Shares

final class LogStore: QueueStore {
    /// Priorities count among so many messages from the oldest ready one on.
    private static let lookahead: Int64 = 1_000_000
    /// Chunks that are read ahead in one turn of the loop.
    private static let chunksPerTurn = 16
    private static let voidsPerTurn = 10_000

    private unowned let host: AmqpHost
    private let queue: QueueDefinition
    private let log: QueueLog
    private var cursor: QueueCursor?
    private(set) var reservation: DeliveryReservation?
    /// If the share state has no delivery bounds, a former leader may have delivered all messages below this offset.
    private let doubtEnd: Int64
    /// The ready messages below `indexEnd` whose level is above 0.
    private var index = ReadyIndex()
    private var indexEnd: Int64 = 0
    /// The bodies of the ready messages below `countedEnd`.
    private var byteCount = 0
    private var countedEnd: Int64 = 0

    init(_ queue: QueueDefinition, _ log: QueueLog, doubtEnd: Int64, _ host: AmqpHost) {
        (self.queue, self.log, self.doubtEnd, self.host) = (queue, log, doubtEnd, host)
    }

    func open() -> Bool {
        if cursor == nil {
            guard log.replica.log.endOffset.rawValue > log.start else {
                log.watch(above: log.start)
                return true
            }
            cursor = QueueCursor(host.groups, log.replica.id.topic, log.replica, in: log.epoch) { [host, id = queue.id] in
                host.leaders.markDue(id)
            }
        }
        guard let cursor, cursor.isOpen else { return false }
        cursor.refresh()
        if reservation == nil {
            let id = Int64(bitPattern: host.makeId().low | 1)
            reservation = DeliveryReservation(cursor, id: id, fallbackEnd: doubtEnd) { [host, queue] in
                host.leaders.markDue(queue.id)
            }
        }
        return true
    }

    var unreadableSince: Instant? { readyCount > 0 ? log.unreadableSince : nil }
    var hasEnded: Bool { log.hasEnded || cursor?.hasEnded ?? false }
    func mayDeliver() -> Bool { cursor?.confirmLeadership() ?? true }
    var readyCount: Int { cursor?.readyCount ?? 0 }
    var heldMax: Int { cursor?.heldMax ?? .max }
    var end: Int64 { cursor?.end ?? log.start }

    func append(_ batch: ByteSlice, then: @escaping (AppendVerdict) -> Void) { log.append(batch, then: then) }

    // MARK: Reading ahead

    /// Visits the records of ready messages from `next` up to `end`, and moves `next`. Returns whether it got there.
    private func scan(_ next: inout Int64, upTo end: Int64, _ visit: (Record) -> Void) -> Bool {
        guard let cursor, let first = cursor.firstReady else { return true }
        next = max(next, first)
        for _ in 0..<LogStore.chunksPerTurn {
            guard next < end else { return true }
            guard let chunk = log.chunk(at: next) else { return false }
            let range = next..<min(chunk.range.upperBound, cursor.end)
            for record in chunk.records where range.contains(record.offset.rawValue) {
                if cursor.deliveryCount(ofReady: record.offset.rawValue) != nil { visit(record) }
            }
            next = range.upperBound
        }
        host.leaders.markDue(queue.id)
        return false
    }

    func readyByteCount() -> Int? {
        // Members of the share group, and deletions of records, take messages without a word.
        if readyCount == 0 { byteCount = 0 }
        return scan(&countedEnd, upTo: end) { byteCount += $0.value?.count ?? 0 } ? max(0, byteCount) : nil
    }

    /// Returns whether the priorities are known from `first` on.
    private func readPriorities(from first: Int64) -> Bool {
        scan(&indexEnd, upTo: min(end, first + LogStore.lookahead)) { record in
            let level = queue.settings.level(of: Message.priority(of: record))
            if level > 0 { index.insert(record.offset.rawValue, level: level) }
        }
    }

    // MARK: Messages

    func first() -> Lookup {
        guard let cursor else { return .none }
        for _ in 0..<LogStore.voidsPerTurn {
            guard var offset = cursor.firstReady else { return .none }
            if queue.settings.priorityMax > 0 {
                guard readPriorities(from: offset) else { return .later }
                index.tidy { cursor.deliveryCount(ofReady: $0) != nil }
                // Each message that overtakes others adds runs to the stored state.
                if let highest = index.first, cursor.hasFewRuns { offset = highest }
            }
            switch log.message(at: offset) {
            case .later: return .later
            case .found(var entry):
                entry.returnCount = cursor.deliveryCount(ofReady: offset) ?? 0
                entry.isInDoubt = offset < reservation?.inherited.end(of: queue.settings.level(of: entry.mark.priority)) ?? doubtEnd
                return .found(entry)
            case .none: if cursor.hold(offset) { cursor.finish([offset], nil) }
            }
        }
        host.leaders.markDue(queue.id)
        return .later
    }

    func held(_ id: Int64) -> Lookup { id < end ? log.message(at: id) : .later }

    func hold(_ mark: MessageMark) -> Bool {
        guard cursor?.hold(mark.id) ?? false else { return false }
        if mark.id < countedEnd { byteCount -= mark.bodyCount }
        return true
    }

    func deliveryCount(_ id: Int64) -> Int { cursor?.deliveryCount(ofHeld: id) ?? 0 }

    func release(_ marks: [MessageMark], wereSent: Bool) {
        cursor?.release(marks.map(\.id), wereSent: wereSent)
        for mark in marks {
            if mark.id < countedEnd { byteCount += mark.bodyCount }
            let level = queue.settings.level(of: mark.priority)
            if mark.id < indexEnd, level > 0 { index.insert(mark.id, level: level) }
        }
        guard !wereSent else { return }
        for mark in marks.sorted(by: { $0.id > $1.id }) where cursor?.deliveryCount(ofReady: mark.id) == 0 {
            reservation?.withdrawDelivery(mark.id, level: queue.settings.level(of: mark.priority))
        }
    }

    func finish(_ ids: [Int64], _ reason: DeadLetter.Reason?) { cursor?.finish(ids, reason?.cause) }

    func purge() {
        cursor?.purge()
        (index, byteCount) = (ReadyIndex(), 0)
    }

    func rest() {
        cursor?.announce()
        log.rest()
    }

    func store(then: @escaping (Bool) -> Void) { if let cursor { cursor.store(then: then) } else { then(true) } }

    func close() {
        log.close()
        reservation = nil
        cursor.take()?.close()
    }
}

extension DeadLetter.Reason {
    fileprivate var cause: DeadLetterCause {
        switch self {
        case .rejected: .rejected
        case .expired: .expired
        case .length: .overflow
        case .returns: .tooManyDeliveries
        }
    }
}
