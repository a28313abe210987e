// The message store of a topic-backed queue, used by its leader (`WorkQueue`). Message IDs are log offsets. The queue's
// share partition, accessed through `QueueCursor`, tracks which messages are ready, acquired and acknowledged, and is
// loaded once the log has a record. The store reads ahead to support priorities and byte limits.

import Basics
import Bytes
import Log
import Partitions
import Records
import ShareGroups

final class LogStore: QueueStore {
    /// Priorities apply within this many messages of the oldest ready one.
    private static let lookahead: Int64 = 1_000_000
    /// Chunks read ahead per event-loop iteration.
    private static let chunksPerIteration = 16
    private static let skippedOffsetsPerIteration = 10_000

    private unowned let engine: AmqpEngine
    private let queue: QueueDefinition
    private let log: QueueLog
    private var cursor: QueueCursor?
    /// Stored upper bounds on the delivered offsets, which decide the `redelivered` flag after a failover.
    private(set) var reservation: DeliveryReservation?
    /// If the share state has no delivery bounds, a former leader may have delivered all messages below this offset.
    private let possiblyDeliveredEnd: Int64
    /// The ready messages below `indexEnd` whose priority level is above 0.
    private var index = ReadyIndex()
    private var indexEnd: Int64 = 0
    /// Total body bytes of the ready messages below `countedEnd`.
    private var byteCount = 0
    private var countedEnd: Int64 = 0

    init(_ queue: QueueDefinition, log: QueueLog, possiblyDeliveredEnd: Int64, engine: AmqpEngine) {
        self.queue = queue
        self.log = log
        self.possiblyDeliveredEnd = possiblyDeliveredEnd
        self.engine = engine
    }

    func open() -> Bool {
        if cursor == nil {
            guard log.replica.log.endOffset.rawValue > log.start else {
                log.watch(above: log.start)
                return true
            }
            cursor = QueueCursor(engine.groups, id: log.replica.id.topic, replica: log.replica, in: log.epoch) {
                [engine, id = queue.id] in
                engine.leaders.markDue(id)
            }
        }
        guard let cursor, cursor.isOpen else { return false }
        cursor.refresh()
        if reservation == nil {
            let id = Int64(bitPattern: engine.makeId().low | 1)
            reservation = DeliveryReservation(cursor, id: id, fallbackEnd: possiblyDeliveredEnd) { [engine, queue] in
                engine.leaders.markDue(queue.id)
            }
        }
        return true
    }

    var unreadableSince: Instant? { readyCount > 0 ? log.unreadableSince : nil }
    var hasEnded: Bool { log.hasEnded || cursor?.hasEnded ?? false }
    func mayDeliver() -> Bool { cursor?.confirmLeadership() ?? true }
    var readyCount: Int { cursor?.readyCount ?? 0 }
    var maxAcquired: Int { cursor?.maxAcquired ?? .max }
    var end: Int64 { cursor?.end ?? log.start }

    func append(_ batch: ByteSlice, completion: @escaping (QueueAppendResult) -> Void) {
        log.append(batch, completion: completion)
    }

    // MARK: Reading ahead

    /// Visits the records of ready messages from `next` up to `end`, advancing `next`. Returns whether the scan is
    /// complete.
    private func scan(_ next: inout Int64, upTo end: Int64, visit: (Record) -> Void) -> Bool {
        guard let cursor, let first = cursor.firstReady else { return true }
        next = max(next, first)
        for _ in 0..<LogStore.chunksPerIteration {
            guard next < end else { return true }
            guard let chunk = log.chunk(at: next) else { return false }
            let range = next..<min(chunk.range.upperBound, cursor.end)
            for record in chunk.records where range.contains(record.offset.rawValue) {
                if cursor.deliveryCount(ofReady: record.offset.rawValue) != nil { visit(record) }
            }
            next = range.upperBound
        }
        engine.leaders.markDue(queue.id)
        return false
    }

    func readyByteCount() -> Int? {
        // Share consumers and record deletion bypass this counter, so reset it when no messages are ready.
        if readyCount == 0 { byteCount = 0 }
        return scan(&countedEnd, upTo: end) { byteCount += $0.value?.count ?? 0 } ? max(0, byteCount) : nil
    }

    /// Indexes the priorities in the lookahead window starting at `first`. Returns whether the index is complete.
    private func readPriorities(from first: Int64) -> Bool {
        scan(&indexEnd, upTo: min(end, first + LogStore.lookahead)) { record in
            let level = queue.settings.priorityLevel(of: Message.priority(of: record))
            if level > 0 { index.insert(record.offset.rawValue, level: level) }
        }
    }

    // MARK: Messages

    /// The next ready message by priority, then offset. Offsets without a message, such as transaction markers, are
    /// acknowledged and skipped.
    func first() -> MessageLookup {
        guard let cursor else { return .none }
        for _ in 0..<LogStore.skippedOffsetsPerIteration {
            guard var offset = cursor.firstReady else { return .none }
            if queue.settings.maxPriority > 0 {
                guard readPriorities(from: offset) else { return .pending }
                index.removeStale { cursor.deliveryCount(ofReady: $0) != nil }
                // Each out-of-order delivery adds offset ranges (runs) to the stored share state. At their limit, fall
                // back to offset order.
                if let highest = index.first, cursor.hasRunCapacity { offset = highest }
            }
            switch log.message(at: offset) {
            case .pending: return .pending
            case .found(var entry):
                entry.requeueCount = cursor.deliveryCount(ofReady: offset) ?? 0
                entry.isPossiblyDelivered =
                    offset < reservation?.inherited.end(of: queue.settings.priorityLevel(of: entry.ref.priority))
                    ?? possiblyDeliveredEnd
                return .found(entry)
            case .none: if cursor.acquire(offset) { cursor.finish([offset], cause: nil) }
            }
        }
        engine.leaders.markDue(queue.id)
        return .pending
    }

    func acquiredMessage(_ id: Int64) -> MessageLookup { id < end ? log.message(at: id) : .pending }

    func acquire(_ ref: MessageRef) -> Bool {
        guard cursor?.acquire(ref.id) ?? false else { return false }
        if ref.id < countedEnd { byteCount -= ref.bodyBytes }
        return true
    }

    func deliveryCount(_ id: Int64) -> Int { cursor?.deliveryCount(ofAcquired: id) ?? 0 }

    func release(_ refs: [MessageRef], wereSent: Bool) {
        cursor?.release(refs.map(\.id), wereSent: wereSent)
        for ref in refs {
            if ref.id < countedEnd { byteCount += ref.bodyBytes }
            let level = queue.settings.priorityLevel(of: ref.priority)
            if ref.id < indexEnd, level > 0 { index.insert(ref.id, level: level) }
        }
        guard !wereSent else { return }
        for ref in refs.sorted(by: { $0.id > $1.id }) where cursor?.deliveryCount(ofReady: ref.id) == 0 {
            reservation?.withdrawDelivery(ref.id, level: queue.settings.priorityLevel(of: ref.priority))
        }
    }

    func finish(_ ids: [Int64], reason: DeadLetter.Reason?) { cursor?.finish(ids, cause: reason?.cause) }

    func purge() {
        cursor?.purge()
        index = ReadyIndex()
        byteCount = 0
    }

    func finishIteration() {
        cursor?.publishChanges()
        log.trimCache()
    }

    func persist(completion: @escaping (Result<Void, ShareResult>) -> Void) {
        if let cursor { cursor.store(completion: completion) } else { completion(.success(())) }
    }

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
        case .maxLength: .overflow
        case .deliveryLimit: .tooManyDeliveries
        }
    }
}
