// Appends one record batch to each of some partitions: validates it, and queues it in the append lane. The operation is finished when all
// partitions have a result, or when its timeout has passed.

import Basics
package import Bytes
import ClusterImage
import Configuration
import Environment
package import Log
import Metadata
package import Records
package import Replicas
package import Replication
import Synchronization

/// Owner: the loop of the client's connection.
package final class AppendOperation {
    /// One partition.
    package struct Part {
        /// Nil if there is no such topic.
        package let topic: TopicView?
        package let partition: Int32
        /// Nil until it is known.
        package fileprivate(set) var result: AppendOutcome?
        /// Its delayed records are on their way, which has a timeout of its own.
        fileprivate var isDelaying = false

        package init(topic: TopicView?, partition: Int32, result: AppendOutcome? = nil) {
            (self.topic, self.partition, self.result) = (topic, partition, result)
        }
    }

    /// Finds out whether a batch of a transaction may be appended, and as what. Calls the closure once, at once or later.
    package typealias TransactionCheck = (
        AppendOperation, BatchHeader, Partition, @escaping (Result<AppendOrigin, any Error>) -> Void
    ) -> Void

    private let context: LoopContext
    private let caller: any Caller
    /// -1: the in-sync replicas must have a batch; 1 and 0: the leader.
    package let acks: Int16
    private let timeoutMs: Int32
    private let allowsZstd: Bool
    private let checkTransaction: TransactionCheck
    private let finish: (AppendOperation) -> Void
    /// In the order of the calls of `append` and `refuse`.
    package private(set) var parts: [Part] = []
    /// Parts without a result, including those that are not added yet.
    private var remaining: Int
    private var timer: TimerToken?
    /// The batches whose delayed records are stored, by part.
    private var admitted: [Int: BatchHeader]?
    /// What the loop may still decompress for this operation.
    private var briefBudget = ProduceBatchValidator.briefBytesMax
    /// For how long the client should send nothing, since a disk gets full.
    package private(set) var throttleTime: Duration = .zero

    /// An operation for `count` partitions, at least one. `finish` runs when all have a result.
    package init(
        _ context: LoopContext, for caller: any Caller, count: Int, acks: Int16, timeoutMs: Int32, allowsZstd: Bool,
        checkTransaction: @escaping TransactionCheck, finish: @escaping (AppendOperation) -> Void
    ) {
        precondition(count > 0, "the last result finishes an operation")
        self.context = context
        self.caller = caller
        self.acks = acks
        self.timeoutMs = timeoutMs
        self.allowsZstd = allowsZstd
        self.checkTransaction = checkTransaction
        self.finish = finish
        remaining = count
        parts.reserveCapacity(count)
    }

    /// Validates the batch of the next partition, then queues it.
    package func append(_ bytes: ByteSlice?, to index: Int32, of topic: TopicView?) {
        let checked = topic.map { CheckedBatch(bytes, for: index, of: $0, allowsZstd: allowsZstd, budget: &briefBudget, context) }
        append(checked ?? .failed(.partition(.unknownTopic)), to: index, of: topic)
    }

    /// Goes on with the batch of the next partition. The pool validates compressed batches that take long.
    package func append(_ checked: CheckedBatch, to index: Int32, of topic: TopicView?) {
        let part = parts.count
        parts.append(Part(topic: topic, partition: index))
        switch checked {
        case .valid(let batch, let replica): append(batch, replica, part)
        case .failed(let failure): fail(part, failure)
        case .long(let bytes, let validator, let replica):
            caller.runOnPoolInOrder({ Result { () throws(InvalidBatchError) in try validator.validate(bytes) } }) { result in
                switch result {
                case .success(let batch): self.append(batch, replica, part)
                case .failure(let error): self.fail(part, error, replica)
                }
            }
        }
    }

    /// Appends records whose time has come to the next partition.
    package func append(due bytes: ByteSlice, to replica: Partition, of topic: TopicView) {
        let part = parts.count
        parts.append(Part(topic: topic, partition: replica.id.partition))
        var validator = ProduceBatchValidator(topic, partition: replica.id.partition, allowsZstd: true, now: context.node.wallClock)
        validator.hasWaited = true
        caller.runOnPool({ [validator] in Result { () throws(InvalidBatchError) in try validator.validate(bytes) } }) { result in
            switch result {
            case .success(let batch): self.append(batch, from: .waitingLog, replica, part)
            case .failure(let error): self.fail(part, error, replica)
            }
        }
        startWaiting()
    }

    /// Appends nothing to the next partition.
    package func refuse(_ index: Int32, of topic: TopicView?, _ reason: any Error) {
        parts.append(Part(topic: topic, partition: index))
        fail(parts.count - 1, .refused(reason))
    }

    /// The operation waits for others from now on, until its timeout.
    package func startWaiting() {
        guard remaining > 0, timer == nil else { return }
        caller.waitsForOthers()
        timer = context.loop.schedule(at: context.loop.now + .milliseconds(Int64(max(0, timeoutMs)))) { [weak self] in
            guard let self else { return }
            timer = nil
            for part in parts.indices where !parts[part].isDelaying { fail(part, .timedOut) }
        }
    }

    private func append(_ batch: RecordBatch, _ replica: Partition, _ part: Int) {
        guard !batch.hasDelay else { return split(batch, replica, part) }
        guard batch.header.isTransactional else { return append(batch, from: .producer(), replica, part) }
        checkTransaction(self, batch.header, replica) { [self] result in
            // The operation may have timed out meanwhile.
            guard parts[part].result == nil else { return }
            switch result {
            case .success(let origin): append(batch, from: origin, replica, part)
            case .failure(let reason): fail(part, .refused(reason))
            }
        }
    }

    private func append(_ batch: RecordBatch, from origin: AppendOrigin, _ replica: Partition, _ part: Int) {
        throttleTime = max(throttleTime, replica.folder.throttleProducer())
        if batch.hasTtl, !replica.hasSeenTtl.exchange(true, ordering: .relaxed) { context.onQueueChange(replica.topicId) }
        let loop = context.loop
        let operation = Confined(self, to: loop)
        let appendTime = batch.appendTime
        var request = AppendRequest(batch, acks: acks, from: origin) { progress in
            if loop.isInside { return operation.value.handleProgress(progress, part, appendTime) }
            loop.post { operation.value.handleProgress(progress, part, appendTime) }
        }
        request.isAdmitted = admitted?[part] != nil
        replica.append(request, on: loop)
    }

    // MARK: Delayed records

    /// The delayed records of a batch are committed in their waiting logs before the rest is appended: so a producer that is told of a
    /// duplicate has lost nothing. No later batch of the client begins meanwhile.
    @inline(never)
    private func split(_ batch: RecordBatch, _ replica: Partition, _ part: Int) {
        // The operation may have timed out while the pool validated.
        guard let topic = parts[part].topic, parts[part].result == nil else { return }
        parts[part].isDelaying = true
        let split = DelaySplit(
            batch: batch, configuration: topic.configuration, now: context.node.wallClock,
            guardedNow: context.replicas.local.maintenance.time(),
            delayMax: Int64(context.node.configuration.int("martlet.delay.max.ms")), memory: context.parcelMemory)
        caller.runOnPoolInOrder(split.run) { [self] result in
            switch result {
            case .failure(let error): fail(part, error, replica)
            case .success(nil): failDelay(of: batch, part)
            case .success(var found?) where found.delayed.isEmpty:
                found.rest.hasDelay = false
                append(rest: found.rest, replica, part)
            case .success(let found?): predict(found, replica, part)
            }
        }
    }

    /// Nothing must wait of a batch that the log refuses, or has already.
    private func predict(_ found: DelaySplit.Parts, _ replica: Partition, _ part: Int) {
        if let gap = context.node.featureGaps[.delaysAndIds] {
            guard gap.isCertain else { return failDelay(of: found.rest, part) }
            return fail(part, InvalidBatchError(kind: .invalid, message: "No record can be delayed until \(gap.end)."), replica)
        }
        let resume = Confined(
            { [self] (result: AppendResult?) in
                switch result {
                case nil: store(found, replica, part)
                case .rejected(let error):
                    if error != .outOfOrderSequence { awaitRetry(of: found.rest.header, part) }
                    fail(part, .log(error))
                case .appended, .duplicate: append(rest: found.rest, replica, part)
                }
                caller.resumeConnection()
            }, to: context.loop)
        caller.pauseConnection()
        replica.predict(found.rest, acks: acks, on: context.loop) { result in resume.confinement.post { resume.value(result) } }
    }

    private func store(_ found: DelaySplit.Parts, _ replica: Partition, _ part: Int) {
        let (target, timeout) = (DelayTarget(replica.topicId, partition: replica.id.partition), min(max(timeoutMs, 1000), 30_000))
        var (remaining, areStored) = (found.delayed.count, true)
        if found.rest.header.recordCount == 0 { replica.hasEmptyBatches.store(true, ordering: .relaxed) }
        caller.pauseConnection()
        caller.waitsForOthers()
        for records in found.delayed {
            let parcel = Parcel(records, for: target, knownAt: context.view.endOffset, sentAt: found.sentAt)
            context.storeDelayed(parcel, .milliseconds(timeout)) { [self] in
                (remaining, areStored) = (remaining - 1, areStored && $0)
                guard remaining == 0 else { return }
                if areStored { admitted = (admitted ?? [:]).merging([part: found.rest.header]) { $1 } }
                areStored ? append(rest: found.rest, replica, part) : failDelay(of: found.rest, part)
                caller.resumeConnection()
            }
        }
    }

    private func append(rest: RecordBatch, _ replica: Partition, _ part: Int) {
        parts[part].isDelaying = false
        append(rest, replica, part)
    }

    private func awaitRetry(of header: BatchHeader, _ part: Int) {
        parts[part].topic?.replicas[parts[part].partition]?.awaitRetry(of: header, at: context.loop.now)
    }

    private func failDelay(of batch: RecordBatch, _ part: Int) {
        awaitRetry(of: batch.header, part)
        let wasFirst = batch.header.hasProducerId && batch.header.baseSequence == 0
        if wasFirst { caller.pauseConnection() }
        fail(part, .notDelayed(wasFirst: wasFirst))
    }

    // MARK: Results

    private func handleProgress(_ progress: AppendProgress, _ part: Int, _ appendTime: Timestamp) {
        switch progress {
        case .parked: startWaiting()
        case .done(let result):
            if case .rejected = result, let header = admitted?[part] { awaitRetry(of: header, part) }
            complete(part, AppendOutcome(result, appendTime: appendTime))
        }
    }

    private func fail(_ part: Int, _ error: InvalidBatchError, _ replica: Partition) { fail(part, AppendFailure(error, replica)) }

    private func fail(_ part: Int, _ failure: AppendFailure) { complete(part, .failed(failure)) }

    /// The first result of a part counts. The last part finishes the operation.
    private func complete(_ part: Int, _ result: AppendOutcome) {
        guard parts[part].result == nil else { return }
        if case .failed = result { parts[part].topic?.replicas[parts[part].partition]?.traffic.failedAppend() }
        parts[part].result = result
        remaining -= 1
        guard remaining == 0 else { return }
        if let timer { context.loop.cancel(timer) }
        finish(self)
    }
}
