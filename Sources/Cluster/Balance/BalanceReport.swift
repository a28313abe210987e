// What the balance says of itself, for people: its state, the brokers now and after the plan, and the plan with its
// cost.

package import Basics

package struct BalanceReport: Equatable, Sendable {
    package enum State: String, CaseIterable, Sendable {
        case off
        /// The cluster is not well, or not known well enough.
        case paused
        /// No move would help.
        case balanced
        /// There is a plan, and nothing carries it out.
        case suggesting
        case moving
    }

    /// What a broker has.
    package struct Load: Equatable, Sendable {
        package var bytes = 0
        package var replicas = 0
        package var leaders = 0
        /// Bytes a second that clients write and read in the partitions that it leads.
        package var traffic = 0
    }

    package struct Broker: Equatable, Sendable {
        package var id: NodeId
        /// `serving`, `cordoned`, `drained`, `stopping`, `down` or `lost`.
        package var state: String
        /// 0 if it is not known.
        package var capacity: Int
        package var now = Load()
        package var planned = Load()
        package var rack: String?
    }

    /// A replica or leader that must move and cannot.
    package struct Obstacle: Equatable, Sendable {
        package var partition: TopicPartition
        package var reason: String
    }

    private static let maxObstacles = 100

    package var mode: BalanceSettings.Mode
    package var state: State
    /// Why it is paused, or cannot be turned on; otherwise empty.
    package var reason = ""
    package var bytesPerSecond: Int
    package var brokers: [Broker] = []
    /// The copies in progress.
    package var copies: [BalanceMove] = []
    /// The moves that have not begun, in their order.
    package var moves: [BalanceMove] = []
    /// Whether more moves follow than a plan has.
    package var isPartial = false
    /// The first of `obstacleCount`.
    package var obstacles: [Obstacle] = []
    package var obstacleCount = 0

    /// A report without a plan. Unless the balance is off, it is paused for `reason`.
    package init(_ settings: BalanceSettings, reason: String = "") {
        mode = settings.mode
        state = settings.mode == .off ? .off : .paused
        bytesPerSecond = settings.bytesPerSecond
        if state == .paused { self.reason = reason }
    }

    mutating func complete(_ planner: Planner, cluster: BalanceCluster, pause: String?) {
        moves = planner.moves.map(\.move)
        isPartial = planner.isFull
        obstacles = Array(planner.obstacles.prefix(BalanceReport.maxObstacles))
        obstacleCount = planner.obstacles.count
        if !moves.isEmpty {
            state = mode == .on ? .moving : .suggesting
        } else if let pause, !(cluster.settings.mode == .on && isReplacing(planner)) {
            state = .paused
            reason = pause
        } else {
            state = copies.isEmpty ? .balanced : .moving
        }
        var loads: [NodeId: Load] = [:]
        for partition in cluster.partitions {
            for id in partition.replicas where !partition.adding.contains(id) {
                loads[id, default: Load()].bytes += partition.bytes
                loads[id, default: Load()].replicas += 1
            }
            loads[partition.leader, default: Load()].leaders += 1
            loads[partition.leader, default: Load()].traffic += partition.traffic
        }
        brokers = planner.brokers.map { broker in
            Broker(
                id: broker.id, state: broker.stateName, capacity: broker.given.capacity,
                now: loads[broker.id] ?? Load(),
                planned: Load(
                    bytes: broker.bytes, replicas: broker.replicaCount, leaders: broker.leaderCount,
                    traffic: broker.traffic),
                rack: broker.given.rack)
        }
    }

    /// Whether the last replicas of a lost broker are being copied: then it is no pause that they are missing.
    private func isReplacing(_ planner: Planner) -> Bool {
        copies.contains { $0.reason == .lost } && planner.brokers.allSatisfy { $0.isLost || $0.given.state == .serving }
    }

    // MARK: Cost

    /// What the copies in progress and those of the plan take from one broker to another.
    package var bytesToCopy: Int { (copies + moves).reduce(0) { $0 + $1.bytes } }

    /// The time in which the broker that gets the most can copy it.
    package var leastTime: Duration {
        let received = Dictionary((copies + moves).map { ($0.to, $0.bytes) }, uniquingKeysWith: +)
        return .seconds(((received.values.max() ?? 0) + bytesPerSecond - 1) / bytesPerSecond)
    }

    /// Returns a text such as `41.5%`.
    package static func percent(_ bytes: Int, of capacity: Int) -> String {
        guard capacity > 0 else { return "-" }
        let tenths = Int(min(1e9, (Double(bytes) / Double(capacity) * 1000).rounded()))
        return "\(tenths / 10).\(tenths % 10)%"
    }
}

extension Planner.Broker {
    fileprivate var stateName: String {
        switch given.state {
        case .down: isLost ? "lost" : "down"
        case .stopping: "stopping"
        case .serving: given.drain != .none ? "drained" : given.isCordoned ? "cordoned" : "serving"
        }
    }
}
