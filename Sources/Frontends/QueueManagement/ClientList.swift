// Finds the cluster's connections, channels or consumers for one management request. It reads an index from each
// broker, and later only the rows that the response needs (`LoopEngine+ClientIndex`).
//
// A broker of an older release has no index, and sends all of its rows at once.
//
// Owner: the primary loop.

import AmqpEncoding
import Basics
import QueueEngine

final class ClientList {
    private enum Entry {
        case indexed(ClientAddress)
        case complete(FieldTable)
    }

    private let call: ApiCall
    private let kind: ClientKind
    private let filter: FieldTable
    private let hosts: Set<ShortString>?
    private let statistics: QueueStatisticsReader
    private var entries: [Entry] = []

    /// `filter` may have a connection's `name` and `user`, a `channel` number and a `queue` ID. If `hosts` is nil, all
    /// virtual hosts are included.
    init(_ kind: ClientKind, like filter: FieldTable, in hosts: Set<ShortString>? = nil, for call: ApiCall) {
        self.call = call
        self.kind = kind
        self.filter = filter
        self.hosts = hosts
        statistics = QueueStatisticsReader(call)
    }

    func load(completion: @escaping (RowSource) throws -> Void) {
        let queries = call.engine.clusterQueries
        let brokers = queries.allBrokers
        var pendingCount = brokers.count
        let finish = { [self] () throws in
            pendingCount -= 1
            if pendingCount == 0 { try completion(RowSource(count: entries.count, key: key, rows: rows)) }
        }
        for broker in brokers {
            if queries.supportsBatches(broker) {
                readIndex(of: broker, from: 0, completion: finish)
            } else {
                readAllRows(of: broker, completion: finish)
            }
        }
    }

    private func readIndex(of broker: NodeId, from start: Int, completion: @escaping () throws -> Void) {
        let request = filter + ["kind": .text(kind.rawValue), "from": .long(start)]
        call.queryBrokers(["client_index": .table(request)], of: [broker]) { [self] reports in
            let index = reports.first?["client_index"]?.table ?? [:]
            let found = (index["addresses"]?.items ?? []).compactMap(ClientAddress.init).filter {
                hosts?.contains($0.vhost) ?? true
            }
            try call.use(found.count * RowKey.memoryBytes)
            entries += found.map(Entry.indexed)
            guard let next = index["next"]?.number, next > start else { return try completion() }
            readIndex(of: broker, from: next, completion: completion)
        }
    }

    private func readAllRows(of broker: NodeId, completion: @escaping () throws -> Void) {
        let request: FieldValue = kind == .consumers ? filter["queue"] ?? .bool(true) : .table(filter)
        call.queryBrokers([kind.key: request], of: [broker]) { [self] reports in
            try call.use(reports.first?.memoryBytes ?? 0)
            entries += (reports.first?.list(kind.key) ?? []).filter(matches).map(Entry.complete)
            try completion()
        }
    }

    /// Applies the filters that an older broker ignores.
    private func matches(_ row: FieldTable) -> Bool {
        let vhost = (row["queue"]?.table ?? row)["vhost"]?.shortString ?? ""
        let channel = row["channel_details"]?.table ?? row
        if let number = filter["channel"], number != channel["number"] { return false }
        if kind == .consumers, let name = filter["name"], name != channel["connection_name"] { return false }
        return hosts?.contains(vhost) ?? true
    }

    private func key(at position: Int) -> RowKey {
        switch entries[position] {
        case .complete(let row): return RowKey(of: row)
        case .indexed(let address):
            guard kind != .consumers else { return RowKey(serial: address.consumerId) }
            let suffix = kind == .channels ? " (\(address.channel))" : ""
            return RowKey(vhost: address.vhost, name: ShortString(address.connectionName.bytes + suffix.utf8))
        }
    }

    private func rows(at positions: [Int], completion: @escaping RowSource.Completion) {
        let addresses = positions.map { position -> ClientAddress? in
            if case .indexed(let address) = entries[position] { address } else { nil }
        }
        let request: FieldTable = [
            "kind": .text(kind.rawValue), "addresses": .array(addresses.map { $0?.encoded ?? .void }),
        ]
        let brokers = Set(addresses.compactMap { $0?.broker }).sorted()
        call.queryBrokers(["client_rows": .table(request)], of: brokers) { [self] reports in
            var rows = positions.map { position -> FieldTable? in
                if case .complete(let row) = entries[position] { row } else { nil }
            }
            for report in reports {
                for (index, row) in zip(rows.indices, report["client_rows"]?.items ?? []) {
                    rows[index] = rows[index] ?? row.table
                }
            }
            if kind == .consumers { addActivity(to: rows, completion: completion) } else { try completion(rows) }
        }
    }

    /// Adds each consumer's activity status, which only its queue's leader knows.
    private func addActivity(to consumers: [FieldTable?], completion: @escaping RowSource.Completion) {
        // Nil for the consumers that are always active.
        let queues = consumers.map { consumer -> QueueDefinition? in
            let key = RowKey(of: consumer?["queue"]?.table ?? [:])
            guard let queue = call.engine.table.hosts[key.vhost]?.queues[key.name] else { return nil }
            let isStandby = consumer?["arguments"]?.table?["x-exclusive-standby"]?.isTrue ?? false
            return isStandby || queue.settings.hasSingleActiveConsumer ? queue : nil
        }
        let singleActive = queues.compactMap(\.self)
        statistics.read(singleActive) { found in
            var activeIds: [Uuid: String] = [:]
            for (queue, statistics) in zip(singleActive, found) { activeIds[queue.id] = statistics?["active"]?.string }
            try completion(
                zip(consumers, queues).map { consumer, queue -> FieldTable? in
                    guard let consumer else { return nil }
                    let active = queue.flatMap { activeIds[$0.id] }
                    let status = active == nil ? "up" : active == consumer["id"]?.string ? "single_active" : "waiting"
                    let activity: FieldTable = ["active": .bool(status != "waiting"), "activity_status": .text(status)]
                    return consumer.without("id") + activity
                })
        }
    }
}
