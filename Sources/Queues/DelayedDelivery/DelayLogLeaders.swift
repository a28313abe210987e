// The delay logs that this node leads on one event loop. A delay log is one partition of the internal topic that holds
// the delayed records due on one day; here a `DelayTarget` identifies that partition. The leader of partition 0 deletes
// the topic once all of its partitions are retired, meaning that no records are pending and no more can arrive.
//
// Owner: one event loop.

import Basics
import ClusterImage
import Configuration
import DataPath
import Environment
import KafkaProtocol
import MetadataService
import Monitoring
import Partitions
import ReplicaManagement

final class DelayLogLeaders {
    private static let sweepInterval = Duration.seconds(60)

    unowned let delays: LoopDelays
    private var logs: [DelayTarget: DelayLogLeader] = [:]
    private var isSweepScheduled = false
    /// The number of logs that index records in memory, and when to count them again.
    private var indexingLogs: (count: Int, validUntil: Instant)?
    /// List and cancel requests in progress.
    var queryCount = 0

    init(_ delays: LoopDelays) { self.delays = delays }

    /// Starts the leaders of the loop's first view.
    func start() {
        for topic in delays.context.view.byId.values.filter({ TopicName.day(ofDelayed: $0.name) != nil }).sorted(by: {
            $0.id < $1.id
        }) {
            startLeaders(topic)
        }
    }

    private var context: LoopContext { delays.context }

    subscript(location: DelayTarget) -> DelayLogLeader? { logs[location] }

    /// Sorted by due day.
    var all: [DelayLogLeader] { logs.values.sorted { ($0.day, $0.replica.id) < ($1.day, $1.replica.id) } }

    /// The number of window entries for each log that is due soon. After downtime there can be hundreds of such logs,
    /// so together they get as much memory as releases do. It is not reserved, because only releases can free it.
    func windowBudget() -> Int {
        let now = context.loop.now
        if indexingLogs?.validUntil ?? now <= now {
            indexingLogs = (logs.values.count(where: \.isDueSoon), now + .seconds(1))
        }
        // Windows may grow to three times their budget before they are trimmed.
        let total =
            context.node.memory.limit(of: .delayedReleases) / (3 * MemoryLayout<DueEntry>.stride * delays.loopCount)
        return min(DelayLogState.maxWindowBudget, max(256, total / max(1, indexingLogs?.count ?? 1)))
    }

    var sample: DelaySample {
        var sample = DelaySample()
        for log in logs.values {
            sample.waitingCount += log.counts.values.reduce(0, +)
            sample.lateness = max(sample.lateness, log.releases.lateness)
        }
        return sample
    }

    func updateView() {
        let view = context.view
        guard !delays.isClosed else { return }
        for location in logs.filter({ leaderReplica($0.key) !== $0.value.replica }).keys.sorted() {
            logs.removeValue(forKey: location)?.close()
        }
        let topics = view.changedTopicIds.compactMap(view.topic).filter { TopicName.day(ofDelayed: $0.name) != nil }
        for topic in topics.sorted(by: { $0.id < $1.id }) { startLeaders(topic) }
        for log in logs.values.filter(\.hasLeadershipChanged).sorted(by: { $0.replica.id < $1.replica.id }) {
            log.wake()
        }
    }

    func close() {
        for log in all { log.close() }
        logs = [:]
    }

    /// The local replica, if the metadata names this node as its leader.
    private func leaderReplica(_ location: DelayTarget) -> Partition? {
        let topic = context.view.topic(location.id)
        return topic?.image.partitions[location.partition]?.leader == context.node.nodeId
            ? topic?.replicas[location.partition] : nil
    }

    private func startLeaders(_ topic: TopicView) {
        guard let start = TopicName.day(ofDelayed: topic.name) else { return }
        for location in topic.replicas.keys.sorted().map({ DelayTarget(topic.id, partition: $0) })
        where logs[location] == nil && delays.loopIndex(of: location) == context.loop.index {
            logs[location] = leaderReplica(location).map { DelayLogLeader($0, day: DueDay(of: start), delays: delays) }
            logs[location]?.wake()
            indexingLogs = nil
        }
        scheduleSweep()
    }

    // MARK: Deleting past days

    private func scheduleSweep() {
        guard !logs.isEmpty, !exchange(&isSweepScheduled, with: true) else { return }
        _ = context.loop.schedule(at: context.loop.now + DelayLogLeaders.sweepInterval) { [weak self] in
            guard let self else { return }
            isSweepScheduled = false
            for log in all where log.replica.id.partition == 0 && log.isRetired {
                deleteTopicIfRetired(log.replica.topicId, from: 1)
            }
            scheduleSweep()
        }
    }

    /// Such a log may repeat a release when it returns, and only `topic` can recognize the successors as duplicates.
    private func hasOfflineLog(before topic: TopicView) -> Bool {
        context.view.image.topics.values.contains { other in
            other.name < topic.name && TopicName.day(ofDelayed: other.name) != nil
                && other.partitions.values.contains { $0.leader == .none }
        }
    }

    /// Checks each partition from `partition` on, and deletes the topic if all are retired.
    private func deleteTopicIfRetired(_ id: Uuid, from partition: Int32) {
        guard let topic = context.view.topic(id) else { return }
        guard topic.image.partitions[partition] != nil else {
            guard !hasOfflineLog(before: topic) else { return }
            let request = DeleteTopicsRequest {
                $0.topics = [
                    .init {
                        $0.name = nil
                        $0.topicId = id
                    }
                ]
                $0.timeoutMs = 10_000
            }
            return context.node.sendToController(request, timeout: .seconds(10), on: context.loop) { _ in }
        }
        let location = DelayTarget(id, partition: partition)
        delays.send(DelayRequest(.checkRetired, target: location), toLeaderOf: location, within: .seconds(5)) {
            [weak self] reply in
            if reply == .done { self?.deleteTopicIfRetired(id, from: partition + 1) }
        }
    }
}
