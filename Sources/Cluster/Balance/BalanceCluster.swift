// What the balance decides on: the brokers and partitions of a cluster with their load, and the settings.

package import Basics

/// The keys `martlet.balance…` that hold for the whole cluster.
package struct BalanceSettings: Equatable, Sendable {
    package enum Mode: String, Sendable {
        case off, suggest, on
    }

    package var mode = Mode.off
    package var interval: Duration = .seconds(30)
    package var bytesPerSecond = 32 << 20
    package var maxMoves = 4
    /// Nil if no broker is ever replaced.
    package var replaceAfter: Duration?
    package var stay: Duration = .seconds(86_400)
    /// The part of the average by which the use of two disks may differ.
    package var tolerance = 0.1
    package var excludedTopics: Set<String> = []

    package init() {}
}

package struct BalanceBroker: Sendable {
    package enum State: Equatable, Sendable {
        case serving
        /// It is in controlled shutdown.
        case stopping
        /// It has been fenced, or not registered, for this time.
        case down(Duration)
    }

    /// What a broker shall not have (`martlet.balance.drain`).
    package enum Drain: String, Sendable {
        case none, leaders, replicas
    }

    package var id: NodeId
    package var rack: String?
    package var state = State.serving
    package var drain = Drain.none
    package var isCordoned = false
    /// The size of its disks; 0 if it has not reported it lately.
    package var capacity = 0
    /// The part of the capacity that no other files take.
    package var usable = 0
    /// The number of replicas that it has files for.
    package var replicaLimit = Int.max

    package init(_ id: NodeId) { self.id = id }
}

package struct BalancePartition: Sendable {
    package var id: TopicIdPartition
    package var topic: String
    /// With those that a reassignment adds and removes.
    package var replicas: [NodeId]
    package var inSync: [NodeId]
    package var leader: NodeId
    package var adding: [NodeId] = []
    package var removing: [NodeId] = []
    /// Whether a replica that is added lies in a log directory that is offline.
    package var hasFailedCopy = false
    /// The size of one replica.
    package var bytes = 0
    /// Bytes a second that clients write and read.
    package var traffic = 0

    package init(_ id: TopicIdPartition, topic: String, replicas: [NodeId], inSync: [NodeId], leader: NodeId) {
        self.id = id
        self.topic = topic
        self.replicas = replicas
        self.inSync = inSync
        self.leader = leader
    }

    package var name: TopicPartition { TopicPartition(topic, id.partition) }
    package var isReassigned: Bool { !adding.isEmpty || !removing.isEmpty }
}

package struct BalanceCluster: Sendable {
    package var settings: BalanceSettings
    /// Sorted by id. Each replica is on one of them.
    package var brokers: [BalanceBroker]
    /// Sorted by name.
    package var partitions: [BalancePartition]
    package var ledger = BalanceLedger()
    package var now = Timestamp(milliseconds: 0)
    /// When all nodes will have the balance, as the end of a sentence; nil if they have it.
    package var awaitedNodes: String?

    package init(_ settings: BalanceSettings, brokers: [BalanceBroker], partitions: [BalancePartition]) {
        self.settings = settings
        self.brokers = brokers
        self.partitions = partitions
    }

    /// Whether the broker has been down for so long that others get its replicas. A new controller takes that from the
    /// ledger.
    func isLost(_ broker: BalanceBroker) -> Bool {
        guard case .down(let time) = broker.state, let limit = settings.replaceAfter else { return false }
        return time >= limit || ledger.lost.contains(broker.id)
    }

    /// The copy that the balance has begun for the partition and that goes on; nil also if somebody has replaced it.
    func runningCopy(of partition: BalancePartition) -> MoveHistory.Copy? {
        guard partition.isReassigned else { return nil }
        return ledger.histories[partition.id]?.copy(adding: partition.adding, removing: partition.removing)
    }
}
