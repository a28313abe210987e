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
    /// The configuration key of a group: the end of the pause in wall-clock milliseconds, or -1 for a pause without an
    /// end.
    package static let pauseKey = GroupKeys.pausedUntilMs.name

    package func isPaused(_ moment: Moment) -> Bool { pausedUntil < 0 || pausedUntil > moment.expiryClock.milliseconds }

    /// Milliseconds until the pause ends.
    fileprivate func remainingPause(_ moment: Moment) -> Int64 {
        let (left, didOverflow) = pausedUntil.subtractingReportingOverflow(moment.expiryClock.milliseconds)
        return didOverflow ? .max : left
    }
}

extension GroupContext {
    /// The longest wait before the clock is checked again: it may have been set.
    private static let pauseCheckInterval: Int64 = 3_600_000

    /// Whether the group of these settings is paused.
    var isPaused: Bool { settings.isPaused(moment) }

    /// When to check whether the pause has ended; nil if it has no end.
    var pauseCheck: Instant? {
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
    /// Applies the pause in the group's configuration: makes a new epoch and target assignment when the pause begins or
    /// ends. With `isLoading`, the loaded target may be from before the change.
    package mutating func applyPause(
        _ context: GroupContext, isLoading: Bool = false, result: inout GroupResult
    ) {
        let context = context.forGroup(id)
        let wasPaused = isPaused
        isPaused = context.isPaused
        pauseCheck = context.pauseCheck
        if isPaused != wasPaused { history.record(isPaused, context: context) }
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
    /// Applies the pause in the group's configuration: starts a rebalance when the pause begins or ends.
    package mutating func applyPause(
        _ context: GroupContext, isLoading: Bool = false, result: inout GroupResult
    ) {
        let context = context.forGroup(id)
        let wasPaused = isPaused
        isPaused = context.isPaused
        deadlines.set(.pause, instant: context.pauseCheck)
        if isPaused != wasPaused { history.record(isPaused, context: context) }
        guard isPaused != wasPaused || isLoading, usesConsumerProtocol, !members.isEmpty else { return }
        guard state == .stable || state == .completingRebalance else { return }
        if isLoading {
            guard isPaused != members.values.allSatisfy(\.isAssignedNothing) else { return }
            if !isPaused, !context.hasPartitions(subscribedTopics ?? []) { return }
        }
        prepareRebalance(context, result: &result)
    }

    /// Whether no member owns a partition. A cooperative member lists the partitions that it has not revoked yet when
    /// it joins.
    package var ownsNothing: Bool {
        if members.isEmpty { return true }
        guard usesConsumerProtocol, state == .stable else { return false }
        return members.values.allSatisfy { $0.ownsNothing(in: protocolName) }
    }
}

extension ClassicMember {
    func ownsNothing(in protocolName: String?) -> Bool {
        let subscription = ConsumerProtocol.subscription(metadata(protocolName))
        return isAssignedNothing && (subscription?.ownedPartitions.allSatisfy(\.partitions.isEmpty) ?? false)
    }

    /// Whether its assignment has no partition.
    fileprivate var isAssignedNothing: Bool {
        if assignment.isEmpty { return true }
        return ConsumerProtocol.assignment(assignment)?.assignedPartitions.allSatisfy(\.partitions.isEmpty) ?? false
    }
}

extension GroupHistory {
    mutating func record(_ isPaused: Bool, context: GroupContext) {
        guard isPaused else {
            return record(.resumed, reason: "members are given partitions again", moment: context.moment)
        }
        let isEndless = context.settings.pausedUntil < 0
        let end = isEndless ? "until it is resumed" : "for \(context.settings.remainingPause(context.moment) / 1000) s"
        record(.paused, reason: "members have no partitions \(end)", moment: context.moment)
    }
}
