// Reads record batches of some partitions. A read that finds fewer bytes than the client waits for is parked until a partition has
// more, or until its time is up. It uses no thread meanwhile.

import Basics
import Environment
import Log
import Metadata
import Replication

/// The side of a read that speaks the client's protocol.
package protocol ReadClient: AnyObject {
    /// What to read. It is asked before each attempt, since leaders and rights change.
    func sources() -> [PartitionReader.Source]
    /// Gets one result for each source, unless the client has gone.
    func finish(_ results: [PartitionRead])
}

/// Owner: the loop of the client's connection.
package final class ReadOperation {
    private enum State {
        /// Parked, or in a read on the loop.
        case waiting
        /// The pool reads. `isLast`: the read finishes the operation, however little it finds.
        case readingOnPool(isLast: Bool)
        case complete
    }

    /// Time after which a follower learns of a higher high watermark without records. With many records it comes with the next ones, and
    /// costs no response of its own.
    private static let highWatermarkDelay = Duration.milliseconds(2)

    /// A read of so many partitions that wait for the bucket gathers their records for a while, unless it has enough or others have some.
    /// Else each piece would cause a read of all partitions, a response and a request.
    private static let gathering = (partitionsMin: 200, delayForEach: Duration.microseconds(30), bytesMax: 1 << 20)

    private let context: LoopContext
    private let caller: any Caller
    private let client: any ReadClient
    private let limit: PartitionReader.Limit
    private let bytesMin: Int
    private let bytesMax: Int
    /// End of the time that the client waits.
    private let deadline: Instant
    private var timer: TimerToken?
    private var highWatermarkTimer: TimerToken?
    /// A higher high watermark finishes the read of a follower from now on, also without records.
    private var sendsHighWatermark = false
    private var gatheringTimer: TimerToken?
    private var hasGathered = false
    private var watches: [(partition: Partition, token: Partition.WatchToken)] = []
    private var state = State.waiting

    /// Reads at most `bytesMax`, and waits up to `waitMs` for `bytesMin`.
    package static func start(
        _ context: LoopContext, for caller: any Caller, _ client: any ReadClient, limit: PartitionReader.Limit, bytesMin: Int,
        bytesMax: Int, waitMs: Int32
    ) {
        ReadOperation(context, caller, client, limit, bytesMin, bytesMax, waitMs).read(isLast: waitMs <= 0)
    }

    private init(
        _ context: LoopContext, _ caller: any Caller, _ client: any ReadClient, _ limit: PartitionReader.Limit,
        _ bytesMin: Int, _ bytesMax: Int, _ waitMs: Int32
    ) {
        self.context = context
        self.caller = caller
        self.client = client
        self.limit = limit
        self.bytesMin = min(bytesMin, bytesMax, PartitionReader.coldBytesMax)
        self.bytesMax = bytesMax
        deadline = context.loop.now + .milliseconds(Int64(max(0, waitMs)))
    }

    /// Reads all partitions: on the loop if all data is in memory, else on the pool, where a read may wait for the disk. `isLast`:
    /// the read finishes the operation, however little it finds.
    private func read(isLast: Bool, afterAppend: Bool = false) {
        guard caller.canBeAnswered else { return stop() }
        switch state {
        case .waiting: break
        case .readingOnPool(let wasLast):
            state = .readingOnPool(isLast: wasLast || isLast)
            return
        case .complete: return
        }
        let reader = PartitionReader(sources: client.sources(), limit: limit, bytesMax: bytesMax, logger: context.logger)
        if let results = reader.read(afterAppend ? .memoryOnlyAfterAppend : .memoryOnly, scratch: context.headerScratch) {
            for index in results.indices {
                if let ahead = results[index].ahead { context.node.environment.pool.run { ahead.begin() } }
            }
            return finishOrPark(results, isLast: isLast)
        }
        state = .readingOnPool(isLast: isLast)
        caller.runOnPool({ reader.read(.mayBlock) ?? [] }) { results in
            guard case .readingOnPool(let isLast) = self.state else { return }
            guard self.caller.canBeAnswered else { return self.stop() }
            self.state = .waiting
            self.finishOrPark(results, isLast: isLast)
        }
    }

    private func finishOrPark(_ results: [PartitionRead], isLast: Bool) {
        var available = 0
        var isUrgent = isLast || results.isEmpty
        // By index: a copy of a result costs more than all that is done with it.
        for index in results.indices {
            available += results[index].availableCount
            isUrgent = isUrgent || results[index].isUrgent || sendsHighWatermark && results[index].hasNewHighWatermark
        }
        if !isUrgent, !hasGathered, results.count >= ReadOperation.gathering.partitionsMin, gathers(results) {
            return park(results, watchesBucket: false)
        }
        guard isUrgent || available >= bytesMin else { return park(results, watchesBucket: true) }
        stop()
        client.finish(results)
    }

    /// Returns whether the read waits for more records from the bucket. A timer repeats it then.
    private func gathers(_ results: [PartitionRead]) -> Bool {
        let awaitedCount = results.indices.count { results[$0].awaited != .none }
        guard awaitedCount >= ReadOperation.gathering.partitionsMin,
            results.indices.reduce(0, { $0 + results[$1].count }) < ReadOperation.gathering.bytesMax,
            results.indices.allSatisfy({ results[$0].isFromBucket || results[$0].availableCount == 0 })
        else { return false }
        guard gatheringTimer == nil else { return true }
        gatheringTimer = context.loop.schedule(at: context.loop.now + ReadOperation.gathering.delayForEach * awaitedCount) {
            (self.gatheringTimer, self.hasGathered) = (nil, true)
            self.caller.resumeWork { self.read(isLast: false) }
        }
        return true
    }

    /// Waits until a partition has more than `results` say, or until the deadline.
    private func park(_ results: [PartitionRead], watchesBucket: Bool) {
        let awaitsRecords = !sendsHighWatermark && results.indices.contains { results[$0].awaitsHighWatermark }
        watch(results, awaitsRecords: awaitsRecords, watchesBucket: watchesBucket)
        caller.park { reason in
            if reason == .disconnected { self.stop() } else { self.read(isLast: true) }
        }
        let loop = context.loop
        if awaitsRecords, highWatermarkTimer == nil {
            highWatermarkTimer = loop.schedule(at: loop.now + ReadOperation.highWatermarkDelay) {
                self.highWatermarkTimer = nil
                self.sendsHighWatermark = true
                self.read(isLast: false)
            }
        }
        guard timer == nil else { return }
        timer = loop.schedule(at: deadline) {
            self.timer = nil
            self.read(isLast: true)
        }
    }

    private func watch(_ results: [PartitionRead], awaitsRecords: Bool, watchesBucket: Bool) {
        stopWatching()
        let operation = Confined(self, to: context.loop)
        let wake: @Sendable () -> Void = {
            operation.confinement.post {
                let operation = operation.value
                operation.caller.resumeWork { operation.read(isLast: false, afterAppend: true) }
            }
        }
        for index in results.indices {
            guard watchesBucket || !results[index].isFromBucket, let replica = results[index].replica else { continue }
            let awaited = results[index].awaited
            let token =
                results[index].follows.map { follows in
                    replica.watchForReplica(at: follows.logEnd, knowing: awaitsRecords ? nil : follows.highWatermark, notify: wake)
                } ?? replica.watch(above: results[index].highWatermark, notify: wake)
            if let token { watches.append((replica, token)) }
            guard token != nil, awaited == .none || !replica.log.isAtHand(awaited) else {
                // The partition has grown since it was read, or the bucket has sent its records.
                stopWatching()
                return wake()
            }
        }
    }

    private func stopWatching() {
        for watch in watches { watch.partition.unwatch(watch.token) }
        watches = []
    }

    private func stop() {
        state = .complete
        stopWatching()
        if let timer { context.loop.cancel(timer) }
        if let highWatermarkTimer { context.loop.cancel(highWatermarkTimer) }
        if let gatheringTimer { context.loop.cancel(gatheringTimer) }
        (timer, highWatermarkTimer, gatheringTimer) = (nil, nil, nil)
    }
}
