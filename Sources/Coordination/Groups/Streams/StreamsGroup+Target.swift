// The group epoch and the target assignment of a streams group.
//
// The group epoch increases when a member, a topic or a setting of the assignor changes. A heartbeat computes the
// target assignment for a new epoch, but not during the initial delay of a group that was empty, and not before the
// assignment interval has passed since the last one. A group that is not ready, or is paused, has an empty target. Only
// the differences from the last target are written.
//
// `configured` is the topology resolved against the cluster's topics. The group is not ready if topics are missing or
// mismatched, and its `validatedTopologyEpoch` is then -1. An operator pauses a group with `martlet.paused.until.ms`.

import Basics
import CoordinatorKit
import KafkaProtocol

extension StreamsGroup {
    /// Bumps the epoch if `forceBump` is set, or if topics or settings differ from those of the current epoch.
    mutating func updateEpoch(forceBump: Bool, context: GroupContext, result: inout GroupResult) {
        guard let configured else { return }
        applyPause(context)
        var next = metadata
        next.metadataHash = configured.hash
        next.validatedTopologyEpoch = configured.problem == nil ? topology?.epoch ?? -1 : -1
        let settings = assignorSettings(context)
        // Compare without regard to order, because Kafka writes these settings in arbitrary order.
        if settings.count != metadata.lastAssignmentConfigs?.count
            || !settings.allSatisfy({ metadata.lastAssignmentConfigs?.contains($0) ?? false })
        {
            next.lastAssignmentConfigs = settings
        }
        guard forceBump || next != metadata else { return }
        if !forceBump, next.metadataHash != metadata.metadataHash {
            history.record(.topicsChanged, reason: "the topology's topics have changed", moment: context.moment)
        }
        bumpEpoch(with: next, context: context, result: &result)
    }

    /// The epoch saturates at its maximum, which only a corrupt record can cause. Such a group keeps its assignment
    /// until it is deleted.
    mutating func bumpEpoch(with metadata: StreamsGroupMetadataValue, context: GroupContext, result: inout GroupResult)
    {
        var next = metadata
        next.epoch = epoch == .max ? .max : max(epoch, targetEpoch == .max ? 0 : targetEpoch, 0) + 1
        precondition(next.epoch > epoch || epoch == .max, "the group epoch must increase")
        emit(.group(next), result: &result)
        history.recordRebalanceStart("epoch \(epoch)", moment: context.moment)
    }

    /// The settings that affect the target assignment. Includes the pause flag, so that a new coordinator can tell
    /// whether the loaded target reflects a pause.
    private func assignorSettings(_ context: GroupContext) -> [StreamsGroupMetadataValue.LastAssignmentConfig] {
        let settings = context.settings.streams
        var entries = [("num.standby.replicas", String(settings.standbyCount))]
        if !settings.rackTags.isEmpty {
            entries.append(("rack.aware.assignment.tags", settings.rackTags.joined(separator: ",")))
        }
        if isPaused { entries.append(("martlet.paused", "true")) }
        return entries.map { key, value in
            .init {
                $0.key = key
                $0.value = value
            }
        }
    }

    /// Updates the pause flag from the group's configuration. It takes effect on the next heartbeat.
    mutating func applyPause(_ context: GroupContext) {
        guard isPaused != context.isPaused else { return }
        isPaused = context.isPaused
        history.recordPauseChange(isPaused, context: context)
    }

    /// Computes a new target assignment if the current one is outdated. Returns a status if the assignment is delayed.
    mutating func updateTarget(_ context: GroupContext, result: inout GroupResult) -> StreamsStatus? {
        guard initialDelayEnd == nil else {
            return StreamsStatus(
                .assignmentDelayed, detail: "Assignment delayed due to the configured initial rebalance delay.")
        }
        guard targetEpoch < epoch else { return nil }
        // A pause skips the assignment interval, so that no member receives a task from the previous target.
        guard
            isPaused
                || context.moment.mayAssign(
                    after: targetTimestamp, interval: context.settings.streams.assignmentInterval)
        else {
            return StreamsStatus(
                .assignmentDelayed, detail: "Assignment delayed due to the configured assignment interval.")
        }
        let members = sortedMembers
        let assignment = StickyAssignment(
            members: members.map { member in
                StickyAssignment.Member(
                    id: member.id, process: member.metadata.processId, tasks: member.assigned,
                    offsets: taskOffsets[member.id]?.current ?? [:])
            },
            subtopologies: (isPaused ? [] : topology?.subtopologies ?? []).map { subtopology in
                StickyAssignment.Subtopology(
                    id: subtopology.subtopologyId, taskCount: configured?.taskCounts[subtopology.subtopologyId] ?? 0,
                    hasState: !subtopology.stateChangelogTopics.isEmpty)
            }, standbyCount: context.settings.streams.standbyCount)
        for (member, target) in zip(members, assignment.targets) where targets[member.id] != target {
            emitTarget(member.id, target: target, result: &result)
        }
        emitTargetEpoch(epoch, timestamp: context.moment.wallClock.milliseconds, result: &result)
        return nil
    }

    mutating func emitTarget(_ memberId: String, target: Tasks, result: inout GroupResult) {
        let value = StreamsGroupTargetAssignmentMemberValue {
            $0.activeTasks = target.taskList(.active)
            $0.standbyTasks = target.taskList(.standby)
            $0.warmupTasks = target.taskList(.warmup)
        }
        emit(.memberTarget(memberId, value), result: &result)
    }

    mutating func emitTargetEpoch(_ epoch: Int32, timestamp: Int64, result: inout GroupResult) {
        let value = StreamsGroupTargetAssignmentMetadataValue {
            $0.assignmentEpoch = epoch
            $0.assignmentTimestamp = timestamp
        }
        emit(.target(value), result: &result)
    }
}
