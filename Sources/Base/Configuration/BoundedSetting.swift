// Group settings whose default and bounds are broker settings (KIP-848).

package struct BoundedSetting: Sendable {
    package let group: Setting<Int>
    /// Applies to groups that do not set their own value.
    package let broker: Setting<Int>
    let minimum: Setting<Int>?
    let maximum: Setting<Int>?

    /// The values that groups may use on `node`.
    package func bounds(on node: NodeConfiguration) -> ClosedRange<Int> {
        let lowerBound = minimum.map { node[$0] } ?? 0
        return lowerBound...max(lowerBound, maximum.map { node[$0] } ?? .max)
    }

    package static let shareDeliveryCountLimit = BoundedSetting(
        group: GroupKeys.shareDeliveryCountLimit, broker: BrokerKeys.groupShareDeliveryCountLimit,
        minimum: BrokerKeys.groupShareMinDeliveryCountLimit, maximum: BrokerKeys.groupShareMaxDeliveryCountLimit)
    package static let shareRecordLockDuration = BoundedSetting(
        group: GroupKeys.shareRecordLockDurationMs, broker: BrokerKeys.groupShareRecordLockDurationMs,
        minimum: BrokerKeys.groupShareMinRecordLockDurationMs, maximum: BrokerKeys.groupShareMaxRecordLockDurationMs)
    package static let sharePartitionMaxRecordLocks = BoundedSetting(
        group: GroupKeys.sharePartitionMaxRecordLocks, broker: BrokerKeys.groupSharePartitionMaxRecordLocks,
        minimum: BrokerKeys.groupShareMinPartitionMaxRecordLocks,
        maximum: BrokerKeys.groupShareMaxPartitionMaxRecordLocks)
    package static let streamsNumWarmupReplicas = BoundedSetting(
        group: GroupKeys.streamsNumWarmupReplicas, broker: BrokerKeys.groupStreamsNumWarmupReplicas,
        minimum: nil, maximum: BrokerKeys.groupStreamsMaxWarmupReplicas)
    package static let streamsNumStandbyReplicas = BoundedSetting(
        group: GroupKeys.streamsNumStandbyReplicas, broker: BrokerKeys.groupStreamsNumStandbyReplicas,
        minimum: nil, maximum: BrokerKeys.groupStreamsMaxStandbyReplicas)
    package static let streamsTaskOffsetInterval = BoundedSetting(
        group: GroupKeys.streamsTaskOffsetIntervalMs, broker: BrokerKeys.groupStreamsTaskOffsetIntervalMs,
        minimum: BrokerKeys.groupStreamsMinTaskOffsetIntervalMs, maximum: nil)

    static let all: [BoundedSetting] =
        GroupTimingKeys.all.flatMap { [$0.heartbeat, $0.session, $0.assignment] } + [
            shareDeliveryCountLimit, shareRecordLockDuration, sharePartitionMaxRecordLocks, streamsNumWarmupReplicas,
            streamsNumStandbyReplicas, streamsTaskOffsetInterval,
        ]
}

/// The heartbeat interval, session timeout and assignment interval of one group type.
package struct GroupTimingKeys: Sendable {
    package let heartbeat: BoundedSetting
    package let session: BoundedSetting
    package let assignment: BoundedSetting

    package static let consumer = GroupTimingKeys(
        heartbeat: BoundedSetting(
            group: GroupKeys.consumerHeartbeatIntervalMs, broker: BrokerKeys.groupConsumerHeartbeatIntervalMs,
            minimum: BrokerKeys.groupConsumerMinHeartbeatIntervalMs,
            maximum: BrokerKeys.groupConsumerMaxHeartbeatIntervalMs),
        session: BoundedSetting(
            group: GroupKeys.consumerSessionTimeoutMs, broker: BrokerKeys.groupConsumerSessionTimeoutMs,
            minimum: BrokerKeys.groupConsumerMinSessionTimeoutMs, maximum: BrokerKeys.groupConsumerMaxSessionTimeoutMs),
        assignment: BoundedSetting(
            group: GroupKeys.consumerAssignmentIntervalMs, broker: BrokerKeys.groupConsumerAssignmentIntervalMs,
            minimum: BrokerKeys.groupConsumerMinAssignmentIntervalMs,
            maximum: BrokerKeys.groupConsumerMaxAssignmentIntervalMs))
    package static let share = GroupTimingKeys(
        heartbeat: BoundedSetting(
            group: GroupKeys.shareHeartbeatIntervalMs, broker: BrokerKeys.groupShareHeartbeatIntervalMs,
            minimum: BrokerKeys.groupShareMinHeartbeatIntervalMs, maximum: BrokerKeys.groupShareMaxHeartbeatIntervalMs),
        session: BoundedSetting(
            group: GroupKeys.shareSessionTimeoutMs, broker: BrokerKeys.groupShareSessionTimeoutMs,
            minimum: BrokerKeys.groupShareMinSessionTimeoutMs, maximum: BrokerKeys.groupShareMaxSessionTimeoutMs),
        assignment: BoundedSetting(
            group: GroupKeys.shareAssignmentIntervalMs, broker: BrokerKeys.groupShareAssignmentIntervalMs,
            minimum: BrokerKeys.groupShareMinAssignmentIntervalMs, maximum: BrokerKeys.groupShareMaxAssignmentIntervalMs
        )
    )
    package static let streams = GroupTimingKeys(
        heartbeat: BoundedSetting(
            group: GroupKeys.streamsHeartbeatIntervalMs, broker: BrokerKeys.groupStreamsHeartbeatIntervalMs,
            minimum: BrokerKeys.groupStreamsMinHeartbeatIntervalMs,
            maximum: BrokerKeys.groupStreamsMaxHeartbeatIntervalMs),
        session: BoundedSetting(
            group: GroupKeys.streamsSessionTimeoutMs, broker: BrokerKeys.groupStreamsSessionTimeoutMs,
            minimum: BrokerKeys.groupStreamsMinSessionTimeoutMs, maximum: BrokerKeys.groupStreamsMaxSessionTimeoutMs),
        assignment: BoundedSetting(
            group: GroupKeys.streamsAssignmentIntervalMs, broker: BrokerKeys.groupStreamsAssignmentIntervalMs,
            minimum: BrokerKeys.groupStreamsMinAssignmentIntervalMs,
            maximum: BrokerKeys.groupStreamsMaxAssignmentIntervalMs))

    static let all: [GroupTimingKeys] = [consumer, share, streams]
}
