// The limits and defaults of groups in the node's configuration. The configuration of a group (KIP-848) may replace
// some of them.

package import Records

package struct GroupSettings: Hashable, Sendable {
    // Classic groups.
    package var minSessionTimeout: Duration = .seconds(6)
    package var maxSessionTimeout: Duration = .seconds(1800)
    package var initialRebalanceDelay: Duration = .seconds(3)
    package var maxSize = Int(Int32.max)
    /// The maximum size in bytes of one batch in the log. It limits the metadata and assignments of all members of a
    /// group together.
    package var maxRecordBytes = 1_048_588
    /// The compression of batches in the log.
    package var compression = CompressionType.none

    // Consumer groups.
    package var consumer = MemberSettings(maxSize: Int(Int32.max))
    /// Names of the assignors, the default first.
    package var consumerAssignors = ["uniform", "range"]
    package var migrationPolicy = MigrationPolicy.bidirectional
    /// The interval at which regular expressions of subscriptions are matched again even if no change was reported.
    package var regexRefreshInterval: Duration = .seconds(600)

    // Share groups and streams groups.
    package var share = MemberSettings(maxSize: 200)
    /// Time after which an initialization without a result is tried again.
    package var shareInitializeRetryInterval: Duration = .seconds(30)
    package var streams = StreamsGroupSettings()

    // Offsets.
    package var maxOffsetMetadataBytes = 4096
    package var offsetsRetention: Duration = .seconds(7 * 24 * 3600)
    package var offsetsRetentionCheckInterval: Duration = .seconds(600)

    // Of one group.
    /// The end of the group's pause, in milliseconds of the wall clock: -1 if it has no end, 0 if the group is not
    /// paused.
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
