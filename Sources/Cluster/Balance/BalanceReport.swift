// The balancer's status report for operators: its state, each broker's current and planned load, and the planned moves
// with their cost.

package import Basics

package struct BalanceReport: Equatable, Sendable {
    package enum State: String, CaseIterable, Sendable {
        case off
        /// The cluster is unhealthy, or the balancer lacks information about it.
        case paused
        /// No move would help.
        case balanced
        /// There is a plan, but the balancer only suggests it.
        case suggesting
        case moving
    }

    /// A broker's disk usage, replica and leader counts, and client traffic.
    package struct Load: Equatable, Sendable {
        package var bytes = 0
        package var replicas = 0
        package var leaders = 0
        /// Bytes per second produced to and consumed from the partitions that the broker leads.
        package var traffic = 0
    }

    package struct Broker: Equatable, Sendable {
        package var id: NodeId
        /// `serving`, `cordoned`, `drained`, `stopping`, `down` or `lost`.
        package var state: String
        /// Disk size in bytes, or 0 if unknown.
        package var capacity: Int
        package var current = Load()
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
    /// Why the balancer is paused or cannot be enabled; otherwise empty.
    package var reason = ""
    package var bytesPerSecond: Int
    package var brokers: [Broker] = []
    /// The replica moves in progress.
    package var copies: [BalanceMove] = []
    /// The moves that have not started, in plan order.
    package var moves: [BalanceMove] = []
    /// Whether the plan was cut off at the maximum number of moves.
    package var isPartial = false
    /// At most `maxObstacles` entries. `obstacleCount` is the total.
    package var obstacles: [Obstacle] = []
    package var obstacleCount = 0

    /// Creates a report without a plan. Unless the balancer is off, it is reported as paused for `reason`.
    package init(_ settings: BalanceSettings, reason: String = "") {
        mode = settings.mode
        state = settings.mode == .off ? .off : .paused
        bytesPerSecond = settings.bytesPerSecond
        if state == .paused { self.reason = reason }
    }

    mutating func fillIn(_ planner: Planner, cluster: BalanceCluster, pauseReason: String?) {
        moves = planner.moves.map(\.move)
        isPartial = planner.hasReachedMoveLimit
        obstacles = Array(planner.obstacles.prefix(BalanceReport.maxObstacles))
        obstacleCount = planner.obstacles.count
        if !moves.isEmpty {
            state = mode == .on ? .moving : .suggesting
        } else if let pauseReason, !(cluster.settings.mode == .on && isReplacingLostBroker(planner)) {
            state = .paused
            reason = pauseReason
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
                id: broker.id, state: broker.stateName, capacity: broker.input.capacity,
                current: loads[broker.id] ?? Load(),
                planned: Load(
                    bytes: broker.bytes, replicas: broker.replicaCount, leaders: broker.leaderCount,
                    traffic: broker.traffic),
                rack: broker.input.rack)
        }
    }

    /// Whether the last replicas of a lost broker are being copied. The under-replication is expected then and is not
    /// reported as a pause.
    private func isReplacingLostBroker(_ planner: Planner) -> Bool {
        copies.contains { $0.reason == .lost } && planner.brokers.allSatisfy { $0.isLost || $0.input.state == .serving }
    }

    // MARK: Cost

    /// The total size of all in-progress and planned replica moves.
    package var bytesToCopy: Int { (copies + moves).reduce(0) { $0 + $1.bytes } }

    /// A lower bound on the plan's duration: the time that the broker receiving the most data needs at the throttled
    /// rate.
    package var minimumDuration: Duration {
        let received = Dictionary((copies + moves).map { ($0.to, $0.bytes) }, uniquingKeysWith: +)
        return .seconds(((received.values.max() ?? 0) + bytesPerSecond - 1) / bytesPerSecond)
    }

    /// Formats a percentage, such as `41.5%`.
    package static func percent(_ bytes: Int, of capacity: Int) -> String {
        guard capacity > 0 else { return "-" }
        let tenths = Int(min(1e9, (Double(bytes) / Double(capacity) * 1000).rounded()))
        return "\(tenths / 10).\(tenths % 10)%"
    }
}

extension Planner.Broker {
    fileprivate var stateName: String {
        switch input.state {
        case .down: isLost ? "lost" : "down"
        case .stopping: "stopping"
        case .serving: input.drain != .none ? "drained" : input.isCordoned ? "cordoned" : "serving"
        }
    }
}
