// Administrative listing and cancellation of delayed records. They wait in delay logs, the partitions of one internal
// topic per due day. Each broker covers the delay logs that it leads and reports their number, so a caller that queries
// all brokers can tell whether the result is complete. Failures, overload and timeouts show only as logs that are not
// covered.

package import Basics
package import Bytes
import ClusterImage
import Configuration
import DataPath
import Environment
import Partitions
import ReplicaManagement

/// Identifies a delayed record as due day, delay log partition and offset, such as 2026-11-21/3/1042.
package struct DelayId: Hashable, Sendable, CustomStringConvertible {
    let day: DueDay
    let partition: Int32
    let offset: Offset

    fileprivate init(in log: DelayLogLeader, at offset: Int64) {
        day = log.day
        partition = log.replica.id.partition
        self.offset = Offset(offset)
    }

    package init?(_ text: String) {
        let parts = text.split(separator: "/", omittingEmptySubsequences: false)
        guard parts.count == 3, let start = TimeExpression.calendar(String(parts[0])), let partition = Int32(parts[1]),
            let offset = Int64(parts[2])
        else { return nil }
        day = DueDay(of: start)
        self.partition = partition
        self.offset = Offset(offset)
    }

    package var description: String { "\(day.text)/\(partition)/\(offset)" }
}

/// One broker's response to a list or cancel request.
package struct DelayReport: Sendable {
    package struct Row: Sendable {
        package var id: DelayId
        package var due: Timestamp
        /// The target partition.
        package var partition: Int32
        /// Key and value are truncated.
        package var key: ByteSlice?
        package var value: ByteSlice?
    }

    /// The number of delay logs covered, out of `logTotal` in the cluster.
    package var logCount = 0
    /// Defaults to 1, so that the empty report after a timeout is incomplete.
    package var logTotal = 1
    /// Pending records by topic ID. AMQP exchanges are summed under the zero ID.
    package var counts: [Uuid: Int] = [:]
    package var rows: [Row] = []
    package var cancelledCount = 0
    /// Why some matching records were not canceled.
    package var problem: String?
}

extension LoopDelays {
    package static let maxRows = 1000
    private static let maxConcurrentQueries = 8

    /// Counts pending records and lists the first `count` for a topic.
    package func list(_ topic: Uuid?, filter: DelayFilter, count: Int, completion: @escaping (DelayReport) -> Void) {
        let count = min(count, LoopDelays.maxRows)
        queryEachLog(completion: completion) { log, report, next in
            var report = report
            for (id, waiting) in log.counts where topic == nil || id == topic {
                report.counts[id, default: 0] += waiting
            }
            // Once the list is full, later days cannot contribute.
            guard let topic, count > 0, report.rows.count < count || log.day <= report.rows[count - 1].id.day else {
                return next(report)
            }
            log.rows(of: topic, filter: filter, count: count) { rows in
                report.rows = Array(
                    (report.rows + (rows ?? [])).sorted { ($0.due, $0.id.offset) < ($1.due, $1.id.offset) }.prefix(
                        count))
                next(rows == nil ? nil : report)
            }
        }
    }

    package func cancel(_ topic: Uuid, filter: DelayFilter, completion: @escaping (DelayReport) -> Void) {
        queryEachLog(completion: completion) { log, report, next in
            log.cancel(in: topic, filter: filter) { result in
                var report = report
                report.cancelledCount += result?.count ?? 0
                report.problem = result?.problem ?? report.problem
                next(result == nil ? nil : report)
            }
        }
    }

    /// Adds one log's results to a report, and calls back with it, or with nil on failure.
    private typealias LogQuery = @Sendable (DelayLogLeader, DelayReport, @escaping (DelayReport?) -> Void) -> Void

    private func queryEachLog(completion: @escaping (DelayReport) -> Void, query: @escaping LogQuery) {
        let timed = TimedCompletion(
            on: context.loop, by: context.loop.now + .seconds(25), timeoutValue: DelayReport(), completion: completion)
        var first = DelayReport()
        first.logTotal = context.view.image.topics.values.reduce(0) {
            $0 + (TopicName.day(ofDelayed: $1.name) == nil ? 0 : $1.partitions.count)
        }
        queryLoops(from: 0, query: query, report: first, completion: timed.finish)
    }

    private func queryLoops(
        from index: Int, query: @escaping LogQuery, report: DelayReport, completion: @escaping (DelayReport) -> Void
    ) {
        guard index < loopCount else { return completion(report) }
        let next = { self.queryLoops(from: index + 1, query: query, report: $0, completion: completion) }
        run(on: index, completion: next) { logs, finish in
            guard logs.queryCount < LoopDelays.maxConcurrentQueries else { return finish(report) }
            logs.queryCount += 1
            LoopDelays.queryLogs(logs.all[...], query: query, report: report) { report in
                logs.queryCount -= 1
                finish(report)
            }
        }
    }

    private static func queryLogs(
        _ logs: ArraySlice<DelayLogLeader>, query: @escaping LogQuery, report: DelayReport,
        completion: @escaping (DelayReport) -> Void
    ) {
        guard let log = logs.first else { return completion(report) }
        let next = { [loop = log.context.loop] (result: DelayReport?) in
            var result = result
            result?.logCount += 1
            loop.runNext { queryLogs(logs.dropFirst(), query: query, report: result ?? report, completion: completion) }
        }
        log.whenReady { isReady in
            if isReady { query(log, report, next) } else { next(nil) }
        }
    }
}

extension DelayLogLeader {
    /// Limits per request and per log, because canceled offsets stay in memory until the day is over.
    static let maxCancelled = (perRequest: 100_000, total: 1_000_000)

    /// Pending records by topic ID, excluding deleted topics. AMQP exchanges are summed under the zero ID.
    var counts: [Uuid: Int] {
        state.targets.reduce(into: [:]) { counts, entry in
            let count = entry.value.pendingCount + Int(entry.value.release?.count ?? 0)
            guard count > 0, entry.key.isExchange || context.view.topic(entry.key.id) != nil else { return }
            counts[entry.key.isExchange ? .zero : entry.key.id, default: 0] += count
        }
    }

    /// Finds the earliest records for each partition of a topic. The state must be fully committed.
    private func find(
        in topic: Uuid, filter: DelayFilter, count: Int, completion: @escaping ([DelayTarget: DueRecordQuery]?) -> Void
    ) {
        if case .record(let id) = filter, id.day != day || id.partition != replica.id.partition {
            return completion([:])
        }
        let wanted = state.targets.filter { $0.key.id == topic && $0.value.pendingCount > 0 }
            .mapValues { DueRecordQuery($0, after: $0.lastReleasedKey, count: $0.pendingCount, capacity: count) }
        guard !wanted.isEmpty else { return completion([:]) }
        runScan(DueRecordSearch(wanted, in: state, filter: filter)) { completion($0?.queries) }
    }

    fileprivate func rows(
        of topic: Uuid, filter: DelayFilter, count: Int, completion: @escaping ([DelayReport.Row]?) -> Void
    ) {
        find(in: topic, filter: filter, count: count) { [self] found in
            guard let found else { return completion(nil) }
            let all = found.flatMap { target, wanted in
                wanted.found.entries.map { (partition: target.partition, entry: $0) }
            }
            let first = all.sorted { $0.entry.key < $1.entry.key }.prefix(count)
            guard !first.isEmpty else { return completion([]) }
            runScan(RecordPreviewScan(entries: first.map(\.entry))) { [self] previews in
                guard let previews else { return completion(nil) }
                let rows = zip(first, previews.previews).map { found, parts in
                    DelayReport.Row(
                        id: DelayId(in: self, at: found.entry.key.offset),
                        due: Timestamp(milliseconds: found.entry.key.due),
                        partition: found.partition, key: parts.key, value: parts.value)
                }
                completion(rows)
            }
        }
    }

    fileprivate func cancel(
        in topic: Uuid, filter: DelayFilter, completion: @escaping ((count: Int, problem: String?)?) -> Void
    ) {
        var count = 0
        var problem: String?
        func write(_ controlRecords: @escaping () -> [DelayControlRecord]) {
            cancellations.append((controlRecords, { completion($0 ? (count, problem) : nil) }))
            wake()
        }
        guard filter != .all else {
            return write { [self] in
                let targets = state.targets.filter { $0.key.id == topic && $0.value.pendingCount > 0 }
                count = targets.values.reduce(0) { $0 + $1.pendingCount }
                return targets.keys.sorted().map { DelayControlRecord($0, content: .cancelAll) }
            }
        }
        find(in: topic, filter: filter, count: DelayLogLeader.maxCancelled.perRequest) { [self] found in
            guard let found else { return completion(nil) }
            write { [self] in
                var capacity = min(
                    DelayLogLeader.maxCancelled.perRequest, DelayLogLeader.maxCancelled.total - state.cancelledCount)
                return found.sorted { $0.key < $1.key }.compactMap { target, wanted in
                    // Some of the records may have been released since the search.
                    let offsets = state.pendingOffsets(wanted.found.entries, of: target)
                    if offsets.count > capacity || !wanted.found.isComplete {
                        problem =
                            """
                            Cancellation is limited to 100,000 records per request and 1,000,000 in total for \
                            each delay log: try again, or cancel all of the topic's delayed records.
                            """
                    }
                    let taken = Array(offsets.prefix(max(0, capacity)))
                    count += taken.count
                    capacity -= taken.count
                    return taken.isEmpty ? nil : DelayControlRecord(target, content: .cancel(taken))
                }
            }
        }
    }
}
