// Tracks DeleteRecords requests (KIP-107) to bound each partition's log start offset. A request without a response may
// still be applied.

import Basics
import ClusterImage

/// The greatest offsets that partitions may begin at.
final class Deletions {
    /// No request is carried out later than this.
    private static let maxAge: Int64 = 30_000_000_000

    private let simulator: Simulator
    private var bounds: [TopicPartition: Int64] = [:]
    /// The number of requests to delete up to the high watermark that may still be applied.
    private var open: [TopicPartition: Int] = [:]
    /// Partitions whose replicas may have different start offsets, because a request got no response or a replica was
    /// offline.
    private(set) var partial: Set<TopicPartition> = []
    /// Whether all replicas start at or after an offset.
    var isEverywhere: (TopicPartition, Offset) -> Bool = { _, _ in true }
    /// The end of what is known to be committed.
    var committedEnd: (TopicPartition) -> Int64 = { _ in 0 }
    /// For a mirror's cluster: the deletions at its source, which decide where a copy begins.
    var source: Deletions?
    /// Raises a requested log start offset by the records that retention may have deleted.
    var includingExpired: (TopicPartition, _ requested: Int64) -> Int64 = { $1 }
    /// The log start offsets of successful responses.
    private(set) var confirmedEnds: [TopicPartition: Offset] = [:]

    init(_ simulator: Simulator) { self.simulator = simulator }

    /// Records before `offset` are to be deleted; all that are committed if it is nil.
    func recordRequest(_ partition: TopicPartition, before offset: Int64?) {
        if let offset {
            bounds[partition] = max(bounds[partition] ?? 0, offset)
            return
        }
        open[partition, default: 0] += 1
        simulator.after(Deletions.maxAge) { [self] in
            _ = requestedEnd(partition)
            open[partition, default: 1] -= 1
        }
    }

    /// Records a request's outcome. `start` is the log start offset in the response, if one arrived.
    func recordResponse(_ partition: TopicPartition, start: Offset?) {
        if start.map({ isEverywhere(partition, $0) }) != true { partial.insert(partition) }
        if let start {
            confirmedEnds[partition] = max(confirmedEnds[partition] ?? .zero, start)
        }
    }

    func forgetConfirmations() {
        partial.formUnion(confirmedEnds.keys)
        confirmedEnds = [:]
    }

    /// The highest valid log start offset now.
    func bound(_ partition: TopicPartition) -> Int64 { includingExpired(partition, requestedEnd(partition)) }

    /// The highest log start offset that requests explain.
    func requestedEnd(_ partition: TopicPartition) -> Int64 {
        if open[partition] ?? 0 > 0 { bounds[partition] = max(bounds[partition] ?? 0, committedEnd(partition)) }
        return max(bounds[partition] ?? 0, source?.bound(partition) ?? 0)
    }
}
