// Per-broker replica capacity. Each replica needs an open file, and a broker without free file descriptors could
// neither open a new log nor accept a connection to delete the topic. Brokers therefore report their replica limit, and
// the controller rejects assignments beyond it.

import Basics
import ClusterImage
import KafkaProtocol

/// How many more replicas each broker can open. There is no limit for a broker that has not reported one.
struct ReplicaCapacity {
    private var remaining: [NodeId: Int] = [:]

    /// `limits` holds the number of replicas that each broker's open-file limit allows.
    init(_ limits: [NodeId: Int], in image: ClusterImage) {
        for (id, limit) in limits { remaining[id] = limit - image.replicaCounts[id, default: 0] }
    }

    func isFull(_ broker: NodeId) -> Bool { remaining[broker].map { $0 <= 0 } ?? false }

    /// The remaining capacity of the fullest broker.
    var minimum: Int { remaining.values.min() ?? .max }

    /// Lets each full broker take one more replica, with a file descriptor that was left for connections.
    mutating func allowOneMore() { remaining = remaining.mapValues { max($0, 1) } }

    mutating func reserve(_ broker: NodeId) { remaining[broker]? -= 1 }

    /// Reserves capacity for the new partitions in `records`, or throws and reserves nothing.
    mutating func reserve(for records: [VersionedRecord]) throws(ApiError) {
        var brokers: [NodeId] = []
        for case .partition(let partition) in records.map(\.record) { brokers += partition.replicas.map(NodeId.init) }
        try reserve(brokers)
    }

    /// Reserves capacity for one replica per entry in `brokers`, which may repeat, or throws and reserves nothing.
    mutating func reserve(_ brokers: [NodeId]) throws(ApiError) {
        var added: [NodeId: Int] = [:]
        for id in brokers where remaining[id] != nil { added[id, default: 0] += 1 }
        for (id, count) in added.sorted(by: { $0.key < $1.key }) {
            guard let capacity = remaining[id], count > capacity else { continue }
            throw ApiError(
                .policyViolation,
                message:
                    """
                    Broker \(id) would get \(count) more partitions, but its open file limit allows only \
                    \(max(0, capacity)) more. Raise the limit on broker \(id) (ulimit -n, LimitNOFILE), or delete \
                    topics.
                    """)
        }
        for (id, count) in added { remaining[id]? -= count }
    }
}
