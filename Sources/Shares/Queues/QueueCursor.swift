// The window of a queue for a protocol that hands out its messages by itself. Members of the share group may work beside it: each record is
// held by one of them, or by the cursor.
//
// Owner: the loop of the queues.

package import Basics
package import Bytes
import Log
package import Monitoring
package import Replication
import WireProtocol

/// A protocol that serves queues beside Kafka's. Owner: the loop of the queues.
package protocol QueueProtocol: AnyObject {
    /// The loop has a newer view.
    func updateView()
    /// Takes what another broker has sent, and returns the receipt.
    func receive(mail: ByteSlice) -> ByteSlice
    /// Nil while it has had nothing to do.
    var sample: AmqpSample? { get }
    /// The node is about to hand over its leaderships. `completion` runs when the state that the next leaders need is stored.
    func prepareHandover(_ completion: @escaping () -> Void)
    /// The node stops.
    func close()
}

package final class QueueCursor {
    private let partition: SharePartitionLeader
    /// Is called when records may have come, or when the window has opened or ended. It must not use the cursor at once.
    let onChange: () -> Void
    private var hasChanged = false

    /// Loads the window of the group `id` for a partition that this node leads in `epoch`. It stays until `close`.
    package init?(
        _ groups: LocalShareGroups, _ id: String, _ replica: Partition, in epoch: LeaderEpoch, onChange: @escaping () -> Void
    ) {
        guard let group = groups.group(id, opens: true) else { return nil }
        (partition, self.onChange) = (group.leader(of: replica, in: epoch), onChange)
        partition.cursor = self
    }

    package var isOpen: Bool { partition.isActive && partition.window.hasStoredStart }
    package var hasEnded: Bool { !partition.isActive && !partition.isReading || partition.isClosed }

    /// Whether no other broker can lead the partition. If that is not known, `onChange` follows when it is.
    package func confirmLeadership() -> Bool {
        if !partition.isConfirmed { partition.confirm() }
        return partition.isConfirmed
    }

    /// The end of the records that may be handed out.
    package var end: Int64 { partition.readableEnd.rawValue }
    package var readyCount: Int { Int(max(0, end - partition.window.passedOffset)) }
    package var firstReady: Int64? { if case let first = partition.window.firstReady, first < end { first } else { nil } }

    /// The stored state has room for so many held records, and for so many runs beside them, whatever becomes of each.
    package var heldMax: Int { min(10_000, partition.window.settings.unfinishedMax * 2 / 3) }
    package var hasFewRuns: Bool { partition.window.runs.count < heldMax }

    /// Returns how often a record that waits was delivered; nil if it does not wait.
    package func deliveryCount(ofReady offset: Int64) -> Int? { partition.window.deliveryCount(ofReady: offset).map { Int($0) } }

    /// Returns how often a held record was delivered.
    package func deliveryCount(ofHeld offset: Int64) -> Int { Int(partition.window.state(of: offset)?.deliveryCount ?? 0) }

    package func hold(_ offset: Int64) -> Bool {
        hasChanged = true
        return offset < partition.replica.log.endOffset.rawValue && partition.window.hold(offset)
    }

    package func release(_ offsets: [Int64], wereSent: Bool) {
        hasChanged = true
        partition.window.release(held: QueueCursor.ranges(offsets), wereSent: wereSent)
    }

    package func finish(_ offsets: [Int64], _ cause: DeadLetterCause?) {
        hasChanged = true
        partition.window.finish(held: QueueCursor.ranges(offsets), cause)
    }

    private static func ranges(_ offsets: [Int64]) -> [ClosedRange<Int64>] {
        offsets.sorted().reduce(into: []) { ranges, offset in
            if let last = ranges.last, offset <= last.upperBound + 1 {
                ranges[ranges.count - 1] = last.lowerBound...offset
            } else {
                ranges.append(offset...offset)
            }
        }
    }

    package func purge() {
        hasChanged = true
        partition.window.purge(below: end)
    }

    /// Follows the log: its first records may have been deleted.
    package func refresh() { partition.window.updateLogStart(partition.replica.log.startOffset.rawValue) }

    /// Lets members and limits follow the changes so far.
    package func announce() {
        guard exchange(&hasChanged, with: false) else { return }
        partition.duties?.update()
        partition.group.serveParked()
    }

    /// The bounds that the next write stores; nil if they are unknown.
    package var deliveryBounds: DeliveryBounds? {
        get { partition.checkpoint.deliveries }
        set { partition.changeCheckpoint { $0.deliveries = newValue } }
    }

    /// Writes the changes so far. `then` learns whether they are stored.
    package func store(then: @escaping (Bool) -> Void) { partition.store { then($0.code == .none) } }

    /// What the cursor holds waits again in the next window.
    package func close() {
        partition.cursor = nil
        partition.group.remove(partition)
    }
}

extension LocalShareGroups {
    /// The messages of a queue that this node leads, and the members of its share group. Until its window is loaded, all records of the
    /// log count as ready.
    package func length(ofQueue replica: Partition) -> (ready: Int, held: Int, members: Int) {
        kept.loadAtOnce(ofQueue: replica.id.topic)
        let group = groups[replica.id.topic]
        let members = group?.sessions.count ?? 0
        guard let partition = group?.partitions.values.first(where: { $0.replica === replica }), partition.isActive else {
            return (Int(max(0, replica.highWatermark - replica.log.startOffset)), 0, members)
        }
        return (
            Int(max(0, partition.readableEnd.rawValue - partition.window.passedOffset)), partition.window.counts.acquired, members
        )
    }
}
