// The progress of the reader of a fetch response, record by record, without a message to the event loop for each.
//
// The reader records the offsets that it has processed, and the event loop reads them for commits. The loop withdraws
// records when the partition is revoked or after a seek; the reader checks that before each record.

package import Basics
import Synchronization

/// Identifies the time between the assignment of a partition and its revocation.
final class Ownership: Sendable {}

/// Shared by a reader on any thread and the event loop of its consumer.
package final class ReadingProgress: Sendable {
    private let offset: Atomic<Int64>
    private let withdrawn = Atomic<Bool>(false)
    let ownership: Ownership

    init(from start: Offset, of ownership: Ownership) {
        offset = Atomic(start.rawValue)
        self.ownership = ownership
    }

    /// The offset after the last processed record.
    package var finished: Offset { Offset(offset.load(ordering: .acquiring)) }

    /// Records that all records below `next` are processed.
    package func finish(upTo next: Offset) { offset.max(next.rawValue, ordering: .releasing) }

    /// Whether the reader must skip the remaining records.
    package var isWithdrawn: Bool { withdrawn.load(ordering: .acquiring) }

    func withdraw() { withdrawn.store(true, ordering: .releasing) }
}
