// Plans and commits the reset of a group's offsets, for the CLI and the console.

package import Basics
package import ClientCore
import KafkaProtocol

/// The new offset of one partition.
package struct OffsetChange {
    package enum Target {
        case offset(Offset)
        /// The result of ListOffsets. If it found no record, the target is the end of the partition.
        case listed(Offset?)
        /// Relative to the committed offset, or to the start of the partition if there is none.
        case shift(Int64)
    }

    package let partition: TopicPartition
    package let position: ConsumerLagPosition
    package let to: Offset
    /// The commit metadata.
    package var metadata = ""

    /// An out-of-range target is clamped to the partition's start or end.
    package init(_ partition: TopicPartition, position: ConsumerLagPosition, target: Target) {
        let requested: Offset
        switch target {
        case .offset(let offset): requested = offset
        case .listed(let offset): requested = offset.flatMap { $0 < .zero ? nil : $0 } ?? position.end
        case .shift(let count):
            let from = position.committed ?? position.start
            // Clamp before adding, so that a huge count cannot overflow.
            requested = from + min(max(count, position.start - from), position.end - from)
        }
        self.partition = partition
        self.position = position
        to = min(max(requested, position.start), position.end)
    }

    package var from: Offset? { position.committed }

    /// Returns how many records the changes would skip, and how many they would deliver again.
    package static func impact(of changes: [OffsetChange]) -> (skipped: Int64, repeated: Int64) {
        let counts = changes.map { $0.position.change(to: $0.to) }
        return (counts.reduce(0) { $0 + $1.skipped }, counts.reduce(0) { $0 + $1.repeated })
    }
}

package enum OffsetResetOutcome {
    case committed
    /// The coordinator rejected the commit, because active members would overwrite the offsets.
    case groupHasMembers
}

extension BlockingClient {
    /// Commits offsets for a consumer group that is empty or paused. Throws the first partition-level error.
    package func resetOffsets(
        _ offsets: [OffsetToCommit], coordinator: Confined<CoordinatorClient>
    ) throws(ClientError) -> OffsetResetOutcome {
        let outcomes: [OffsetOutcome] = try perform {
            $0.commitOffsets(coordinator.value, offsets: offsets, completion: $1)
        }
        guard let refused = outcomes.first(where: { $0.code.isError }) else { return .committed }
        if refused.code == .unknownMemberId { return .groupHasMembers }
        throw .refused(refused.code, "\(refused.partition): \(refused.code.message)")
    }
}
