// Room for new replicas on brokers. A replica needs an open file. A broker without free file descriptors could neither open the log
// of a new replica nor accept a connection to delete the topic. So each broker tells the active controller how many replicas it has
// files for, and the controller rejects more.

import Basics
import ClusterImage
import WireProtocol

/// How many more replicas each broker can open. There is no limit for a broker that has not reported one.
struct ReplicaRoom {
    private var left: [NodeId: Int] = [:]

    /// `limits` has the number of replicas that a broker has files for.
    init(_ limits: [NodeId: Int], in image: ClusterImage) {
        for (id, limit) in limits { left[id] = limit - image.replicaCounts[id, default: 0] }
    }

    func isFull(_ broker: NodeId) -> Bool { left[broker].map { $0 <= 0 } ?? false }

    mutating func reserve(_ broker: NodeId) { left[broker]? -= 1 }

    /// Reserves files for new partitions, or throws and reserves none.
    mutating func reserve(for records: [VersionedRecord]) throws(ApiError) {
        var brokers: [NodeId] = []
        for case .partition(let made) in records.map(\.record) { brokers += made.replicas.map(NodeId.init) }
        try reserve(brokers)
    }

    /// Reserves files for a replica on each of `brokers`, or throws and reserves none. A broker occurs once for each replica.
    mutating func reserve(_ brokers: [NodeId]) throws(ApiError) {
        var added: [NodeId: Int] = [:]
        for id in brokers where left[id] != nil { added[id, default: 0] += 1 }
        for (id, count) in added.sorted(by: { $0.key < $1.key }) {
            guard let room = left[id], count > room else { continue }
            throw ApiError(
                .policyViolation,
                "Broker \(id) would get \(count) more partitions, but its limit of open files allows only \(max(0, room)) more."
                    + " Raise the limit of broker \(id) (ulimit -n, LimitNOFILE), or delete topics.")
        }
        for (id, count) in added { left[id]? -= count }
    }
}
