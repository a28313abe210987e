// A result of a record search.

package import Basics
import Bytes
package import Records

/// A matching record, copied out of its batch.
package struct FoundRecord: Sendable {
    package var partition: TopicPartition
    package var record: Record
    /// The size of the full value; `record` may hold only a prefix.
    package var valueSize: Int

    /// Copies at most `maxFieldBytes` bytes of the key and of the value.
    package init(_ record: Record, in partition: TopicPartition, maxFieldBytes: Int = .max) {
        self.partition = partition
        self.record = record.copied(maxFieldBytes: maxFieldBytes)
        valueSize = record.value?.count ?? 0
    }
}
