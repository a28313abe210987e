// Group settings whose default and bounds are broker settings (KIP-848).

package struct BoundedSetting: Sendable {
    package let group: Setting<Int>
    /// Applies to groups that do not set their own value.
    package let broker: Setting<Int>
    let lowest: Setting<Int>?
    let highest: Setting<Int>?

    /// The values that groups may use on `node`.
    package func bounds(on node: NodeConfiguration) -> ClosedRange<Int> {
        let lowerBound = lowest.map { node[$0] } ?? 0
        return lowerBound...max(lowerBound, highest.map { node[$0] } ?? .max)
    }

    package static let shareDeliveryCountLimit = BoundedSetting(
        group: GroupKeys.shareDeliveryCountLimit, broker: BrokerKeys.groupShareDeliveryCountLimit,
        lowest: BrokerKeys.groupShareMinDeliveryCountLimit, highest: BrokerKeys.groupShareMaxDeliveryCountLimit)
    package static let shareRecordLockDuration = BoundedSetting(
        group: GroupKeys.shareRecordLockDurationMs, broker: BrokerKeys.groupShareRecordLockDurationMs,
        lowest: BrokerKeys.groupShareMinRecordLockDurationMs, highest: BrokerKeys.groupShareMaxRecordLockDurationMs)
    package static let sharePartitionMaxRecordLocks = BoundedSetting(
        group: GroupKeys.sharePartitionMaxRecordLocks, broker: BrokerKeys.groupSharePartitionMaxRecordLocks,
        lowest: BrokerKeys.groupShareMinPartitionMaxRecordLocks,
        highest: BrokerKeys.groupShareMaxPartitionMaxRecordLocks)
    package static let streamsNumWarmupReplicas = BoundedSetting(
        group: GroupKeys.streamsNumWarmupReplicas, broker: BrokerKeys.groupStreamsNumWarmupReplicas,
        lowest: nil, highest: BrokerKeys.groupStreamsMaxWarmupReplicas)
    package static let streamsNumStandbyReplicas = BoundedSetting(
        group: GroupKeys.streamsNumStandbyReplicas, broker: BrokerKeys.groupStreamsNumStandbyReplicas,
        lowest: nil, highest: BrokerKeys.groupStreamsMaxStandbyReplicas)
    package static let streamsTaskOffsetInterval = BoundedSetting(
        group: GroupKeys.streamsTaskOffsetIntervalMs, broker: BrokerKeys.groupStreamsTaskOffsetIntervalMs,
        lowest: BrokerKeys.groupStreamsMinTaskOffsetIntervalMs, highest: nil)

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
            lowest: BrokerKeys.groupConsumerMinHeartbeatIntervalMs,
            highest: BrokerKeys.groupConsumerMaxHeartbeatIntervalMs),
        session: BoundedSetting(
            group: GroupKeys.consumerSessionTimeoutMs, broker: BrokerKeys.groupConsumerSessionTimeoutMs,
            lowest: BrokerKeys.groupConsumerMinSessionTimeoutMs, highest: BrokerKeys.groupConsumerMaxSessionTimeoutMs),
        assignment: BoundedSetting(
            group: GroupKeys.consumerAssignmentIntervalMs, broker: BrokerKeys.groupConsumerAssignmentIntervalMs,
            lowest: BrokerKeys.groupConsumerMinAssignmentIntervalMs,
            highest: BrokerKeys.groupConsumerMaxAssignmentIntervalMs))
    package static let share = GroupTimingKeys(
        heartbeat: BoundedSetting(
            group: GroupKeys.shareHeartbeatIntervalMs, broker: BrokerKeys.groupShareHeartbeatIntervalMs,
            lowest: BrokerKeys.groupShareMinHeartbeatIntervalMs, highest: BrokerKeys.groupShareMaxHeartbeatIntervalMs),
        session: BoundedSetting(
            group: GroupKeys.shareSessionTimeoutMs, broker: BrokerKeys.groupShareSessionTimeoutMs,
            lowest: BrokerKeys.groupShareMinSessionTimeoutMs, highest: BrokerKeys.groupShareMaxSessionTimeoutMs),
        assignment: BoundedSetting(
            group: GroupKeys.shareAssignmentIntervalMs, broker: BrokerKeys.groupShareAssignmentIntervalMs,
            lowest: BrokerKeys.groupShareMinAssignmentIntervalMs, highest: BrokerKeys.groupShareMaxAssignmentIntervalMs)
    )
    package static let streams = GroupTimingKeys(
        heartbeat: BoundedSetting(
            group: GroupKeys.streamsHeartbeatIntervalMs, broker: BrokerKeys.groupStreamsHeartbeatIntervalMs,
            lowest: BrokerKeys.groupStreamsMinHeartbeatIntervalMs,
            highest: BrokerKeys.groupStreamsMaxHeartbeatIntervalMs),
        session: BoundedSetting(
            group: GroupKeys.streamsSessionTimeoutMs, broker: BrokerKeys.groupStreamsSessionTimeoutMs,
            lowest: BrokerKeys.groupStreamsMinSessionTimeoutMs, highest: BrokerKeys.groupStreamsMaxSessionTimeoutMs),
        assignment: BoundedSetting(
            group: GroupKeys.streamsAssignmentIntervalMs, broker: BrokerKeys.groupStreamsAssignmentIntervalMs,
            lowest: BrokerKeys.groupStreamsMinAssignmentIntervalMs,
            highest: BrokerKeys.groupStreamsMaxAssignmentIntervalMs))

    static let all: [GroupTimingKeys] = [consumer, share, streams]
}
