// The protocol-independent part of a fetch. If fewer than the minimum bytes are available, the read is parked, without
// holding a thread, until a partition grows or the wait expires.

import Basics
import Environment
import Log
import MetadataService
package import Partitions

/// The protocol-specific side of a read.
package protocol ReadClient: AnyObject {
    /// The partitions to read. Called before each attempt, because leaders and permissions change.
    func sources() -> [PartitionReader.Source]
    /// The client's other partitions, which `sources` omits until they change. Nil if there are none.
    var idlePartitions: IdlePartitions? { get }
    /// Whether a newer request has taken over the idle partitions. The read then ends without waiting.
    var isSuperseded: Bool { get }
    /// Receives one result per source. Not called if the client has disconnected.
    func finish(_ results: [PartitionRead])
}

/// Owner: the loop of the client's connection.
package final class ReadOperation {
    private enum State {
        /// Parked, or reading on the event loop.
        case waiting
        /// Reading on the thread pool. On the final attempt, the operation finishes regardless of how much is found.
        case readingOnPool(isLast: Bool)
        case complete
    }

    /// How long to wait before sending a follower a new high watermark without records. Under load it piggybacks on the
    /// next records instead.
    private static let highWatermarkDelay = Duration.milliseconds(2)

    /// When this many partitions await remote storage, the read accumulates their records briefly, unless it has enough
    /// or local records exist. Otherwise each downloaded chunk would cause a read of all partitions and a round trip.
    private static let remoteBatching = (
        minPartitions: 200, delayPerPartition: Duration.microseconds(30), maxBytes: 1 << 20
    )

    private let context: LoopContext
    private let caller: any Caller
    private let client: any ReadClient
    private let limit: PartitionReader.Limit
    private let minBytes: Int
    private let maxBytes: Int
    /// When the fetch's maximum wait expires.
    private let deadline: Instant
    private var timer: TimerToken?
    private var highWatermarkTimer: TimerToken?
    /// Whether a higher high watermark alone now completes a follower's fetch.
    private var sendsHighWatermark = false
    private var remoteBatchingTimer: TimerToken?
    private var hasWaitedForRemote = false
    private var watches: [(partition: Partition, token: Partition.WatchToken)] = []
    private var watchedIdlePartitions: IdlePartitions?
    private var state = State.waiting

    /// Reads at most `maxBytes`, and waits up to `waitMs` for `minBytes`.
    package static func start(
        _ context: LoopContext, for caller: any Caller, client: any ReadClient, limit: PartitionReader.Limit,
        minBytes: Int, maxBytes: Int, waitMs: Int32
    ) {
        ReadOperation(
            context, caller: caller, client: client, limit: limit, minBytes: minBytes, maxBytes: maxBytes,
            waitMs: waitMs
        ).read(isFinalAttempt: waitMs <= 0)
    }

    private init(
        _ context: LoopContext, caller: any Caller, client: any ReadClient, limit: PartitionReader.Limit,
        minBytes: Int, maxBytes: Int, waitMs: Int32
    ) {
        self.context = context
        self.caller = caller
        self.client = client
        self.limit = limit
        self.minBytes = min(minBytes, maxBytes, PartitionReader.maxColdBytes)
        self.maxBytes = maxBytes
        deadline = context.loop.now + .milliseconds(Int64(max(0, waitMs)))
    }

    /// Reads all partitions, on the event loop if the data is in memory and otherwise on the thread pool. If
    /// `isFinalAttempt`, the operation finishes regardless of how much is found.
    private func read(isFinalAttempt: Bool, afterAppend: Bool = false) {
        guard caller.canRespond else { return stop() }
        switch state {
        case .waiting: break
        case .readingOnPool(let wasLast):
            state = .readingOnPool(isLast: wasLast || isFinalAttempt)
            return
        case .complete: return
        }
        let reader = PartitionReader(
            sources: client.sources(), limit: limit, maxBytes: maxBytes, logger: context.logger)
        if let results = reader.read(afterAppend ? .memoryOnlyAfterAppend : .memoryOnly, scratch: context.headerScratch)
        {
            for index in results.indices {
                if let ahead = results[index].readAhead {
                    context.node.environment.pool(for: .reads).run { ahead.prefetch() }
                }
            }
            return finishOrPark(results, isFinalAttempt: isFinalAttempt)
        }
        state = .readingOnPool(isLast: isFinalAttempt)
        caller.runOnPool(for: .reads, { reader.read(.mayBlock) ?? [] }) { results in
            guard case .readingOnPool(let isFinalAttempt) = self.state else { return }
            guard self.caller.canRespond else { return self.stop() }
            self.state = .waiting
            self.finishOrPark(results, isFinalAttempt: isFinalAttempt)
        }
    }

    private func finishOrPark(_ results: [PartitionRead], isFinalAttempt: Bool) {
        var available = 0
        var isUrgent = isFinalAttempt || client.isSuperseded || results.isEmpty && client.idlePartitions == nil
        // Iterate by index, because copying a result costs more than the loop body.
        for index in results.indices {
            available += results[index].availableBytes
            isUrgent =
                isUrgent || results[index].needsImmediateResponse
                || sendsHighWatermark && results[index].hasNewHighWatermark
        }
        if !isUrgent, !hasWaitedForRemote, results.count >= ReadOperation.remoteBatching.minPartitions,
            waitsForRemoteRecords(results)
        {
            return park(results, watchesBucket: false)
        }
        guard isUrgent || available >= minBytes else { return park(results, watchesBucket: true) }
        stop()
        client.finish(results)
    }

    /// Returns whether to wait for more remote records, and if so schedules another read.
    private func waitsForRemoteRecords(_ results: [PartitionRead]) -> Bool {
        let awaitedCount = results.indices.count { results[$0].pendingRemoteOffset != .none }
        guard awaitedCount >= ReadOperation.remoteBatching.minPartitions,
            results.indices.reduce(0, { $0 + results[$1].byteCount }) < ReadOperation.remoteBatching.maxBytes,
            results.indices.allSatisfy({ results[$0].isFromBucket || results[$0].availableBytes == 0 })
        else { return false }
        guard remoteBatchingTimer == nil else { return true }
        remoteBatchingTimer = context.loop.schedule(
            at: context.loop.now + ReadOperation.remoteBatching.delayPerPartition * awaitedCount
        ) {
            self.remoteBatchingTimer = nil
            self.hasWaitedForRemote = true
            self.caller.resumeWork { self.read(isFinalAttempt: false) }
        }
        return true
    }

    /// Parks the read until a partition advances beyond `results` or the deadline passes.
    private func park(_ results: [PartitionRead], watchesBucket: Bool) {
        let defersHighWatermark = !sendsHighWatermark && results.indices.contains { results[$0].awaitsHighWatermark }
        watch(results, defersHighWatermark: defersHighWatermark, watchesBucket: watchesBucket)
        caller.park { reason in
            if reason == .disconnected { self.stop() } else { self.read(isFinalAttempt: true) }
        }
        let loop = context.loop
        if defersHighWatermark, highWatermarkTimer == nil {
            highWatermarkTimer = loop.schedule(at: loop.now + ReadOperation.highWatermarkDelay) {
                self.highWatermarkTimer = nil
                self.sendsHighWatermark = true
                self.read(isFinalAttempt: false)
            }
        }
        guard timer == nil else { return }
        timer = loop.schedule(at: deadline) {
            self.timer = nil
            self.read(isFinalAttempt: true)
        }
    }

    /// Registers for a wakeup when a partition advances. With `defersHighWatermark`, a new high watermark alone does
    /// not wake a follower's fetch. Without `watchesBucket`, partitions that are read from tiered storage are not
    /// watched.
    private func watch(_ results: [PartitionRead], defersHighWatermark: Bool, watchesBucket: Bool) {
        stopWatching()
        let operation = Confined(self, to: context.loop)
        let wake: @Sendable () -> Void = {
            operation.confinement.post {
                let operation = operation.value
                operation.caller.resumeWork { operation.read(isFinalAttempt: false, afterAppend: true) }
            }
        }
        if let idle = client.idlePartitions {
            guard idle.watch(notify: wake) else { return wake() }
            watchedIdlePartitions = idle
        }
        for index in results.indices {
            guard watchesBucket || !results[index].isFromBucket, let replica = results[index].replica else { continue }
            let awaited = results[index].pendingRemoteOffset
            let token =
                results[index].followerState.map { follower in
                    replica.watchForReplica(
                        at: follower.logEnd, knowing: defersHighWatermark ? nil : follower.highWatermark, notify: wake)
                } ?? replica.watch(above: results[index].highWatermark, notify: wake)
            if let token { watches.append((replica, token)) }
            guard token != nil, awaited == .none || !replica.log.isLocallyAvailable(awaited) else {
                // Since the read, the partition has grown or its remote records have been downloaded.
                stopWatching()
                return wake()
            }
        }
    }

    private func stopWatching() {
        for watch in watches { watch.partition.unwatch(watch.token) }
        watches = []
        if let idle = watchedIdlePartitions.take(), !client.isSuperseded { idle.unwatch() }
    }

    private func stop() {
        state = .complete
        stopWatching()
        if let timer { context.loop.cancel(timer) }
        if let highWatermarkTimer { context.loop.cancel(highWatermarkTimer) }
        if let remoteBatchingTimer { context.loop.cancel(remoteBatchingTimer) }
        timer = nil
        highWatermarkTimer = nil
        remoteBatchingTimer = nil
    }
}
