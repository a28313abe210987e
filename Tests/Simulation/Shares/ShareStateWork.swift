// Calls of a simulated group coordinator for the states of partitions, as `Sharing` makes them: each may arrive late, twice, or never, and its
// result reaches the coordinator only on the same node.

import Basics
import ClusterImage
import Coordination
import Groups
import Shares
import WireProtocol

/// States that begin, or are deleted.
struct ShareStateWork {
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
    /// Then nobody tries a call again, and none is under way.
    var deadline: Instant { since + .seconds(25) }
    /// States that the calls have reached, though the answer may be lost.
    var reached: Set<SharePartitionKey> = []

    init(_ starts: [(key: SharePartitionKey, start: Int64?)], node: Int, since: Instant) {
        (self.starts, remaining, self.node, self.since) = (starts, starts, node, since)
    }
}

extension ShareGroupWorld {
    func begin(_ initialization: ShareInitialization, isReset: Bool) {
        let starts = initialization.starts.flatMap { topic, starts in starts.map { (key: key(topic, $0), start: $1) } }
            .sorted { $0.key < $1.key }
        record("\(starts.count) states begin in epoch \(initialization.epoch)\(isReset ? ", by an operator" : "")")
        known.formUnion(starts.map(\.key.topicId))
        var work = ShareStateWork(starts, node: node, since: now)
        (work.initialization, work.isReset, work.loadCount) = (initialization, isReset, loadCount)
        works.append(work)
    }

    /// One call arrives, or the last result does.
    func advance(_ index: Int) {
        if works[index].deadline <= now {
            for (key, _) in works[index].remaining { works[index].codes[key] = .coordinatorNotAvailable }
            works[index].remaining = []
        }
        guard let next = works[index].remaining.last else { return end(works.remove(at: index)) }
        guard !chance(30) else { return }
        let code = call(next, index)
        // A lost answer lets the call come again.
        guard !chance(20) else { return }
        works[index].codes[next.key] = code
        works[index].remaining.removeLast()
    }

    private func call(_ next: (key: SharePartitionKey, start: Int64?), _ index: Int) -> ErrorCode {
        let (work, exists) = (works[index], image.topics[next.key.topicId]?.partitions[next.key.partition] != nil)
        guard let initialization = work.initialization else {
            return states.delete(next.key, topicExists: exists, token(), moment).code
        }
        let before = states.states[next.key]?.state
        let code = states.initialize(
            next.key, stateEpoch: initialization.epoch, startOffset: next.start, topicExists: exists, token(), moment
        ).code
        let isFirst = works[index].reached.insert(next.key).inserted
        let after = states.states[next.key]?.state
        guard code == .none, after != before else { return code }
        record("\(next.key) begins at \(next.start ?? -1) in epoch \(initialization.epoch)")
        if placed.remove(next.key) != nil, !work.isReset || !isFirst {
            violate("\(next.key) was at \(before?.startOffset ?? -1), and begins anew")
        }
        let resets = works.filter { $0.isReset && $0.loadCount == work.loadCount }
        if !work.isReset, resets.contains(where: { $0.codes[next.key] == ErrorCode.none }) {
            violate("\(next.key) was just reset to \(before?.startOffset ?? -1), and begins anew for a member")
        }
        if !work.isReset, next.start == nil, added.contains(next.key) {
            violate("\(next.key) was added, and begins as a new topic")
        }
        return code
    }

    private func end(_ work: ShareStateWork) {
        guard work.node == node else { return record("nobody hears of \(work.codes.count) states") }
        // A deleted topic has no states, either.
        let successes: Set<ErrorCode> = work.initialization == nil ? [.none, .unknownTopicOrPartition] : [.none]
        var done: [Uuid: Set<Int32>] = [:]
        for (key, code) in work.codes where successes.contains(code) { done[key.topicId, default: []].insert(key.partition) }
        guard let initialization = work.initialization else { return endDeletion(work, done) }
        let refused = work.codes.filter { $0.value == .fencedStateEpoch }.keys
        let former = refused.compactMap { states.states[$0]?.state.stateEpoch }.max()
        let reply = decide { core, token, moment in
            core.endShareInitialization(initialization, done: done, former: former, token, moment)
        }
        // Otherwise the operator gets an error.
        guard work.isReset, reply == ShareChange(code: .none) else { return }
        if !work.starts.isEmpty, work.starts.allSatisfy({ work.codes[$0.key] == ErrorCode.none }) { resetCount += 1 }
        for (key, start) in work.starts where work.codes[key] == ErrorCode.none {
            let known = states.states[key]?.state.startOffset ?? -1
            if known < start ?? -1 { violate("\(key) was reset to \(start ?? -1), and is at \(known)") }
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
                ShareGroupWorld.group, [topic.id: Dictionary(uniqueKeysWithValues: starts)], token, moment)
        }
        if let initialization = reply?.initialization { begin(initialization, isReset: true) }
    }

    /// Deletes the states of a topic, or the whole group.
    func delete(all: Bool) {
        // A new group with this id does not know what is still under way for this one.
        guard !all || works.isEmpty else { return }
        let topics = all ? nil : image.topicIds["a"].map { [$0] as Set }
        let reply = decide { core, token, moment in
            core.beginShareDeletion(ShareGroupWorld.group, topics, token, moment)
        }
        guard let reply else {
            // The coordinator has died, and perhaps it was written that the group forgets these topics.
            let keys = states.states.keys.filter { topics?.contains($0.topicId) ?? true }
            placed.subtract(keys)
            return forget(topics ?? Set(image.topics.keys))
        }
        guard case .needsDeletionOfStates(let partitions) = reply else { return }
        let keys = partitions.flatMap { topic, numbers in numbers.map { (key: key(topic, $0), start: Int64?.none) } }
        record("\(keys.count) states are deleted\(all ? ", and the group" : "")")
        var work = ShareStateWork(keys.sorted { $0.key < $1.key }, node: node, since: now)
        work.endsGroup = all
        works.append(work)
        placed.subtract(keys.map(\.key))
        forget(Set(partitions.keys))
    }

    private func forget(_ topics: Set<Uuid>) {
        known.subtract(topics)
        added = added.filter { !topics.contains($0.topicId) }
    }

    private func endDeletion(_ work: ShareStateWork, _ done: [Uuid: Set<Int32>]) {
        let failed = Set(work.codes.keys.map(\.topicId)).filter { topic in
            work.codes.contains { $0.key.topicId == topic && !(done[topic]?.contains($0.key.partition) ?? false) }
        }
        let topics = Set(done.keys).subtracting(failed)
        let all = Set(work.codes.keys.map(\.topicId))
        _ = decide { core, token, moment in
            core.endShareDeletion(ShareGroupWorld.group, all, done: topics, token, moment)
        }
        guard work.endsGroup, failed.isEmpty else { return }
        _ = decide { core, token, moment in core.deleteGroup(ShareGroupWorld.group, token, moment) }
    }
}

extension ShareStateResult {
    fileprivate var code: ErrorCode {
        guard case .refused(let code, _)? = reply else { return .none }
        return code
    }
}
