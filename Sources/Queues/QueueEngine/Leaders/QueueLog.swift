// The leader's access to the log of a queue or stream: appends batches with acks=all and reads messages through a small
// cache of decoded chunks. Small uncompressed batches in memory are read on the event loop, others on the thread pool.
// The queue is woken when such a read ends, and retries failed reads indefinitely.
//
// Owner: the queue's event loop.

import ClusterImage
import ShareGroups
import Basics
import Bytes
import DataPath
import Environment
import Log
import MetadataService
import Partitions
import Records
import ReplicaManagement
import Selectors

final class QueueLog {
    typealias AppendCompletion = (QueueAppendResult) -> Void

    /// Cached chunks per log. `QueueReadCache` limits the total over all logs.
    private static let maxChunks = (ofQueue: 3, ofStream: 4)
    /// Bytes per read. In-memory reads are cheap, so active queues divide `sharedReadBytes` among them. Streams use the
    /// maximum, because their consumers would evict each other's smaller chunks sooner.
    private static let readSizes = (16 << 10)...(128 << 10)
    private static let sharedReadBytes = 2 << 20

    /// How long the sync of best-effort messages may be put off, so that many share one.
    private static let maxSyncDelay = Duration.milliseconds(20)

    /// The number of completed batches that may wait for a sync. Beyond it, a slow disk holds up their publishers.
    private static let maxUnsyncedBatches = 1024

    /// Enough for the cursors of all selectors and the queue's other readers.
    private static let maxWaitingReads = 2 * WorkQueue.maxSelectors

    let replica: Partition
    let epoch: LeaderEpoch
    var queue: QueueDefinition
    let commits: LogCommits
    private let engine: LoopEngine
    /// Ordered from least to most recently used.
    private var chunks: [RecordChunk] = []
    /// The offset of the pool read that is running, or has failed and delays the next one.
    private var readingOffset: Int64?
    /// The offsets that wait for a pool read. They are read in turn, so that a long scan cannot starve other readers.
    private var waitingReads: [Int64] = []
    /// Whether a read is waiting for `QueueReadCache` to grant its memory.
    private(set) var isAwaitingMemory = false
    /// Whether `QueueReadCache` knows this log, and whether it was read since the last check.
    var isInCache = false
    var wasUsed = false
    private var lastReadOffset: Int64 = -1
    private(set) var unreadableSince: Instant?
    /// Messages below this offset may be delivered even if they are not synced yet.
    private(set) var earlyDeliveryEnd: Int64 = 0
    /// A queue may read up to this offset, beyond `end`, because its share partition withholds the open transactions.
    var cursorEnd: Int64 = 0
    private lazy var growthWatch = HighWatermarkWatch(replica, on: engine.loop) { [engine, id = queue.id] in
        engine.leaders.markDue(id)
    }
    private var isSyncScheduled = false
    private var unsyncedBatchCount = 0
    private var lastBestEffortAppend = Instant(nanoseconds: .min)

    init(_ queue: QueueDefinition, replica: Partition, epoch: LeaderEpoch, engine: LoopEngine) {
        self.queue = queue
        self.replica = replica
        self.epoch = epoch
        self.engine = engine
        commits = LogCommits(replica, epoch: epoch, engine: engine)
    }

    private var isStream: Bool { queue.settings.kind == .stream }
    var start: Int64 { replica.log.startOffset.rawValue }
    /// The last stable offset, at which a stream ends.
    var end: Int64 { max(replica.lastStableOffset.rawValue, earlyDeliveryEnd) }
    /// The log end offset when this broker became the leader. An earlier leader may have confirmed every record below
    /// it, although the high watermark does not show that until the followers have fetched.
    var epochStart: Int64 { replica.leader?.epochStart.rawValue ?? 0 }
    /// Whether the leader epoch has changed or the replica was replaced.
    var hasEnded: Bool { replica.leaderEpoch != epoch || engine.context.view.topic(queue.id)?.replicas[0] !== replica }

    // MARK: Writing

    /// Whether consumers need not wait for the sync. With one replica, a written message is lost only if the machine
    /// fails, and its publisher then has no confirm. A length limit would count it twice: as in flight and as ready.
    /// Older brokers would apply their consumers' acks of lost messages to new ones.
    private var deliversEarly: Bool {
        queue.settings.kind == .classic && !queue.settings.hasLengthLimit && engine.groups.supportsLargeQueues
            && engine.context.view.image.topics[queue.id]?.partitions[0]?.replicas.count == 1
    }

    /// `onWritten` gets the batch's end offset if the batch then waits for the sync or the followers.
    func append(_ batch: ByteSlice, onWritten: ((Int64) -> Void)? = nil, completion: @escaping AppendCompletion) {
        let operation = makeOperation { [self] outcome in
            // A cached batch would be delivered even if its commit is aborted.
            if RecordBatch(batch)?.header.isTransactional == true {
                commits.scheduleSweep()
            } else if case .stored(let base, _, _) = outcome {
                cacheIfNext(batch, at: base)
            }
            completion(QueueLog.appendResult(outcome))
        }
        if let onWritten {
            operation.onWritten = { [self] in
                // The append sets the batch's offset, unless it has written a copy, as for deduplication.
                let header = RecordBatch(batch)?.header
                onWritten(
                    (header.flatMap { $0.baseOffset > .zero ? $0.nextOffset : nil } ?? replica.log.endOffset).rawValue)
            }
        }
        start(operation, batch: batch)
    }

    /// Like `append`, but calls `onDeliverable` first if the messages may be delivered ahead of their sync. A
    /// best-effort batch completes at that point instead.
    func appendForEarlyDelivery(
        _ batch: ByteSlice, isBestEffort: Bool, onDeliverable: @escaping () -> Void,
        completion: @escaping AppendCompletion
    ) {
        guard deliversEarly, RecordBatch(batch)?.header.isTransactional == false else {
            return append(batch, completion: completion)
        }
        let isBestEffort = isBestEffort && unsyncedBatchCount < QueueLog.maxUnsyncedBatches
        let defersSync = isBestEffort && mayDeferSync()
        var pendingCompletion: AppendCompletion? = completion
        // The operation lives until the sync, but the batch's memory is accounted for only until the write.
        var unwritten: ByteSlice? = batch
        let operation = makeOperation { [self] outcome in
            if let batch = unwritten.take(), case .stored(let base, _, _) = outcome { cacheIfNext(batch, at: base) }
            guard let completion = pendingCompletion.take() else { return unsyncedBatchCount -= 1 }
            completion(QueueLog.appendResult(outcome))
        }
        operation.defersSync = defersSync
        operation.onWritten = { [self] in
            guard let batch = unwritten.take() else { return }
            // The batch must not overtake unsynced records from elsewhere, or an open transaction.
            guard let header = RecordBatch(batch)?.header, header.baseOffset.rawValue == end, !hasEnded else {
                return replica.requestSync()
            }
            if defersSync { scheduleSync() }
            earlyDeliveryEnd = min(header.nextOffset, replica.log.endOffset).rawValue
            cacheIfNext(batch, at: header.baseOffset)
            guard isBestEffort else { return onDeliverable() }
            unsyncedBatchCount += 1
            pendingCompletion.take()?(.stored)
        }
        start(operation, batch: batch)
    }

    /// Only a busy queue has syncs to share, and Kafka readers wait for the sync.
    private func mayDeferSync() -> Bool {
        let last = exchange(&lastBestEffortAppend, with: engine.loop.now)
        return engine.loop.now < last + QueueLog.maxSyncDelay && !replica.hasKafkaReaders
    }

    private func scheduleSync() {
        guard !isSyncScheduled else { return }
        isSyncScheduled = true
        engine.after(QueueLog.maxSyncDelay) { [self] in
            isSyncScheduled = false
            replica.requestSync()
        }
    }

    private func makeOperation(completion: @escaping (AppendOutcome) -> Void) -> AppendOperation {
        let operation = AppendOperation(
            engine.context, for: InternalCaller(engine.context), count: 1, acks: -1, timeoutMs: 10_000,
            allowsZstd: false,
            checkTransaction: { [commits] _, header, _, finish in commits.admit(header, completion: finish) },
            finish: { completion($0.parts[0].result ?? .failed(.timedOut)) })
        operation.isFromBroker = true
        return operation
    }

    private func start(_ operation: AppendOperation, batch: ByteSlice) {
        operation.append(batch, to: 0, of: engine.context.view.topic(queue.id))
        operation.startWaiting()
    }

    /// Caches an appended batch so that caught-up consumers need no log read. The append has set its offset and
    /// timestamp, unless it was a duplicate.
    private func cacheIfNext(_ bytes: ByteSlice, at base: Offset) {
        guard let last = chunks.last?.range, last.upperBound == base.rawValue, last.contains(lastReadOffset), !hasEnded,
            bytes.count <= QueueLog.readSizes.upperBound, base > .zero,
            // Copy a slice, which could otherwise retain a much larger peer request.
            let batch = RecordBatch(bytes.compacted()),
            batch.header.baseOffset == base, let chunk = try? RecordChunk(batch)
        else { return }
        _ = cache(chunk)
    }

    private static func appendResult(_ outcome: AppendOutcome) -> QueueAppendResult {
        switch outcome {
        case .stored: .stored
        case .failed(.log(.queueIsFull)): .full(fittingIndices: [])
        case .failed(.log(.storage(.file(let error)))) where error.kind == .noSpace: .diskFull
        case .failed(.refused(LogCommits.Refusal.coordinatorUnavailable)): .retry
        case .failed(.refused(LogCommits.Refusal.ended)): .commitEnded
        case .failed(.batch), .failed(.refused), .failed(.log(.outOfOrderSequence)),
            .failed(.log(.fencedProducerEpoch)):
            .failed
        case .failed: .retry
        }
    }

    /// Wakes the queue when the log grows beyond `offset`.
    func watch(above offset: Int64) { growthWatch.start(above: Offset(offset)) }

    // MARK: Reading

    /// The message at `offset`, which is below `end` or `cursorEnd`. Transaction markers, aborted records and offsets
    /// before `start` have none.
    func message(at offset: Int64) -> MessageLookup {
        guard offset >= start else { return .none }
        // Evict the chunk just finished, because queue consumers rarely go back.
        if offset == lastReadOffset + 1, !isStream,
            let index = chunks.firstIndex(where: { $0.range.upperBound == offset })
        {
            engine.leaders.readCache.cachedBytes -= chunks.remove(at: index).byteCount
        }
        guard let chunk = chunk(at: offset) else { return .pending }
        lastReadOffset = offset
        return chunk.record(at: offset).map { .found(QueuedMessage($0, in: queue.name)) } ?? .none
    }

    /// Offers the records after `offset`, which `message(at:)` has just returned, until `accepts` returns false. Stops at
    /// `end`, at an offset without a message, and at the end of the cached chunk.
    func readRecords(after offset: Int64, upTo end: Int64, while accepts: (Record) -> Bool) {
        guard let chunk = chunks.last, chunk.range.contains(offset) else { return }
        var next = offset + 1
        for record in chunk.records[chunk.records.partitionPoint { $0.offset.rawValue > offset }...] {
            guard next < end, record.offset.rawValue == next else { break }
            let isAccepted = accepts(record)
            guard isAccepted else { break }
            next += 1
        }
        lastReadOffset = next - 1
    }

    /// Tests the record of a message that was just read. The record tells untyped Kafka headers from AMQP's.
    func matches(_ entry: QueuedMessage, selector: Selector, allowance: inout Int) -> Bool {
        guard let record = chunk(at: entry.id)?.record(at: entry.id) else { return false }
        return selector.selects(record, conventions: engine.conventions, allowance: &allowance) {
            .queued(entry, in: queue.name)
        }
    }

    /// See `RecordChunk.gaps`. Nil unless the offsets are cached.
    func cachedGaps(around offsets: Range<Int64>) -> (before: Range<Int64>, after: Range<Int64>)? {
        chunks.last { $0.range.contains(offsets.lowerBound) }?.gaps(around: offsets)
    }

    /// Returns the next offset that may have a message, after `message(at:)` found none at `offset`.
    func endOfGap(at offset: Int64) -> Int64 {
        guard let chunk = chunks.last(where: { $0.range.contains(offset) }) else { return max(start, offset + 1) }
        return max(offset + 1, chunk.record(from: offset)?.offset.rawValue ?? chunk.range.upperBound)
    }

    /// Returns the chunk that contains `offset`, or nil while it is being read.
    func chunk(at offset: Int64) -> RecordChunk? {
        wasUsed = true
        if let index = chunks.lastIndex(where: { $0.range.contains(offset) }) {
            if index + 1 < chunks.count { chunks.append(chunks.remove(at: index)) }
            return chunks.last
        }
        // A stream's consumers would evict each other's chunks if they all took turns.
        if let readingOffset, isStream || offset == readingOffset || waitingReads.contains(offset) { return nil }
        let log = replica.log
        let range = readRange(from: offset)
        let share = isStream ? .max : QueueLog.sharedReadBytes / max(1, engine.leaders.readCache.logCount)
        let size = min(max(share, QueueLog.readSizes.lowerBound), QueueLog.readSizes.upperBound)
        if let chunk = try? RecordChunk(log, offsets: range, maxBytes: size, size: .small, access: .memoryOnly) {
            return cache(chunk)
        }
        if waitingReads.count < QueueLog.maxWaitingReads { waitingReads.append(offset) }
        if readingOffset == nil { startNextRead() }
        return nil
    }

    private func readRange(from offset: Int64) -> Range<Offset> {
        Offset(offset)..<Offset(max(end, cursorEnd, offset + 1))
    }

    private func startNextRead() {
        waitingReads.removeAll { offset in chunks.contains { $0.range.contains(offset) } }
        readingOffset = waitingReads.isEmpty ? nil : waitingReads.removeFirst()
        if let readingOffset { readOnPool(readRange(from: readingOffset), size: .small) }
    }

    private func readOnPool(_ range: Range<Offset>, size: RecordChunk.ReadSize) {
        let cache = engine.leaders.readCache
        isAwaitingMemory = true
        defer { if isAwaitingMemory { engine.leaders.markDue(queue.id) } }
        cache.beginRead(size, of: queue.id) { [self, log = replica.log] in
            isAwaitingMemory = false
            engine.context.runOnPool(for: .reads, of: replica) {
                Result {
                    try RecordChunk(
                        log, offsets: range, maxBytes: QueueLog.readSizes.upperBound, size: size, access: .mayBlock)
                }
            } completion: { [self] result in
                defer { cache.finishRead(size) }
                guard !engine.isClosed else { return }
                if case .failure(is RecordChunk.TooLarge) = result { return readOnPool(range, size: .large) }
                finishReading(result)
            }
        }
    }

    private func finishReading(_ result: Result<RecordChunk, any Error>) {
        let delay: Duration
        switch result {
        case .success(let chunk):
            readingOffset = nil
            _ = cache(chunk)
            startNextRead()
            // Use the chunk before another log's read can evict it.
            return engine.leaders.processNow(queue.id)
        case .failure(LogReadError.offsetOutOfRange): delay = .milliseconds(10)
        case .failure(LogReadError.storage(.notDownloaded)), .failure(StorageError.notDownloaded):
            delay = LoopContext.remoteRetryDelay
        case .failure(let error):
            delay = .seconds(5)
            unreadableSince = unreadableSince ?? engine.loop.now
            engine.logger.warning(
                "share",
                message: """
                    cannot read the next messages of an AMQP queue; retrying. Purging the queue skips them, but \
                    discards all ready messages
                    """,
                fields: [("partition", "\(replica.id)"), ("reason", "\(error)")], atMostEvery: .seconds(60))
        }
        engine.after(delay) { [self] in
            startNextRead()
            engine.leaders.markDue(queue.id)
        }
    }

    private func cache(_ chunk: RecordChunk) -> RecordChunk {
        // Reads from memory continue while a failed read waits for its retry.
        if readingOffset == nil { unreadableSince = nil }
        let maxCount = isStream ? QueueLog.maxChunks.ofStream : QueueLog.maxChunks.ofQueue
        if chunks.count >= maxCount { engine.leaders.readCache.cachedBytes -= chunks.removeFirst().byteCount }
        chunks.append(chunk)
        engine.leaders.readCache.cachedBytes += chunk.byteCount
        wasUsed = true
        engine.work.spend(chunk.byteCount / 8192)
        engine.leaders.readCache.didCache(in: self)
        return chunk
    }

    /// Keeps the chunks with several messages, which could otherwise be read again for each of them.
    func evictSingleMessages() {
        for chunk in chunks where chunk.records.count == 1 { engine.leaders.readCache.cachedBytes -= chunk.byteCount }
        chunks.removeAll { $0.records.count == 1 }
    }

    func evictAll() {
        engine.leaders.readCache.cachedBytes -= exchange(&chunks, with: []).reduce(0) { $0 + $1.byteCount }
    }

    func close() {
        waitingReads = []
        evictAll()
        growthWatch.close()
    }
}
