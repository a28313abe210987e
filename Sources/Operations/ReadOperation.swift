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
        if let results = reader.read(afterAppend ? .memoryOnlyAfterAppend : .memoryOnly) {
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
        guard isUrgent || available >= bytesMin else { return park(results) }
        stop()
        client.finish(results)
    }

    /// Waits until a partition has more than `results` say, or until the deadline.
    private func park(_ results: [PartitionRead]) {
        let awaitsRecords = !sendsHighWatermark && results.contains(where: \.awaitsHighWatermark)
        watch(results, awaitsRecords: awaitsRecords)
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

    private func watch(_ results: [PartitionRead], awaitsRecords: Bool) {
        stopWatching()
        let operation = Confined(self, to: context.loop)
        let wake: @Sendable () -> Void = {
            operation.confinement.post {
                let operation = operation.value
                operation.caller.resumeWork { operation.read(isLast: false, afterAppend: true) }
            }
        }
        for result in results {
            guard let replica = result.replica else { continue }
            let token =
                result.follows.map { follows in
                    replica.watchForReplica(at: follows.logEnd, knowing: awaitsRecords ? nil : follows.highWatermark, notify: wake)
                } ?? replica.watch(above: result.highWatermark, notify: wake)
            if let token { watches.append((replica, token)) }
            guard token != nil, result.awaited == .none || !replica.log.isAtHand(result.awaited) else {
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
        (timer, highWatermarkTimer) = (nil, nil)
    }
}
