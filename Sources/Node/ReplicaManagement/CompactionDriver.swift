// Runs compaction in the background: selects the dirtiest log, has the pool compact it in steps, and delays the steps
// so that all compactions together stay within `log.cleaner.io.max.bytes.per.second`. Up to `log.cleaner.threads` logs
// are compacted at the same time.
//
// Owner: the controller's loop. Between two steps the node may stop, or the topic may be deleted or get another policy.
// Then the compaction is aborted, and the log keeps the segments that are already replaced.

import Basics
import Configuration
import Environment
import Log
import MetadataService
import Partitions
import Synchronization

final class CompactionDriver {
    private let service: ReplicaService
    private let loop: any EventLoop
    private var limiter = ByteRateLimiter()
    private var isSearching = false

    init(service: ReplicaService, loop: any EventLoop) {
        self.service = service
        self.loop = loop
    }

    private var replicas: LocalReplicas { service.local }
    private var isStopping: Bool { service.node.isStopping }
    private var threads: Int { service.setting(BrokerKeys.logCleanerThreads) }

    /// Begins to search for logs to compact.
    func begin() {
        guard service.node.configuration[BrokerKeys.logCleanerEnable] else { return }
        scheduleSearch()
    }

    /// Searches again after `log.cleaner.backoff.ms`.
    private func scheduleSearch() {
        let backoff = service.setting(BrokerKeys.logCleanerBackoffMs)
        _ = loop.schedule(at: loop.now + .milliseconds(max(backoff, 1))) {
            self.searchLog()
            if !self.isStopping { self.scheduleSearch() }
        }
    }

    /// Has the pool select a log, if another one may be compacted.
    private func searchLog() {
        let threads = threads
        guard !isStopping, !isSearching, replicas.compactions.count < threads else { return }
        isSearching = true
        let table = CompactionRun.Table(
            bytes: service.setting(BrokerKeys.logCleanerDedupeBufferSize) / threads,
            loadFactor: service.setting(BrokerKeys.logCleanerIoBufferLoadFactor),
            seed: (service.node.environment.random.next(), service.node.environment.random.next()))
        let here = Confined(self, to: loop)
        service.node.environment.pool.run { [replicas, loop] in
            let run = replicas.beginCompaction(table)
            loop.post { here.value.handleSearchResult(run) }
        }
    }

    private func handleSearchResult(_ run: CompactionRun?) {
        precondition(isSearching, "one search for a log to compact runs at a time")
        isSearching = false
        guard let run else { return }
        advance(run)
        searchLog()
    }

    private func advance(_ run: CompactionRun) {
        let isWanted = !isStopping && run.log.configuration.isCompacted
        let here = Confined(self, to: loop)
        service.node.environment.pool.run { [replicas, loop] in
            guard isWanted else { return replicas.abortCompaction(run) }
            let step = replicas.continueCompaction(run)
            loop.post { here.value.handleStep(run, progress: step) }
        }
    }

    private func handleStep(_ run: CompactionRun, progress: CompactionStepResult) {
        guard case .moved(let bytes) = progress else {
            // After a failure the next regular search tries again.
            if case .done = progress { searchLog() }
            return
        }
        let rate = service.setting(BrokerKeys.logCleanerIoMaxBytesPerSecond)
        limiter.bytesPerSecond = rate
        let delay = limiter.spend(bytes, at: loop.now)
        guard delay > .zero else { return advance(run) }
        _ = loop.schedule(at: loop.now + delay) { self.advance(run) }
    }
}

/// Result of one step of a compaction.
enum CompactionStepResult: Sendable {
    /// The step has read and written this number of bytes, and more steps follow.
    case moved(Int)
    case done
    case failed
}

extension LocalReplicas {
    /// Begins to compact the dirtiest log; returns nil if none is dirty enough. On the pool.
    func beginCompaction(_ table: CompactionRun.Table) -> CompactionRun? {
        let busy = compactions.map(\.log.partition)
        let now = maintenance.time()
        var candidates: [(partition: Partition, range: CleanableRange)] = []
        for entry in all() where !busy.contains(entry.id) {
            let log = entry.partition.log
            let configuration = log.configuration
            let compaction = log.compaction
            guard configuration.isCompacted, !compaction.isUncleanable, !compaction.isPaused else { continue }
            guarded(log) { () throws(StorageError) in
                let range = try log.cleanableRange(stable: entry.partition.lastStableOffset, now: now)
                if range.isDue(configuration) { candidates.append((entry.partition, range)) }
            }
        }
        guard let index = CleanableRange.dirtiest(candidates.map(\.range)) else { return nil }
        let (partition, range) = candidates[index]
        var run: CompactionRun?
        guarded(partition.log) { () throws(StorageError) in
            // Compaction leaves gaps between offsets, which recovery accepts only below the recovery point. So the
            // checkpoint is written first.
            try self.writeCheckpoints()
            run = try CompactionRun(partition.log, range: range, table: table, now: now)
        }
        if let run { state.withLock { $0.compactions.append(run) } }
        return run
    }

    /// The compactions in progress.
    var compactions: [CompactionRun] { state.withLock { $0.compactions } }

    /// Aborts a compaction and removes the segments that it has not put into the log. On the pool.
    func abortCompaction(_ run: CompactionRun) {
        run.abort()
        state.withLock { $0.compactions.removeAll { $0 === run } }
    }

    /// Does the next step of `run`. On the pool.
    func continueCompaction(_ run: CompactionRun) -> CompactionStepResult {
        var progress = CompactionStepResult.failed
        guarded(run.log) { () throws(StorageError) in
            let files = run.log.fileSystem
            let step = try run.step()
            self.maintenance.remove(files: step.removed, through: files, after: run.log.configuration.fileDeleteDelay)
            guard let cleaned = step.cleaned else {
                progress = .moved(step.bytes)
                return
            }
            run.log.recordCompacted(below: cleaned, by: run)
            try self.writeCleaned()
            let totals = run.totals
            self.logger.info(
                "log", message: "compacted",
                fields: [
                    ("partition", "\(run.log.partition)"), ("below", "\(cleaned)"),
                    ("before", "\(totals.bytesBefore)"), ("after", "\(totals.bytesAfter)"),
                ])
            progress = .done
        }
        if case .moved = progress {} else { abortCompaction(run) }
        return progress
    }

    /// Runs `body`. After damage the log is not compacted again until the node restarts. After an error of the file
    /// system, such as a full disk, it is tried again later.
    private func guarded(_ log: PartitionLog, body: () throws(StorageError) -> Void) {
        do {
            try body()
        } catch .closed {
            // The log was deleted or closed, or retention came first.
        } catch {
            if case .file = error {} else { log.recordUncleanable() }
            logger.error(
                "log", message: "cannot compact a log; it keeps all its records",
                fields: [("partition", "\(log.partition)"), ("reason", "\(error)")])
        }
    }
}
