// Broker-level limits and defaults for groups. Per-group configuration (KIP-848) can override some of them.

package import Records

package struct GroupSettings: Hashable, Sendable {
    // Classic groups.
    package var minSessionTimeout: Duration = .seconds(6)
    package var maxSessionTimeout: Duration = .seconds(1800)
    package var initialRebalanceDelay: Duration = .seconds(3)
    package var maxSize = Int(Int32.max)
    /// The maximum batch size in the offsets topic. It bounds the combined metadata and assignments of a group's
    /// members.
    package var maxRecordBytes = 1_048_588
    /// The compression of batches in the log.
    package var compression = CompressionType.none

    // Consumer groups.
    package var consumer = MemberSettings(maxSize: Int(Int32.max))
    /// Names of the assignors, the default first.
    package var consumerAssignors = ["uniform", "range"]
    package var migrationPolicy = MigrationPolicy.bidirectional
    /// How often regex subscriptions are re-evaluated when no topic change was reported.
    package var regexRefreshInterval: Duration = .seconds(600)

    // Share groups and streams groups.
    package var share = MemberSettings(maxSize: 200)
    /// How long to wait for a share state initialization before retrying it.
    package var shareInitializeRetryInterval: Duration = .seconds(30)
    package var streams = StreamsGroupSettings()

    // Offsets.
    package var maxOffsetMetadataBytes = 4096
    package var offsetsRetention: Duration = .seconds(7 * 24 * 3600)
    package var offsetsRetentionCheckInterval: Duration = .seconds(600)

    // The end of the group's pause in wall-clock milliseconds: -1 if indefinite, 0 if not paused. Set only per group.
    package var pausedUntil: Int64 = 0

    /// Which conversions between the protocols are allowed while a group has members.
    package enum MigrationPolicy: String, Hashable, Sendable {
        case bidirectional
        case upgrade
        case downgrade
        case disabled
    }

    package init() {}
}

/// Settings common to consumer groups and share groups. Each group type has its own setting names.
package struct MemberSettings: Hashable, Sendable {
    package var sessionTimeout: Duration = .seconds(45)
    package var minSessionTimeout: Duration = .seconds(45)
    package var maxSessionTimeout: Duration = .seconds(60)
    package var heartbeatInterval: Duration = .seconds(5)
    package var minHeartbeatInterval: Duration = .seconds(5)
    package var maxHeartbeatInterval: Duration = .seconds(15)
    /// The minimum time between two target assignments of a group (KIP-1263).
    package var assignmentInterval: Duration = .seconds(1)
    package var minAssignmentInterval: Duration = .zero
    package var maxAssignmentInterval: Duration = .seconds(15)
    package var maxSize: Int
}
