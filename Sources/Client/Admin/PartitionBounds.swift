// The first offsets and the ends of partitions.

package import Basics

package struct PartitionBounds: Hashable, Sendable {
    package var start: Offset
    /// The end of the records that consumers can read.
    package var end: Offset

    package init(start: Offset, end: Offset) { (self.start, self.end) = (start, end) }
}

extension WaitingClient {
    /// Partitions that do not exist, or that must not be seen, are left out.
    package func bounds(of partitions: [TopicPartition]) throws(ClientError) -> [TopicPartition: PartitionBounds] {
        guard !partitions.isEmpty else { return [:] }
        let found = try offsets(partitions.flatMap { [($0, OffsetSpec.start), ($0, OffsetSpec.end)] })
        var bounds: [TopicPartition: PartitionBounds] = [:]
        for (start, end) in zip(found.filter { $0.spec == .start }, found.filter { $0.spec == .end }) {
            guard start.error == nil, end.error == nil, start.partition == end.partition else { continue }
            bounds[start.partition] = PartitionBounds(start: start.offset, end: end.offset)
        }
        return bounds
    }

    package func offsets(_ specs: [(TopicPartition, OffsetSpec)]) throws(ClientError) -> [FoundOffset] {
        try ask { $0.listOffsets(specs, readsCommitted: false, completion: $1) }
    }
}
