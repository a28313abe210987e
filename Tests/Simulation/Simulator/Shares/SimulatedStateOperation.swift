// The group coordinator's calls to the share coordinator in `ShareGroupScenario`. Each may be delayed, duplicated or
// lost, and its result is delivered only if the group coordinator is still on the same node.

import Basics
import ClusterImage
import CoordinatorKit
import Groups
import KafkaProtocol
import ShareGroups

/// An initialization or deletion of share partition states.
struct SimulatedStateOperation {
    /// Nil for a deletion.
    var initialization: ShareInitialization?
    /// Whether an operator has chosen the starts.
    var isReset = false
    /// Whether the group is deleted, too, when its states are.
    var endsGroup = false
    var node: Int
    /// The `loadCount` of the coordinator that has begun an initialization.
    var loadCount = 0
    var since: Instant
    let starts: [(key: SharePartitionKey, start: Int64?)]
    var remaining: [(key: SharePartitionKey, start: Int64?)]
    var codes: [SharePartitionKey: ErrorCode] = [:]
    /// After this time, no call is retried or in flight.
    var deadline: Instant { since + .seconds(25) }
    /// Partitions that a call has reached, even if its response was lost.
    var reached: Set<SharePartitionKey> = []

    init(_ starts: [(key: SharePartitionKey, start: Int64?)], node: Int, since: Instant) {
        self.starts = starts
        remaining = starts
        self.node = node
        self.since = since
    }
}

extension ShareGroupScenario {
    func begin(_ initialization: ShareInitialization, isReset: Bool) {
        let starts = initialization.startOffsets.flatMap { topic, starts in
            starts.map { (key: key(topic, partition: $0), start: $1) }
        }
        .sorted { $0.key < $1.key }
        record("\(starts.count) states begin in epoch \(initialization.epoch)\(isReset ? ", by an operator" : "")")
        known.formUnion(starts.map(\.key.topicId))
        var work = SimulatedStateOperation(starts, node: node, since: now)
        work.initialization = initialization
        work.isReset = isReset
        work.loadCount = loadCount
        operations.append(work)
    }

    /// One call arrives, or the last result does.
    func advance(_ index: Int) {
        if operations[index].deadline <= now {
            for (key, _) in operations[index].remaining { operations[index].codes[key] = .coordinatorNotAvailable }
            operations[index].remaining = []
        }
        guard let next = operations[index].remaining.last else { return end(operations.remove(at: index)) }
        guard !chance(30) else { return }
        let code = call(next, index: index)
        // A lost response causes a retry.
        guard !chance(20) else { return }
        operations[index].codes[next.key] = code
        operations[index].remaining.removeLast()
    }

    private func call(_ next: (key: SharePartitionKey, start: Int64?), index: Int) -> ErrorCode {
        let work = operations[index]
        let exists = image.topics[next.key.topicId]?.partitions[next.key.partition] != nil
        guard let initialization = work.initialization else {
            return states.delete(next.key, topicExists: exists, token: token(), moment: moment).code
        }
        let before = states.states[next.key]?.state
        let code = states.initialize(
            next.key, stateEpoch: initialization.epoch, startOffset: next.start, topicExists: exists, token: token(),
            moment: moment
        ).code
        let isFirst = operations[index].reached.insert(next.key).inserted
        let after = states.states[next.key]?.state
        guard code == .none, after != before else { return code }
        record("\(next.key) begins at \(next.start ?? -1) in epoch \(initialization.epoch)")
        if placed.remove(next.key) != nil, !work.isReset || !isFirst {
            recordViolation("\(next.key) was at \(before?.startOffset ?? -1), and begins anew")
        }
        let resets = operations.filter { $0.isReset && $0.loadCount == work.loadCount }
        if !work.isReset, resets.contains(where: { $0.codes[next.key] == ErrorCode.none }) {
            recordViolation("\(next.key) was just reset to \(before?.startOffset ?? -1), and begins anew for a member")
        }
        if !work.isReset, next.start == nil, added.contains(next.key) {
            recordViolation("\(next.key) was added, and begins as a new topic")
        }
        return code
    }

    private func end(_ work: SimulatedStateOperation) {
        guard work.node == node else { return record("nobody hears of \(work.codes.count) states") }
        // A deleted topic has no states, either.
        let successes: Set<ErrorCode> = work.initialization == nil ? [.none, .unknownTopicOrPartition] : [.none]
        var done: [Uuid: Set<Int32>] = [:]
        for (key, code) in work.codes where successes.contains(code) {
            done[key.topicId, default: []].insert(key.partition)
        }
        guard let initialization = work.initialization else { return endDeletion(work, done: done) }
        let refused = work.codes.filter { $0.value == .fencedStateEpoch }.keys
        let former = refused.compactMap { states.states[$0]?.state.stateEpoch }.max()
        let reply = decide { core, token, moment in
            core.endShareInitialization(
                initialization, succeeded: done, conflictingEpoch: former, token: token, moment: moment)
        }
        // Otherwise the operator gets an error.
        guard work.isReset, reply == ShareChange(code: .none) else { return }
        if !work.starts.isEmpty, work.starts.allSatisfy({ work.codes[$0.key] == ErrorCode.none }) { resetCount += 1 }
        for (key, start) in work.starts where work.codes[key] == ErrorCode.none {
            let known = states.states[key]?.state.startOffset ?? -1
            if known < start ?? -1 { recordViolation("\(key) was reset to \(start ?? -1), and is at \(known)") }
            placed.insert(key)
        }
    }

    // MARK: The operator

    func reset() {
        guard let topic = image.topic(named: "a") else { return }
        let start = Int64(number(in: 0...50))
        let chosen = topic.partitions.keys.sorted().filter { _ in number(in: 0...2) > 0 }
        let starts = (chosen.isEmpty ? [0] : chosen).map { ($0, Int64?.some(start)) }
        let reply = decide { core, token, moment in
            core.alterShareOffsets(
                ShareGroupScenario.group, startOffsets: [topic.id: Dictionary(uniqueKeysWithValues: starts)],
                token: token, moment: moment)
        }
        if let initialization = reply?.initialization { begin(initialization, isReset: true) }
    }

    /// Deletes the states of a topic, or the whole group.
    func delete(all: Bool) {
        // A new group with this id does not know what is still under way for this one.
        guard !all || operations.isEmpty else { return }
        let topics = all ? nil : image.topicIds["a"].map { [$0] as Set }
        let reply = decide { core, token, moment in
            core.beginShareDeletion(ShareGroupScenario.group, topics: topics, token: token, moment: moment)
        }
        guard let reply else {
            // The coordinator has died, and perhaps it was written that the group forgets these topics.
            let keys = states.states.keys.filter { topics?.contains($0.topicId) ?? true }
            placed.subtract(keys)
            return forget(topics ?? Set(image.topics.keys))
        }
        guard case .needsStateDeletion(let partitions) = reply else { return }
        let keys = partitions.flatMap { topic, numbers in
            numbers.map { (key: key(topic, partition: $0), start: Int64?.none) }
        }
        record("\(keys.count) states are deleted\(all ? ", and the group" : "")")
        var work = SimulatedStateOperation(keys.sorted { $0.key < $1.key }, node: node, since: now)
        work.endsGroup = all
        operations.append(work)
        placed.subtract(keys.map(\.key))
        forget(Set(partitions.keys))
    }

    private func forget(_ topics: Set<Uuid>) {
        known.subtract(topics)
        added = added.filter { !topics.contains($0.topicId) }
    }

    private func endDeletion(_ work: SimulatedStateOperation, done: [Uuid: Set<Int32>]) {
        let failed = Set(work.codes.keys.map(\.topicId)).filter { topic in
            work.codes.contains { $0.key.topicId == topic && !(done[topic]?.contains($0.key.partition) ?? false) }
        }
        let topics = Set(done.keys).subtracting(failed)
        let all = Set(work.codes.keys.map(\.topicId))
        _ = decide { core, token, moment in
            core.endShareDeletion(
                ShareGroupScenario.group, topics: all, succeeded: topics, token: token, moment: moment)
        }
        guard work.endsGroup, failed.isEmpty else { return }
        _ = decide { core, token, moment in
            core.deleteGroup(ShareGroupScenario.group, isLastAttempt: true, token: token, moment: moment)
        }
    }
}

extension ShareStateResult {
    fileprivate var code: ErrorCode {
        guard case .refused(let code, _)? = reply else { return .none }
        return code
    }
}
