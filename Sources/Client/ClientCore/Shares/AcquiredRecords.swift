// The records of one partition that a share group member has acquired.
//
// The broker sends whole batches, which may include records acquired by other members; only the acquired ranges are
// returned. Batches stay compressed until `read`, which may run on any thread.

package import Basics
package import Bytes
package import Records
import Synchronization

/// Whether the member still has the records of a delivery. The event loop writes it, the reader checks it before each
/// record.
package final class RecordLock: Sendable {
    private let lost = Atomic<Bool>(false)

    package init() {}

    /// Whether other members may have the records already.
    package var isLost: Bool { lost.load(ordering: .acquiring) }

    func markLost() { lost.store(true, ordering: .releasing) }
}

/// Acquired records of one partition.
package struct AcquiredRecords: Sendable {
    /// Offsets with the same delivery count.
    package struct Range: Hashable, Sendable {
        package var offsets: ClosedRange<Int64>
        /// The delivery count, including this delivery.
        package var deliveryCount: Int

        package init(offsets: ClosedRange<Int64>, deliveryCount: Int) {
            self.offsets = offsets
            self.deliveryCount = deliveryCount
        }
    }

    /// A record with the number of its deliveries.
    package struct Item: Sendable {
        package var record: Record
        package var deliveryCount: Int
    }

    /// The result of `read`.
    package struct Content: Sendable {
        package var items: [Item] = []
        /// Acquired offsets without a record: compaction has removed it, or it ends a transaction.
        package var gaps: [ClosedRange<Int64>] = []
        /// Acquired offsets whose records cannot be read.
        package var damage: [(offsets: ClosedRange<Int64>, reason: String)] = []
    }

    /// Identifies the delivery in `ShareConsumer.acknowledge`.
    package let id: Int
    package let partition: TopicPartition
    /// In the order of their offsets, without overlaps.
    package let ranges: [Range]
    package let lock: RecordLock
    let batches: ByteSlice

    package init(id: Int, partition: TopicPartition, ranges: [Range], lock: RecordLock, batches: ByteSlice) {
        self.id = id
        self.partition = partition
        self.ranges = ranges
        self.lock = lock
        self.batches = batches
    }

    /// Reads all acquired records.
    package func read() -> Content {
        var content = Content()
        var rest = OffsetRanges(ranges.map(\.offsets))
        var index = 0
        var sequence = RecordBatchSequence(batches)
        while let batch = sequence.next() {
            let offsets =
                batch.header.baseOffset.rawValue...max(batch.header.baseOffset, batch.header.lastOffset).rawValue
            guard ranges.contains(where: { $0.offsets.overlaps(offsets) }), !batch.header.isControl else { continue }
            do throws(DamageError) {
                // The last records without a gap between them.
                var found = Int64(-1)...Int64(-1)
                for record in try Self.records(of: batch) {
                    let offset = record.offset.rawValue
                    while index < ranges.count, ranges[index].offsets.upperBound < offset { index += 1 }
                    guard index < ranges.count else { break }
                    guard ranges[index].offsets.contains(offset) else { continue }
                    content.items.append(Item(record: record, deliveryCount: ranges[index].deliveryCount))
                    if found.upperBound + 1 == offset {
                        found = found.lowerBound...offset
                    } else {
                        _ = rest.remove(found)
                        found = offset...offset
                    }
                }
                _ = rest.remove(found)
            } catch {
                content.damage += rest.remove(offsets).map { ($0, error.reason) }
            }
        }
        content.gaps = rest.ranges
        return content
    }

    private struct DamageError: Error { var reason: String }

    private static func records(of batch: RecordBatch) throws(DamageError) -> [Record] {
        guard batch.header.magic == BatchHeader.currentMagic else {
            throw DamageError(reason: "a record batch has the unknown format \(batch.header.magic)")
        }
        guard batch.hasValidChecksum else { throw DamageError(reason: "the checksum of a record batch is wrong") }
        var found: [Record] = []
        do throws(RecordError) {
            var reader = try RecordReader(batch, maxDecompressedBytes: FetchedRecordIterator.expansionLimit)
            while let record = try reader.next() { found.append(record) }
        } catch {
            throw DamageError(reason: "\(error)")
        }
        return found
    }
}
