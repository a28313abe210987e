// The limits and defaults of groups in the node's configuration. The configuration of a group (KIP-848) may replace some of them.

package import Records

package struct GroupSettings: Hashable, Sendable {
    // Classic groups.
    package var sessionTimeoutMin: Duration = .seconds(6)
    package var sessionTimeoutMax: Duration = .seconds(1800)
    package var initialRebalanceDelay: Duration = .seconds(3)
    package var sizeMax = Int(Int32.max)
    /// The most bytes of one batch in the log. It limits the metadata and assignments of all members of a group together.
    package var recordBytesMax = 1_048_588
    /// The compression of batches in the log.
    package var compression = CompressionType.none

    // Consumer groups.
    package var consumer = MemberSettings(sizeMax: Int(Int32.max))
    /// Names of the assignors, the default first.
    package var consumerAssignors = ["uniform", "range"]
    package var migrationPolicy = MigrationPolicy.bidirectional
    /// The interval at which regular expressions of subscriptions are matched again without a known change.
    package var regexRefreshInterval: Duration = .seconds(600)

    // Share groups and streams groups.
    package var share = MemberSettings(sizeMax: 200)
    /// Time after which an initialization without a result is tried again.
    package var shareInitializeRetryInterval: Duration = .seconds(30)
    package var streams = StreamsGroupSettings()

    // Offsets.
    package var offsetMetadataBytesMax = 4096
    package var offsetsRetention: Duration = .seconds(7 * 24 * 3600)
    package var offsetsRetentionCheckInterval: Duration = .seconds(600)

    // Of one group.
    /// The end of the group's pause, in milliseconds of the wall clock: -1 if it has no end, 0 if the group is not paused.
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

/// The settings that consumer groups and share groups both have, each under keys of their own.
package struct MemberSettings: Hashable, Sendable {
    package var sessionTimeout: Duration = .seconds(45)
    package var sessionTimeoutMin: Duration = .seconds(45)
    package var sessionTimeoutMax: Duration = .seconds(60)
    package var heartbeatInterval: Duration = .seconds(5)
    package var heartbeatIntervalMin: Duration = .seconds(5)
    package var heartbeatIntervalMax: Duration = .seconds(15)
    /// The least time between two target assignments of a group (KIP-1263).
    package var assignmentInterval: Duration = .seconds(1)
    package var assignmentIntervalMin: Duration = .zero
    package var assignmentIntervalMax: Duration = .seconds(15)
    package var sizeMax: Int
}
