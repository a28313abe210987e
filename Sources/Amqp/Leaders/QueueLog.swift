// The log of a queue or a stream at its leader: appends batches, and reads messages. The loop reads what is in memory, the pool all else.
//
// Owner: the loop of the queues.

import Basics
import Bytes
import Environment
import Log
import Metadata
import Operations
import Records
import Replicas
import Replication

final class QueueLog {
    /// Chunks that a log keeps for further reads, and the bytes of those of all logs.
    private static let chunksMax = (ofQueue: 3, ofStream: 4)
    private static let cachedMax = 32 << 20
    /// The bytes of one read. Those from memory cost little each, so that all queues in use share `readsTogether` for them. The readers of
    /// a stream would push each other's chunks out sooner.
    private static let readSizes = (16 << 10)...(128 << 10)
    private static let readsTogether = 2 << 20

    let replica: Partition
    let epoch: LeaderEpoch
    private let host: AmqpHost
    private let queue: QueueDefinition
    /// The one that was used last is the last.
    private var chunks: [Chunk] = []
    private var isReading = false
    private var isForgetting = false
    private var wasUsed = false
    /// The offset of the message that was asked for last.
    private var lastAsked: Int64 = -1
    private(set) var unreadableSince: Instant?
    private var growth: Partition.WatchToken?

    init(_ queue: QueueDefinition, _ replica: Partition, _ epoch: LeaderEpoch, _ host: AmqpHost) {
        (self.queue, self.replica, self.epoch, self.host) = (queue, replica, epoch, host)
    }

    private var isStream: Bool { queue.settings.kind == .stream }
    var start: Int64 { replica.log.startOffset.rawValue }
    /// Records of open transactions wait.
    var end: Int64 { replica.lastStableOffset.rawValue }
    var hasEnded: Bool { replica.leaderEpoch != epoch || host.context.view.topic(queue.id)?.replicas[0] !== replica }

    // MARK: Writing

    func append(_ batch: ByteSlice, then: @escaping (AppendVerdict) -> Void) {
        let operation = AppendOperation(
            host.context, for: OwnCaller(host.context), count: 1, acks: -1, timeoutMs: 10_000, allowsZstd: false,
            checkTransaction: { _, _, _, finish in finish(.failure(UnreadableMail())) },
            finish: { [self] operation in
                if case .stored(let base, _, _) = operation.parts[0].result { keepIfNext(batch, at: base) }
                then(operation.parts[0].result.map(QueueLog.verdict) ?? .again)
            })
        operation.append(batch, to: 0, of: host.context.view.topic(queue.id))
        operation.startWaiting()
    }

    /// Consumers that keep up get a batch without a read of the log. The append has written offset and time into it, unless it was there.
    private func keepIfNext(_ bytes: ByteSlice, at base: Offset) {
        guard let last = chunks.last?.range, last.upperBound == base.rawValue, last.contains(lastAsked), !hasEnded,
            bytes.count <= QueueLog.readSizes.upperBound, base > .zero,
            // It may be a part of much larger mail.
            let batch = RecordBatch(bytes.count == bytes.memory.capacity ? bytes : ByteSlice(bytes.array)),
            batch.header.baseOffset == base, let chunk = try? Chunk(batch)
        else { return }
        _ = keep(chunk)
    }

    private static func verdict(_ outcome: AppendOutcome) -> AppendVerdict {
        switch outcome {
        case .stored: .stored
        case .failed(.log(.queueIsFull)): .full(fitting: [])
        case .failed(.log(.storage(.file(let error)))) where error.kind == .noSpace: .noDisk
        case .failed(.batch), .failed(.refused), .failed(.log(.outOfOrderSequence)), .failed(.log(.fencedProducerEpoch)): .failed
        case .failed: .again
        }
    }

    /// Has the queue work when the log has more than `offset`.
    func watch(above offset: Int64) {
        guard growth == nil else { return }
        let owner = Confined(self, to: host.loop)
        let grown: @Sendable () -> Void = {
            owner.confinement.post {
                owner.value.growth = nil
                owner.value.host.leaders.markDue(owner.value.queue.id)
            }
        }
        growth = replica.watch(above: Offset(offset), notify: grown)
        if growth == nil { grown() }
    }

    // MARK: Reading

    /// The message at `offset`, which is below `end`. There is none at ends of transactions, in aborted ones, and before `start`.
    func message(at offset: Int64) -> Lookup {
        guard offset >= start else { return .none }
        // The consumers of a queue seldom come back to what they have passed.
        if offset == lastAsked + 1, !isStream,
            let index = chunks.firstIndex(where: { $0.range.upperBound == offset })
        {
            host.leaders.cachedCount -= chunks.remove(at: index).byteCount
        }
        guard let chunk = chunk(at: offset) else { return .later }
        lastAsked = offset
        return chunk.record(at: offset).map {
            .found(QueuedMessage(id: offset, message: Message.of($0, in: queue.name), arrival: $0.timestamp))
        } ?? .none
    }

    /// Records around `offset`; nil while they are being read.
    func chunk(at offset: Int64) -> Chunk? {
        wasUsed = true
        if let index = chunks.lastIndex(where: { $0.range.contains(offset) }) {
            if index + 1 < chunks.count { chunks.append(chunks.remove(at: index)) }
            return chunks.last
        }
        guard !isReading else { return nil }
        let (log, range) = (replica.log, Offset(offset)..<Offset(max(end, offset + 1)))
        let share = isStream ? .max : QueueLog.readsTogether / max(1, host.leaders.cachingCount)
        let size = min(max(share, QueueLog.readSizes.lowerBound), QueueLog.readSizes.upperBound)
        if let chunk = try? Chunk(log, range, bytesMax: size, .memoryOnly) { return keep(chunk) }
        isReading = true
        host.context.runOnPool(
            { Result { try Chunk(log, range, bytesMax: QueueLog.readSizes.upperBound, .mayBlock) } }, then: finishReading)
        return nil
    }

    private func finishReading(_ result: Result<Chunk, any Error>) {
        var delay = Duration.zero
        switch result {
        case .success(let chunk): _ = keep(chunk)
        case .failure(LogReadError.offsetOutOfRange): delay = .milliseconds(10)
        case .failure(LogReadError.storage(.inBucket)), .failure(StorageError.inBucket): delay = LoopContext.bucketDelay
        case .failure(let error):
            delay = .seconds(5)
            unreadableSince = unreadableSince ?? host.loop.now
            host.logger.warning(
                "share", "cannot read the next messages of an AMQP queue; trying again. A purge passes over them",
                [("partition", "\(replica.id)"), ("reason", "\(error)")], atMostEvery: .seconds(60))
        }
        host.after(delay) { [self] in
            isReading = false
            host.leaders.markDue(queue.id)
        }
    }

    private func keep(_ chunk: Chunk) -> Chunk {
        unreadableSince = nil
        let countMax = isStream ? QueueLog.chunksMax.ofStream : QueueLog.chunksMax.ofQueue
        if chunks.count >= countMax { host.leaders.cachedCount -= chunks.removeFirst().byteCount }
        chunks.append(chunk)
        host.leaders.cachedCount += chunk.byteCount
        forgetLater()
        return chunk
    }

    private func forgetLater() {
        guard !isForgetting else { return }
        (isForgetting, wasUsed) = (true, false)
        host.leaders.cachingCount += 1
        host.after(.seconds(1)) { [self] in
            isForgetting = false
            host.leaders.cachingCount -= 1
            if wasUsed { forgetLater() } else { forget() }
        }
    }

    private func forget() { host.leaders.cachedCount -= exchange(&chunks, with: []).reduce(0) { $0 + $1.byteCount } }

    /// The queue has done what it could for now.
    func rest() { if host.leaders.cachedCount > QueueLog.cachedMax, !isReading { forget() } }

    func close() {
        forget()
        if let growth = growth.take() { replica.unwatch(growth) }
    }
}

/// The records of some batches.
final class Chunk: Sendable {
    /// What a compressed batch of a Kafka client may become.
    private static let expandedMax = 256 << 20

    private struct NeedsPool: Error {}

    /// Offsets in it without a record have no message.
    let range: Range<Int64>
    let records: [Record]
    let byteCount: Int

    /// Reads from the batch with the first offset of `wanted` on.
    init(_ log: PartitionLog, _ wanted: Range<Offset>, bytesMax: Int, _ wait: DiskAccess) throws {
        let batches = try log.batches(
            from: wanted.lowerBound, limit: wanted.upperBound, recordsMax: 1000, bytesMax: bytesMax, wait)
        log.unmapSegment(holding: wanted.lowerBound)
        guard let first = batches.first?.header, let last = batches.last?.header else { throw LogReadError.offsetOutOfRange }
        let aborted =
            batches.contains(where: \.header.isTransactional)
            ? try log.abortedTransactions(in: first.baseOffset..<last.nextOffset, mayWait: wait == .mayBlock) : []
        var (records, count, end) = ([Record](), 0, last.nextOffset)
        for batch in batches where !batch.isVoid(by: aborted) {
            guard count < bytesMax else {
                end = batch.header.baseOffset
                break
            }
            let isCompressed = batch.header.compressionId != 0
            guard !isCompressed || wait == .mayBlock else { throw NeedsPool() }
            var reader = try RecordReader(try batch.read(), expansionLimit: Chunk.expandedMax)
            while let record = try reader.next() { records.append(isCompressed ? record.copied() : record) }
            count += reader.expandedCount
        }
        range = min(first.baseOffset, wanted.lowerBound).rawValue..<end.rawValue
        (self.records, byteCount) = (records, count + records.count * MemoryLayout<Record>.stride)
    }

    /// A batch that a broker has built.
    init(_ batch: RecordBatch) throws {
        var (reader, records) = (try RecordReader(batch, expansionLimit: batch.bytes.count), [Record]())
        while let record = try reader.next() { records.append(record) }
        range = batch.header.baseOffset.rawValue..<batch.header.nextOffset.rawValue
        (self.records, byteCount) = (records, batch.bytes.count + records.count * MemoryLayout<Record>.stride)
    }

    func record(at offset: Int64) -> Record? {
        var (low, high) = (0, records.count)
        while low < high, case let middle = (low + high) / 2 {
            if records[middle].offset.rawValue < offset { low = middle + 1 } else { high = middle }
        }
        return low < records.count && records[low].offset.rawValue == offset ? records[low] : nil
    }
}
