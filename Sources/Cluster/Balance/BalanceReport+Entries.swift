// Encodes a balancer report as DescribeConfigs entries, and decodes it (Docs/decisions/0006). Each value is a
// tab-separated list of fields, which later releases may extend.
//
//     state       mode, state, bytes per second, 1 if the plan is partial, number of obstacles, reason
//     broker.N    id, state, capacity, bytes, replicas, leaders and traffic now, the same after the plan, rack
//     copy.N      topic, partition, kind, from, to, reason, bytes, explanation
//     move.N      the same
//     obstacle.N  topic, partition, reason

import Basics

extension BalanceReport {
    package typealias Entry = (name: String, fields: [String])

    package var entries: [Entry] {
        func numbered(_ name: String, _ rows: [[String]]) -> [Entry] { rows.enumerated().map { ("\(name).\($0)", $1) } }
        func fields(_ load: Load) -> [String] {
            [load.bytes, load.replicas, load.leaders, load.traffic].map { "\($0)" }
        }
        func fields(_ move: BalanceMove) -> [String] {
            [
                move.partition.topic, "\(move.partition.partition)", move.kind.rawValue, "\(move.from)", "\(move.to)",
                move.reason.rawValue, "\(move.bytes)", move.explanation,
            ]
        }
        func fields(_ broker: Broker) -> [String] {
            let rack = String((broker.rack ?? "").unicodeScalars.prefix(255))
            return ["\(broker.id)", broker.state, "\(broker.capacity)"] + fields(broker.current)
                + fields(broker.planned)
                + [rack]
        }
        let head: Entry = (
            "state",
            [mode.rawValue, state.rawValue, "\(bytesPerSecond)", isPartial ? "1" : "0", "\(obstacleCount)", reason]
        )
        let obstacleRows = obstacles.map { [$0.partition.topic, "\($0.partition.partition)", $0.reason] }
        return [head] + numbered("broker", brokers.map(fields)) + numbered("copy", copies.map(fields))
            + numbered("move", moves.map(fields))
            + numbered("obstacle", obstacleRows)
    }

    /// Decodes a report. Returns nil if the `state` entry is missing or invalid; other invalid entries are skipped.
    package init?(_ entries: [Entry]) {
        func rows(_ name: String, count: Int) -> [[String]] {
            let found = entries.filter { $0.name.hasPrefix(name + ".") && $0.fields.count >= count }
            return found.map { (Int($0.name.dropFirst(name.count + 1)) ?? 0, $0.fields) }.sorted { $0.0 < $1.0 }.map(
                \.1)
        }
        guard let head = entries.first(where: { $0.name == "state" })?.fields, head.count >= 6,
            let mode = BalanceSettings.Mode(rawValue: head[0]), let state = State(rawValue: head[1])
        else { return nil }
        self.init(BalanceSettings())
        self.mode = mode
        self.state = state
        bytesPerSecond = max(1, parseAmount(head[2]))
        isPartial = head[3] == "1"
        obstacleCount = parseAmount(head[4])
        reason = head[5]
        func load(_ fields: ArraySlice<String>) -> Load {
            let numbers = fields.map(parseAmount)
            return Load(bytes: numbers[0], replicas: numbers[1], leaders: numbers[2], traffic: numbers[3])
        }
        brokers = rows("broker", count: 12).map {
            Broker(
                id: parseNodeId($0[0]), state: $0[1], capacity: parseAmount($0[2]), current: load($0[3..<7]),
                planned: load($0[7..<11]), rack: $0[11].isEmpty ? nil : $0[11])
        }
        copies = rows("copy", count: 8).prefix(Planner.maxMoves).compactMap(BalanceMove.init)
        moves = rows("move", count: 8).prefix(Planner.maxMoves).compactMap(BalanceMove.init)
        obstacles = rows("obstacle", count: 3).map {
            Obstacle(partition: TopicPartition($0[0], Int32($0[1]) ?? 0), reason: $0[2])
        }
    }
}

extension BalanceMove {
    fileprivate init?(fields: [String]) {
        guard let kind = Kind(rawValue: fields[2]), let reason = Reason(rawValue: fields[5]) else { return nil }
        self.init(
            partition: TopicPartition(fields[0], Int32(fields[1]) ?? 0), kind: kind, from: parseNodeId(fields[3]),
            to: parseNodeId(fields[4]), reason: reason, bytes: parseAmount(fields[6]), explanation: fields[7])
    }
}

private func parseNodeId(_ text: String) -> NodeId { NodeId(Int32(text) ?? -1) }

/// Parses a non-negative number, clamped so that sums cannot overflow.
private func parseAmount(_ text: String) -> Int { min(max(0, Int(text) ?? 0), 1 << 51) }
