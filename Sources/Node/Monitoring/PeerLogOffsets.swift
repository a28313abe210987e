// Queries partition leaders on other brokers for log start offsets and high watermarks, using ListOffsets. `NodeSample`
// needs them to compute consumer lag for partitions that have no replica on this node.

import Basics
import Peers
import ReplicaManagement

enum PeerLogOffsets {
    struct Bounds: Sendable {
        /// Nil if the leader did not report it, in which case the log is assumed to start at 0.
        var start: Offset?
        var end: Offset
    }

    /// Leaders that do not respond within this time are omitted from the sample.
    private static let timeout: Duration = .seconds(2)

    /// Calls `completion`, on any thread, with the bounds of those partitions whose leader has responded.
    static func fetch(
        _ partitions: Set<TopicPartition>, replicas: ReplicaService,
        completion: @escaping @Sendable ([TopicPartition: Bounds]) -> Void
    ) {
        guard !partitions.isEmpty, let peers = replicas.peers else { return completion([:]) }
        peers.confinement.post {
            var found: [LogEdge: [TopicPartition: PeerOffset]] = [:]
            for edge in [LogEdge.start, .end] {
                peers.value.listOffsets(edge, of: partitions.sorted(), timeout: timeout) { offsets in
                    found[edge] = offsets
                    guard let starts = found[.start], let ends = found[.end] else { return }
                    var bounds: [TopicPartition: Bounds] = [:]
                    for (id, end) in ends { bounds[id] = end.offset.map { Bounds(start: starts[id]?.offset, end: $0) } }
                    completion(bounds)
                }
            }
        }
    }
}
