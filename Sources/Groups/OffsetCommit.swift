// A commit of offsets in the broker's own words, for any protocol, in a transaction or not. Its result is its topics, with the error
// of each partition.

package import Basics
package import WireProtocol

package struct OffsetCommit: Sendable {
    package struct Partition: Sendable {
        package let index: Int32
        let offset: Int64
        let leaderEpoch: Int32
        let metadata: String
        /// In a result: why the offset is not stored.
        package internal(set) var error = ErrorCode.none

        package init(_ index: Int32, offset: Int64, leaderEpoch: Int32 = -1, metadata: String? = nil) {
            (self.index, self.offset, self.leaderEpoch, self.metadata) = (index, offset, leaderEpoch, metadata ?? "")
        }
    }

    package struct Topic: Sendable {
        package var name: String
        /// Zero for the topic that has the name now.
        package let id: Uuid
        package var partitions: [Partition]

        package init(_ name: String, id: Uuid = .zero, _ partitions: [Partition]) {
            (self.name, self.id, self.partitions) = (name, id, partitions)
        }

        /// Returns the result with the same error for every partition.
        package func refused(_ code: ErrorCode) -> Topic {
            var result = self
            for index in partitions.indices { result.partitions[index].error = code }
            return result
        }
    }

    package let groupId: String
    /// Who commits. A client that is no member has an empty id, no instance and a negative epoch.
    let memberId: String
    let instance: String?
    /// The member epoch, or the generation of a classic group.
    let epoch: Int32
    /// For how long the offsets are kept; negative if the retention of the group counts.
    let retentionMs: Int64
    package var topics: [Topic]

    package init(
        _ topics: [Topic], of groupId: String, by memberId: String, instance: String? = nil, epoch: Int32, retentionMs: Int64 = -1
    ) {
        (self.topics, self.groupId, self.retentionMs) = (topics, groupId, retentionMs)
        (self.memberId, self.instance, self.epoch) = (memberId, instance, epoch)
    }
}
