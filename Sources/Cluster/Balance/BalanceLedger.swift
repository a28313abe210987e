// What the balance has done, as the metadata keep it: a new controller goes on with it, and brokers learn which copies
// to throttle.
//
//     brokers             1,2,4            the brokers among which the partitions were moved
//     lost                3
//     <topic id>:<index>  <time> <brokers that gave or got a replica> <1 if the leader was moved> [<from> <to> <reason>]

package import Basics

/// What the balance has done to one partition.
package struct MoveHistory: Equatable, Sendable {
    package struct Copy: Equatable, Sendable {
        package var from: NodeId
        package var to: NodeId
        var reason: BalanceMove.Reason
    }

    /// When the last move began.
    var time: Timestamp
    /// The brokers that have given or got a replica. They do neither again, unless they must.
    var brokers: [NodeId] = []
    var hasMovedLeader = false
    /// The copy that has begun, until the balance has seen its end.
    var copy: Copy?

    init(time: Timestamp) { self.time = time }

    /// Returns nil if the text is invalid.
    package init?(_ text: String) {
        let words = text.split(separator: " ", omittingEmptySubsequences: false)
        guard words.count >= 3, let time = Int64(words[0]), time >= 0 else { return nil }
        self.time = Timestamp(milliseconds: time)
        brokers = [NodeId](list: words[1])
        hasMovedLeader = words[2] == "1"
        guard words.count >= 6, let from = Int32(words[3]), let to = Int32(words[4]) else { return }
        copy = Copy(from: NodeId(from), to: NodeId(to), reason: BalanceMove.Reason(rawValue: String(words[5])) ?? .disk)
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
    /// The oldest histories beyond these are dropped, so that one batch of records can remove all.
    static let maxHistories = 5000

    var brokers: [NodeId] = []
    var lost: [NodeId] = []
    var histories: [TopicIdPartition: MoveHistory] = [:]

    package init() {}

    /// Leaves out what is invalid.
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
        // Such an election only restores what was.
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
    /// Reads a text such as `1,2,4`.
    init(list: some StringProtocol) { self = list.split(separator: ",").compactMap { Int32($0) }.map(NodeId.init) }

    var list: String { map(\.description).joined(separator: ",") }
}
