// A consumer with manual assignment: the caller chooses the partitions and start offsets, and receives record batches.
//
// At most one fetch is in flight per broker. Batches count against `bufferBytes` until the caller calls `release`, so a
// slow caller pauses fetching without blocking the event loop. A partition's position advances when its batches are
// delivered.
//
// Owner: the client's event loop.

package import Basics
import Bytes
import Environment
import KafkaConnection

/// A consumer without a group.
package final class Consumer {
    /// An event for the owner of the consumer, inside the client's event loop.
    package enum Event: Sendable {
        /// Batches with at least one new offset. The owner must `release` them after use.
        case records(FetchedRecords)
        /// The position has reached the end of the partition. Sent again only after more records or a seek.
        case end(TopicPartition, Offset)
        /// `ConsumerSettings.outOfRange` has changed the position.
        case reset(TopicPartition, from: Offset, to: Offset)
        /// The consumer has stopped reading the partition.
        case failed(TopicPartition, ClientError)
    }

    /// The state of an assigned partition.
    struct PartitionState {
        var position: Offset
        /// The offset where reading stops, or nil.
        var stop: Offset?
        var isPaused = false
        var isInFlight = false
        var hasReportedEnd = false
        var retryAt = Instant(nanoseconds: .min)
        var failures = 0
        /// The replica that the broker recommends for reading (KIP-392).
        var preferredReplica: NodeId?
    }

    package let client: ClusterClient
    package let settings: ConsumerSettings
    package var onEvent: ((Event) -> Void)?
    /// The order of partitions in requests. Those that got records last are at the end.
    var fetchOrder: [TopicPartition] = []
    var assigned: [TopicPartition: PartitionState] = [:]
    var fetching: Set<NodeId> = []
    var bufferedBytes = 0
    var isScheduled = false
    var isClosed = false
    /// Fires when a partition may be fetched again after an error.
    private(set) lazy var timer = EarliestTimer(on: loop) { [weak self] in self?.scheduleFetches() }

    package init(_ client: ClusterClient, settings: ConsumerSettings) {
        self.client = client
        self.settings = settings
    }

    var loop: any EventLoop { client.loop }

    // MARK: Assignment

    /// Begins to read `partition` at `offset`. Reading stops at `stop`, which is the first offset that the owner does
    /// not need.
    package func assign(_ partition: TopicPartition, from offset: Offset, stop: Offset? = nil) {
        loop.assertInside()
        if assigned[partition] == nil { fetchOrder.append(partition) }
        assigned[partition] = PartitionState(position: offset, stop: stop)
        scheduleFetches()
    }

    /// Stops reading `partition`.
    package func unassign(_ partition: TopicPartition) {
        guard assigned.removeValue(forKey: partition) != nil else { return }
        fetchOrder.removeAll { $0 == partition }
    }

    /// Continues at another offset.
    package func seek(_ partition: TopicPartition, to offset: Offset) {
        assigned[partition]?.position = offset
        assigned[partition]?.hasReportedEnd = false
        scheduleFetches()
    }

    /// The offset of the next record of the partition, or nil if it is not assigned.
    package func position(_ partition: TopicPartition) -> Offset? { assigned[partition]?.position }

    /// Pauses or resumes the reading of a partition.
    package func setPaused(_ partition: TopicPartition, isPaused: Bool) {
        assigned[partition]?.isPaused = isPaused
        if !isPaused { scheduleFetches() }
    }

    /// Releases the memory of batches.
    package func release(_ records: FetchedRecords) {
        bufferedBytes -= records.batches.count
        scheduleFetches()
    }

    /// Stops all reading. No event follows.
    package func close() {
        isClosed = true
        onEvent = nil
        assigned = [:]
        fetchOrder = []
        timer.cancel()
    }

    func emit(_ event: Event) { onEvent?(event) }
}
