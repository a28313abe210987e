// What a search of records finds.

package import Basics
import Bytes
package import Records

/// A record that a search has found, without the batch around it.
package struct FoundRecord: Sendable {
    package var partition: TopicPartition
    package var record: Record
    /// The size of the whole value, of which the record may have the beginning.
    package var valueSize: Int

    /// Copies at most `partMax` bytes of the key and of the value.
    package init(_ record: Record, in partition: TopicPartition, partMax: Int = .max) {
        self.partition = partition
        self.record = record.copied(partMax: partMax)
        valueSize = record.value?.count ?? 0
    }
}
