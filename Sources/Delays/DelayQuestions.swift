// Lists and cancels the records that wait, for people. Each broker does so for the waiting logs that it leads, and says for how many: who
// asks all brokers knows by the sum whether the result is whole.

package import Basics
package import Bytes
import ClusterImage
import Configuration
import Environment
import Operations
import Replicas
import Replication

/// Names a record that waits: 2026-11-21/3/1042 is the day, the partition of its topic, and the offset.
package struct DelayId: Hashable, Sendable, CustomStringConvertible {
    let day: DueDay
    let partition: Int32
    let offset: Offset

    fileprivate init(in log: WaitingLog, at offset: Int64) {
        (day, partition, self.offset) = (log.day, log.replica.id.partition, Offset(offset))
    }

    package init?(_ text: String) {
        let parts = text.split(separator: "/", omittingEmptySubsequences: false)
        guard parts.count == 3, let start = TimeExpression.calendar(String(parts[0])), let partition = Int32(parts[1]),
            let offset = Int64(parts[2])
        else { return nil }
        (day, self.partition, self.offset) = (DueDay(of: start), partition, Offset(offset))
    }

    package var description: String { "\(day.text)/\(partition)/\(offset)" }
}

/// What one broker has found, or done.
package struct DelayReport: Sendable {
    package struct Row: Sendable {
        package var id: DelayId
        package var due: Timestamp
        /// Of its topic.
        package var partition: Int32
        /// Their first bytes.
        package var key: ByteSlice?
        package var value: ByteSlice?
    }

    /// Waiting logs that this report is about, and those that the cluster has.
    package var logCount = 0
    package var logTotal = 1
    /// Records that wait, by the ids of their topics; those of all exchanges under the id zero.
    package var counts: [Uuid: Int] = [:]
    package var rows: [Row] = []
    package var cancelledCount = 0
    /// Why not all were cancelled that are meant.
    package var problem: String?
}

extension LoopDelays {
    package static let rowsMax = 1000
    private static let questionsMax = 8

    /// Counts what waits, and finds the first `count` records of a topic.
    package func list(_ topic: Uuid?, _ filter: DelayFilter, count: Int, then: @escaping (DelayReport) -> Void) {
        let count = min(count, LoopDelays.rowsMax)
        askEachLog(then: then) { log, report, next in
            var report = report
            for (id, waiting) in log.counts where topic == nil || id == topic { report.counts[id, default: 0] += waiting }
            // The records of later days are due later.
            guard let topic, count > 0, report.rows.count < count || report.rows.last?.id.day == log.day else {
                return next(report)
            }
            log.rows(of: topic, filter, count: count) { rows in
                report.rows = Array(
                    (report.rows + (rows ?? [])).sorted { ($0.due, $0.id.offset) < ($1.due, $1.id.offset) }.prefix(count))
                next(rows == nil ? nil : report)
            }
        }
    }

    package func cancel(_ topic: Uuid, _ filter: DelayFilter, then: @escaping (DelayReport) -> Void) {
        askEachLog(then: then) { log, report, next in
            log.cancel(in: topic, filter) { result in
                var report = report
                (report.cancelledCount, report.problem) = (
                    report.cancelledCount + (result?.count ?? 0), result?.problem ?? report.problem
                )
                next(result == nil ? nil : report)
            }
        }
    }

    /// Adds what it finds in a log to a report, and calls the closure with that; with nil if it has failed.
    private typealias LogQuestion = @Sendable (WaitingLog, DelayReport, @escaping (DelayReport?) -> Void) -> Void

    private func askEachLog(then: @escaping (DelayReport) -> Void, _ question: @escaping LogQuestion) {
        visitLogs(within: .seconds(25), else: DelayReport(), then: then) { logs, finish in
            var first = DelayReport()
            first.logTotal = logs.delays.context.view.image.topics.values.reduce(0) {
                $0 + (TopicName.day(ofDelayed: $1.name) == nil ? 0 : $1.partitions.count)
            }
            guard logs.questionCount < LoopDelays.questionsMax else { return finish(first) }
            logs.questionCount += 1
            LoopDelays.ask(logs.all[...], question, first) { report in
                logs.questionCount -= 1
                finish(report)
            }
        }
    }

    private static func ask(
        _ logs: ArraySlice<WaitingLog>, _ question: @escaping LogQuestion, _ report: DelayReport,
        then: @escaping (DelayReport) -> Void
    ) {
        guard let log = logs.first else { return then(report) }
        let next = { [loop = log.context.loop] (result: DelayReport?) in
            var result = result
            result?.logCount += 1
            loop.runNext { ask(logs.dropFirst(), question, result ?? report, then: then) }
        }
        log.whenReady { $0 ? question(log, report, next) : next(nil) }
    }
}

extension WaitingLog {
    /// Of one request, and of all: they stay in memory until the day is over.
    private static let cancelledMax = (atOnce: 100_000, inAll: 1_000_000)

    /// The records that wait, by the ids of their topics; those of all exchanges under the id zero. Those of deleted topics do not count.
    var counts: [Uuid: Int] {
        state.targets.reduce(into: [:]) { counts, entry in
            let count = entry.value.waitingCount + Int(entry.value.release?.count ?? 0)
            guard count > 0, entry.key.isExchange || context.view.topic(entry.key.id) != nil else { return }
            counts[entry.key.isExchange ? .zero : entry.key.id, default: 0] += count
        }
    }

    /// Finds the first records of each partition of a topic. All of the state must be committed.
    private func find(in topic: Uuid, _ filter: DelayFilter, count: Int, then: @escaping ([DelayTarget: Wanted]?) -> Void) {
        if case .record(let id) = filter, id.day != day || id.partition != replica.id.partition { return then([:]) }
        let wanted = state.targets.filter { $0.key.id == topic && $0.value.waitingCount > 0 }
            .mapValues { Wanted($0, after: $0.cursor, count: $0.waitingCount, count) }
        wanted.isEmpty ? then([:]) : read(Search(wanted, in: state, filter)) { then($0?.wanted) }
    }

    fileprivate func rows(of topic: Uuid, _ filter: DelayFilter, count: Int, then: @escaping ([DelayReport.Row]?) -> Void) {
        find(in: topic, filter, count: count) { [self] found in
            guard let found else { return then(nil) }
            let all = found.flatMap { target, wanted in wanted.found.entries.map { (partition: target.partition, entry: $0) } }
            let first = all.sorted { $0.entry.key < $1.entry.key }.prefix(count)
            guard !first.isEmpty else { return then([]) }
            read(Sampling(entries: first.map(\.entry))) { [self] sampling in
                guard let sampling else { return then(nil) }
                let rows = zip(first, sampling.parts).map { found, parts in
                    DelayReport.Row(
                        id: DelayId(in: self, at: found.entry.key.offset), due: Timestamp(milliseconds: found.entry.key.due),
                        partition: found.partition, key: parts.key, value: parts.value)
                }
                then(rows)
            }
        }
    }

    fileprivate func cancel(in topic: Uuid, _ filter: DelayFilter, then: @escaping ((count: Int, problem: String?)?) -> Void) {
        var (count, problem) = (0, String?.none)
        func write(_ notes: @escaping () -> [WaitingNote]) {
            cancellations.append((notes, { then($0 ? (count, problem) : nil) }))
            wake()
        }
        guard filter != .all else {
            return write { [self] in
                let targets = state.targets.filter { $0.key.id == topic && $0.value.waitingCount > 0 }
                count = targets.values.reduce(0) { $0 + $1.waitingCount }
                return targets.keys.sorted().map { WaitingNote($0, .cancelAll) }
            }
        }
        find(in: topic, filter, count: WaitingLog.cancelledMax.atOnce) { [self] found in
            guard let found else { return then(nil) }
            write { [self] in
                var room = min(WaitingLog.cancelledMax.atOnce, WaitingLog.cancelledMax.inAll - state.cancelledCount)
                return found.sorted { $0.key < $1.key }.compactMap { target, wanted in
                    // Some may be released by now.
                    let offsets = state.waiting(wanted.found.entries, of: target)
                    if offsets.count > room || !wanted.found.isWhole {
                        problem =
                            "A waiting log cancels 100,000 records at once, and a million in all: try again, or cancel all of the topic."
                    }
                    let taken = Array(offsets.prefix(max(0, room)))
                    (count, room) = (count + taken.count, room - taken.count)
                    return taken.isEmpty ? nil : WaitingNote(target, .cancel(taken))
                }
            }
        }
    }
}
