// Pausing a group: members stay in the group without partitions until it is resumed or the pause expires.
//
// Only the group setting `martlet.paused.until.ms` and the clock determine whether a group is paused, so a pause
// survives restarts and looks the same on every broker. The assignment code produces empty assignments for a paused
// group; this file triggers the rebalance when a pause begins or ends.

import Basics
import Bytes
import ClusterImage
import Configuration
package import CoordinatorKit
import KafkaProtocol

extension GroupSettings {
    /// The group setting that holds the end of the pause in wall-clock milliseconds, or -1 for an indefinite pause.
    package static let pauseKey = GroupKeys.pausedUntilMs.name

    /// `pausedUntil` is 0 if the group is not paused. `expiryClock` is the wall clock, but lags for a while after a
    /// forward jump.
    package func isPaused(_ moment: Moment) -> Bool { pausedUntil < 0 || pausedUntil > moment.expiryClock.milliseconds }

    /// Milliseconds until the pause ends.
    fileprivate func remainingPause(_ moment: Moment) -> Int64 {
        let (left, didOverflow) = pausedUntil.subtractingReportingOverflow(moment.expiryClock.milliseconds)
        return didOverflow ? .max : left
    }
}

extension GroupContext {
    /// The maximum time between pause checks, in milliseconds, because the wall clock can be adjusted.
    private static let pauseCheckInterval: Int64 = 3_600_000

    /// Whether the group is paused. The context must come from `forGroup`.
    var isPaused: Bool { settings.isPaused(moment) }

    /// When to check whether the pause has ended; nil if the group is not paused or is paused indefinitely.
    var nextPauseCheck: Instant? {
        guard isPaused, settings.pausedUntil > 0 else { return nil }
        return moment.now + .milliseconds(min(settings.remainingPause(moment), GroupContext.pauseCheckInterval))
    }
}

extension GroupContext {
    /// Whether any of these topics has a partition.
    fileprivate func hasPartitions(_ topics: some Sequence<String>) -> Bool {
        topics.contains { image.topic(named: $0).map { !$0.partitions.isEmpty } ?? false }
    }
}

extension ConsumerGroup {
    /// Bumps the epoch and computes a new target assignment when a pause begins or ends. Set `isLoading` after loading,
    /// when the stored target may predate the change.
    package mutating func applyPause(
        _ context: GroupContext, isLoading: Bool = false, result: inout GroupResult
    ) {
        let context = context.forGroup(id)
        let wasPaused = isPaused
        isPaused = context.isPaused
        nextPauseCheck = context.nextPauseCheck
        if isPaused != wasPaused { history.recordPauseChange(isPaused, context: context) }
        guard isPaused != wasPaused || isLoading, !members.isEmpty else { return }
        guard isPaused != targets.values.allSatisfy(\.isEmpty) else { return }
        if !isPaused, targetEpoch < epoch || !context.hasPartitions(subscribedTopics.keys) { return }
        emitEpoch(nextEpoch, hash: metadataHash, result: &result)
        history.recordRebalanceStart("epoch \(epoch)", moment: context.moment)
        computeTargetAssignment(context, result: &result)
    }

    /// Whether no member owns a partition or has yet to revoke one.
    package var ownsNothing: Bool { owners.isEmpty }
}

extension ClassicGroup {
    /// Starts a rebalance when a pause begins or ends.
    package mutating func applyPause(
        _ context: GroupContext, isLoading: Bool = false, result: inout GroupResult
    ) {
        let context = context.forGroup(id)
        let wasPaused = isPaused
        isPaused = context.isPaused
        deadlines.set(.pause, instant: context.nextPauseCheck)
        if isPaused != wasPaused { history.recordPauseChange(isPaused, context: context) }
        guard isPaused != wasPaused || isLoading, usesConsumerProtocol, !members.isEmpty else { return }
        guard state == .stable || state == .completingRebalance else { return }
        if isLoading {
            guard isPaused != members.values.allSatisfy(\.hasEmptyAssignment) else { return }
            if !isPaused, !context.hasPartitions(subscribedTopics ?? []) { return }
        }
        prepareRebalance(context, result: &result)
    }

    /// Whether no member owns a partition. Also checks subscriptions, where cooperative members list the partitions
    /// they have not revoked yet.
    package var ownsNothing: Bool {
        if members.isEmpty { return true }
        guard usesConsumerProtocol, state == .stable else { return false }
        return members.values.allSatisfy { $0.ownsNothing(in: protocolName) }
    }
}

extension ClassicMember {
    func ownsNothing(in protocolName: String?) -> Bool {
        let subscription = ConsumerProtocol.subscription(metadata(protocolName))
        return hasEmptyAssignment && (subscription?.ownedPartitions.allSatisfy(\.partitions.isEmpty) ?? false)
    }

    fileprivate var hasEmptyAssignment: Bool {
        if assignment.isEmpty { return true }
        return ConsumerProtocol.assignment(assignment)?.assignedPartitions.allSatisfy(\.partitions.isEmpty) ?? false
    }
}

extension GroupHistory {
    mutating func recordPauseChange(_ isPaused: Bool, context: GroupContext) {
        guard isPaused else {
            return record(.resumed, reason: "partitions are assigned to members again", moment: context.moment)
        }
        let isIndefinite = context.settings.pausedUntil < 0
        let end =
            isIndefinite
            ? "until the group is resumed" : "for \(context.settings.remainingPause(context.moment) / 1000) s"
        record(.paused, reason: "members have no partitions \(end)", moment: context.moment)
    }
}
