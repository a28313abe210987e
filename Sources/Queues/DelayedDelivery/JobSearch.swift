// Lists or cancels one page of a scheduler exchange's jobs in one delay log.
//
// A recurring job has no pending record between its release and the storing of its successor. A search therefore pauses
// the exchange's releases, and waits for that gap to close. A cancellation keeps them paused until it is written, or a
// job with a short period would always escape. Successors only move to later due times, so a caller that pages through
// the days in order misses no job.
//
// Owner: the delay log's event loop.

package import Basics
package import DataPath
import Environment
import KafkaConnection
import Peers
package import Records

package struct JobSearch: Sendable {
    package enum Action: String, Sendable {
        case list, cancel
    }

    package enum Outcome: Sendable {
        /// `next` is the `after` of the next page, if there is one.
        case page(RecordBatch?, next: DueKey?)
        /// The log is busy, or is not led by this broker.
        case retry
        case tooManyCancellations
    }

    fileprivate let action: Action
    fileprivate let target: DelayTarget
    fileprivate let after: DueKey
    fileprivate let last: DueKey
    fileprivate let matches: @Sendable (Record) -> Bool

    /// `matches` runs on the thread pool.
    package init(
        _ action: Action, exchange: Uuid, after: DueKey, lastDue: Int64, matches: @escaping @Sendable (Record) -> Bool
    ) {
        self.action = action
        target = DelayTarget(exchange: exchange)
        self.after = after
        last = DueKey(due: lastDue, offset: .max)
        self.matches = matches
    }
}

extension LoopDelays {
    /// The broker that must run a `JobSearch`.
    package func leader(forExchange id: Uuid, day: DueDay) -> NodeId? {
        location(of: DelayTarget(exchange: id), day: day).flatMap { context.peers.leader(of: $0.partition, in: $0.id) }
    }

    package func run(_ search: JobSearch, day: DueDay, completion: @escaping (JobSearch.Outcome) -> Void) {
        guard let location = location(of: search.target, day: day) else { return completion(.retry) }
        run(on: loopIndex(of: location), completion: completion) { logs, finish in
            guard let log = logs[location], !log.releases.pausedTargets.contains(search.target) else {
                return finish(.retry)
            }
            RunningJobSearch(search, in: log, completion: finish).start()
        }
    }
}

private final class RunningJobSearch {
    private static let maxPageCount = 1000
    private static let maxPageBytes = 1 << 20
    private static let pollInterval = Duration.milliseconds(5)
    private static let maxSuccessorWait = Duration.seconds(2)

    private let search: JobSearch
    private let log: DelayLogLeader
    private let completion: (JobSearch.Outcome) -> Void
    /// Set during the pause. The log replaces its scheduler when it drops its state.
    private var paused: ReleaseScheduler?

    init(_ search: JobSearch, in log: DelayLogLeader, completion: @escaping (JobSearch.Outcome) -> Void) {
        self.search = search
        self.log = log
        self.completion = completion
    }

    func start() {
        paused = log.releases
        log.releases.pausedTargets.insert(search.target)
        awaitSuccessors(until: log.context.loop.now + RunningJobSearch.maxSuccessorWait)
    }

    private func resumeReleases() {
        paused.take()?.pausedTargets.remove(search.target)
        log.wake()
    }

    private func finish(_ outcome: JobSearch.Outcome) {
        resumeReleases()
        completion(outcome)
    }

    private func awaitSuccessors(until deadline: Instant) {
        log.whenReady { [self, loop = log.context.loop] isReady in
            guard isReady, paused === log.releases else { return finish(.retry) }
            guard let target = log.state.targets[search.target] else { return finish(.page(nil, next: nil)) }
            if target.release == nil || target.servedQueues.contains(SuccessorMark.all) { return scan(target) }
            guard loop.now < deadline else { return finish(.retry) }
            _ = loop.schedule(at: loop.now + RunningJobSearch.pollInterval) { self.awaitSuccessors(until: deadline) }
        }
    }

    private func scan(_ target: TargetState) {
        guard target.pendingCount > 0 else { return finish(.page(nil, next: nil)) }
        let capacity = search.action == .list ? RunningJobSearch.maxPageCount : DelayLogLeader.maxCancelled.perRequest
        var query = DueRecordQuery(
            target, after: max(search.after, target.lastReleasedKey), count: target.pendingCount, capacity: capacity)
        query.found = DueWindow(horizon: search.last, capacity: capacity)
        var scan = DueRecordSearch([search.target: query], in: log.state)
        scan.matches = search.matches
        if search.action == .list { resumeReleases() }
        log.runScan(scan) { [self] result in
            guard let found = result?.queries[search.target]?.found else { return finish(.retry) }
            let next = found.count > 0 && found.horizon < search.last ? found.horizon : nil
            let entries = found.entries.filter { target.undecidedCommit(at: $0.key.offset) == nil }
            guard !entries.isEmpty else { return finish(.page(nil, next: next)) }
            switch search.action {
            case .list: read(entries, next: next)
            case .cancel: cancel(entries, next: next)
            }
        }
    }

    private func read(_ entries: [DueEntry], next: DueKey?) {
        var page = Release(producerId: -1, sequence: -1, firstDue: entries[0].key.due)
        var byteCount = 0
        for entry in entries {
            guard page.count == 0 || byteCount + Int(entry.size) <= RunningJobSearch.maxPageBytes else { break }
            page.add(entry)
            byteCount += Int(entry.size)
        }
        log.reserveMemory(2 * byteCount) { [self, page] grant in
            guard let grant else { return finish(.retry) }
            log.runScan(ReleaseBatchReader(page, at: log.day.start)) { [self] reader in
                log.context.memoryGrants.release(grant)
                finish(reader.map { .page($0.batch, next: page.count < entries.count ? page.last : next) } ?? .retry)
            }
        }
    }

    private func cancel(_ entries: [DueEntry], next: DueKey?) {
        guard log.state.cancelledCount + entries.count <= DelayLogLeader.maxCancelled.total else {
            return finish(.tooManyCancellations)
        }
        let records = { [self] in
            resumeReleases()
            let offsets = log.state.pendingOffsets(entries, of: search.target)
            return [DelayControlRecord(search.target, content: .cancel(offsets))]
        }
        log.cancellations.append((records, { self.finish($0 ? .page(nil, next: next) : .retry) }))
        log.wake()
    }
}
