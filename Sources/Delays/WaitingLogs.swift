// The waiting logs that this node leads. It deletes the topic of a day when all its logs are retired.
//
// Owner: the loop of the queues.

import Basics
import ClusterImage
import Configuration
import Environment
import Metadata
import Monitoring
import Operations
import Replicas
import Replication
import WireProtocol

final class WaitingLogs {
    private static let sweepInterval = Duration.seconds(60)

    unowned let delays: LoopDelays
    private var logs: [DelayTarget: WaitingLog] = [:]
    private var willSweep = false
    /// Lists and cancellations under way.
    var questionCount = 0

    init(_ delays: LoopDelays) {
        self.delays = delays
        for topic in delays.context.view.byId.values.filter({ TopicName.day(ofDelayed: $0.name) != nil }).sorted(by: {
            $0.id < $1.id
        }) {
            follow(topic)
        }
    }

    private var context: LoopContext { delays.context }

    subscript(place: DelayTarget) -> WaitingLog? { logs[place] }

    /// The earliest day first.
    var all: [WaitingLog] { logs.values.sorted { ($0.day, $0.replica.id) < ($1.day, $1.replica.id) } }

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
        for place in logs.filter({ led($0.key) !== $0.value.replica }).keys.sorted() { logs.removeValue(forKey: place)?.close() }
        let topics = view.changed.compactMap(view.topic).filter { TopicName.day(ofDelayed: $0.name) != nil }
        for topic in topics.sorted(by: { $0.id < $1.id }) { follow(topic) }
        for log in logs.values.filter(\.isBehindLeadership).sorted(by: { $0.replica.id < $1.replica.id }) { log.wake() }
    }

    func close() {
        for log in all { log.close() }
        logs = [:]
    }

    /// The replica, if the metadata make this node its leader.
    private func led(_ place: DelayTarget) -> Partition? {
        let topic = context.view.topic(place.id)
        return topic?.image.partitions[place.partition]?.leader == context.node.nodeId ? topic?.replicas[place.partition] : nil
    }

    private func follow(_ topic: TopicView) {
        guard let start = TopicName.day(ofDelayed: topic.name) else { return }
        for place in topic.replicas.keys.sorted().map({ DelayTarget(topic.id, partition: $0) }) where logs[place] == nil {
            logs[place] = led(place).map { WaitingLog($0, DueDay(of: start), delays) }
            logs[place]?.wake()
        }
        sweepLater()
    }

    // MARK: Days that are over

    private func sweepLater() {
        guard !logs.isEmpty, !exchange(&willSweep, with: true) else { return }
        _ = context.loop.schedule(at: context.loop.now + WaitingLogs.sweepInterval) { [weak self] in
            guard let self else { return }
            willSweep = false
            for log in all where log.replica.id.partition == 0 && log.isRetired { retire(log.replica.topicId, from: 1) }
            sweepLater()
        }
    }

    /// Asks the leaders of the partitions from `partition` on, one after the other.
    private func retire(_ id: Uuid, from partition: Int32) {
        guard let topic = context.view.topic(id) else { return }
        guard topic.image.partitions[partition] != nil else {
            let request = DeleteTopicsRequest {
                ($0.topics, $0.timeoutMs) = ([.init { ($0.name, $0.topicId) = (nil, id) }], 10_000)
            }
            return context.node.sendToController(request, timeout: .seconds(10), on: context.loop) { _ in }
        }
        let place = DelayTarget(id, partition: partition)
        delays.ask(DelayRequest(.retire, place), of: place, within: .seconds(5)) { [weak self] reply in
            if reply == .done { self?.retire(id, from: partition + 1) }
        }
    }
}
