// Reads queue statistics from the queues' leaders for one management request, one batch of queues at a time.
//
// A broker of an older release can only report all of its queues, so it is asked once and its report is kept.
//
// Owner: the primary loop.

import AmqpEncoding
import Basics
import QueueEngine

final class QueueStatisticsReader {
    /// The sums over a set of queues.
    struct Totals {
        var lengths = FieldTable.sum(ApiCall.lengthMetrics, of: [])
        var messageStats = FieldTable.sum(QueueTraffic.metricNames, of: [])
        var consumerCount = 0

        fileprivate mutating func add(_ statistics: [FieldTable]) {
            lengths = .sum(ApiCall.lengthMetrics, of: [lengths] + statistics)
            messageStats = .sum(
                QueueTraffic.metricNames, of: [messageStats] + statistics.compactMap { $0["message_stats"]?.table })
            consumerCount = statistics.reduce(consumerCount) { $0 &+ $1.count("consumers") }
        }
    }

    private let call: ApiCall
    private var askedOlderBrokers: Set<NodeId> = []
    private var olderStatistics: [Uuid: FieldTable] = [:]

    init(_ call: ApiCall) { self.call = call }

    /// Reports one entry per queue, which is nil if the queue's leader did not respond.
    func read(_ queues: [QueueDefinition], completion: @escaping ([FieldTable?]) throws -> Void) {
        let engine = call.engine
        let leaders = Set(queues.compactMap { engine.location(of: $0)?.node }).subtracting(askedOlderBrokers).sorted()
        let older = leaders.filter { !engine.clusterQueries.supportsBatches($0) }
        guard older.isEmpty else {
            askedOlderBrokers.formUnion(older)
            return call.queryBrokers(["queues": .bool(true)], of: older) { [self] reports in
                try call.use(reports.reduce(0) { $0 + $1.memoryBytes })
                olderStatistics.merge(ApiCall.statistics(in: reports)) { first, _ in first }
                read(queues, completion: completion)
            }
        }
        call.queryBrokers(["queues": .array(queues.map { .text("\($0.id)") })], of: leaders) { [self] reports in
            let statistics = ApiCall.statistics(in: reports)
            try completion(queues.map { statistics[$0.id] ?? olderStatistics[$0.id] })
        }
    }

    /// Sums the statistics of the queues in each group.
    func totals(of groups: [[QueueDefinition]], completion: @escaping ([Totals]) throws -> Void) {
        let queues = groups.enumerated().flatMap { group, queues in queues.map { (group: group, queue: $0) } }
        var totals = [Totals](repeating: Totals(), count: groups.count)
        call.forEachBatch(of: queues.indices) { [self] batch, next in
            read(queues[batch].map(\.queue)) { statistics in
                for (group, members) in Dictionary(grouping: zip(queues[batch], statistics), by: \.0.group) {
                    totals[group].add(members.compactMap(\.1))
                }
                next()
            }
        } completion: {
            try completion(totals)
        }
    }
}

extension ApiCall {
    /// An estimate for `QueueStatisticsReader.totals`: a reference to each queue, and one batch of statistics.
    var totalsBytes: Int { engine.table.queues.count * 32 + min(engine.table.queues.count, ApiCall.rowsPerStep) * 4096 }
}
