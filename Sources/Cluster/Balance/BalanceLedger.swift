// The balancer's move history, stored in the cluster metadata. A new controller resumes from it, and brokers use it to
// determine which reassignments to throttle. Entries:
//
//     brokers             1,2,4            the set of brokers at the time of the moves
//     lost                3                brokers that are down and being replaced
//     <topic id>:<index>  <time> <source and target brokers> <1 if the leader moved> [<from> <to> <reason>]

package import Basics

/// The balancer's recent moves of one partition.
package struct MoveHistory: Equatable, Sendable {
    package struct Copy: Equatable, Sendable {
        package var from: NodeId
        package var to: NodeId
        var reason: BalanceMove.Reason
    }

    /// When the last move began.
    var time: Timestamp
    /// Brokers that were the source or target of a replica move. They are excluded from further optional moves of this
    /// partition.
    var brokers: [NodeId] = []
    var hasMovedLeader = false
    /// The replica move in progress. Cleared once the balancer sees that it has ended.
    var copy: Copy?

    init(time: Timestamp) { self.time = time }

    /// Returns nil if the text is invalid.
    package init?(_ text: String) {
        let tokens = text.split(separator: " ", omittingEmptySubsequences: false)
        guard tokens.count >= 3, let time = Int64(tokens[0]), time >= 0 else { return nil }
        self.time = Timestamp(milliseconds: time)
        brokers = [NodeId](list: tokens[1])
        hasMovedLeader = tokens[2] == "1"
        guard tokens.count >= 6, let from = Int32(tokens[3]), let to = Int32(tokens[4]) else { return }
        copy = Copy(
            from: NodeId(from), to: NodeId(to), reason: BalanceMove.Reason(rawValue: String(tokens[5])) ?? .disk)
    }

    var text: String {
        "\(time.milliseconds) \(brokers.list) \(hasMovedLeader ? 1 : 0)"
            + (copy.map { " \($0.from) \($0.to) \($0.reason.rawValue)" } ?? "")
    }

    /// Returns the copy if it is the reassignment that adds and removes these replicas.
    package func copy(adding: [NodeId], removing: [NodeId]) -> Copy? {
        copy.flatMap { adding == [$0.to] && removing == [$0.from] ? $0 : nil }
    }
}

package struct BalanceLedger: Equatable, Sendable {
    /// The oldest histories beyond this limit are dropped, so that the whole ledger can be deleted in one record batch.
    static let maxHistories = 5000

    var brokers: [NodeId] = []
    var lost: [NodeId] = []
    var histories: [TopicIdPartition: MoveHistory] = [:]

    package init() {}

    /// Parses the stored entries, skipping invalid ones.
    package init(_ entries: [String: String]) {
        brokers = [NodeId](list: entries["brokers"] ?? "")
        lost = [NodeId](list: entries["lost"] ?? "")
        for (key, value) in entries {
            if let id = BalanceLedger.partition(key) { histories[id] = MoveHistory(value) }
        }
    }

    package var entries: [String: String] {
        var entries = Dictionary(uniqueKeysWithValues: histories.map { (BalanceLedger.key($0.key), $0.value.text) })
        if !histories.isEmpty { entries["brokers"] = brokers.list }
        if !lost.isEmpty { entries["lost"] = lost.list }
        return entries
    }

    package static func key(_ id: TopicIdPartition) -> String { "\(id.topicId):\(id.partition)" }

    package static func partition(_ key: String) -> TopicIdPartition? {
        let parts = key.split(separator: ":")
        guard parts.count == 2, let topic = Uuid(String(parts[0])), let index = Int32(parts[1]) else { return nil }
        return TopicIdPartition(topic, partition: index)
    }

    mutating func record(_ planned: PlannedMove, at now: Timestamp) {
        let move = planned.move
        // A preferred leader election only restores the existing assignment, so it is not recorded.
        guard move.reason != .preferred else { return }
        var history = histories[planned.id] ?? MoveHistory(time: now)
        history.time = now
        history.hasMovedLeader = history.hasMovedLeader || planned.changesLeader
        if move.kind == .replica {
            history.brokers = Set(history.brokers + [move.from, move.to]).sorted()
            history.copy = MoveHistory.Copy(from: move.from, to: move.to, reason: move.reason)
        }
        histories[planned.id] = history
    }

    mutating func dropOldest() {
        guard histories.count > BalanceLedger.maxHistories else { return }
        let ended = histories.filter { $0.value.copy == nil }.sorted {
            ($0.value.time, $0.key) < ($1.value.time, $1.key)
        }
        for (id, _) in ended.prefix(histories.count - BalanceLedger.maxHistories) { histories[id] = nil }
    }
}

extension [NodeId] {
    /// Parses a list such as `1,2,4`.
    init(list: some StringProtocol) { self = list.split(separator: ",").compactMap { Int32($0) }.map(NodeId.init) }

    var list: String { map(\.description).joined(separator: ",") }
}
