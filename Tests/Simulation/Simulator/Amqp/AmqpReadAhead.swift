// Measures AMQP backpressure: how much of a publisher's burst a broker reads while it is partitioned from the other
// brokers and cannot commit.

import ClusterImage

package final class AmqpReadAhead {
    /// A burst has 1.25 MiB of bodies.
    private static let burstCount = 320
    private static let body = String(repeating: "x", count: 4096)

    private let cluster = QueueCluster(seed: 1) { node in
        [
            ("martlet.amqp.listeners", "AMQP://\(node):5672"), ("martlet.amqp.guest.remote", "true"),
            ("share.coordinator.state.topic.num.partitions", "1"),
        ]
    }
    private let queues: [String]
    private var isReady = false
    private var lastTag = 0
    private var unconfirmed: Set<Int> = []

    private var simulator: Simulator { cluster.simulator }

    private init(queueCount: Int) {
        queues = (0..<queueCount).map { "q\($0)" }
        cluster.internet.linkRate = 1 << 30
    }

    /// One connection sends a burst for each of `queueCounts`, to so many queues in turn. Returns the bytes that the
    /// broker has read of each burst while it was cut off. The list ends before a burst that is not confirmed
    /// afterwards.
    package static func readCounts(queueCounts: [Int]) -> [Int] {
        let scenario = AmqpReadAhead(queueCount: queueCounts.max() ?? 0)
        let cluster = scenario.cluster
        let simulator = scenario.simulator
        guard cluster.start(), simulator.eventually({ cluster.image?.brokers.values.count { !$0.isFenced } == 3 })
        else { return [] }
        let link = AmqpLink("publisher", to: cluster.brokers[0], onEvent: scenario.handle)
        guard simulator.eventually({ scenario.isReady && cluster.isInSync }) else { return [] }
        var counts: [Int] = []
        for queueCount in queueCounts {
            guard let count = scenario.measureBurst(link, queueCount: queueCount) else { break }
            counts.append(count)
        }
        return counts
    }

    private func measureBurst(_ link: AmqpLink, queueCount: Int) -> Int? {
        // The connection learns where its publishes go together with their confirms.
        publish(2, link: link, queueCount: queueCount)
        guard simulator.run(seconds: 60, until: { self.unconfirmed.isEmpty }) else { return nil }
        let formerCount = link.readByBrokerCount
        cluster.separate(link.broker, from: cluster.brokers, for: 300_000_000)
        publish(AmqpReadAhead.burstCount, link: link, queueCount: queueCount)
        var count = 0
        simulator.after(200_000_000) { count = link.readByBrokerCount - formerCount }
        return simulator.run(seconds: 60, until: { self.unconfirmed.isEmpty }) ? count : nil
    }

    private func publish(_ count: Int, link: AmqpLink, queueCount: Int) {
        let tags = lastTag + 1...lastTag + count
        lastTag = tags.upperBound
        unconfirmed.formUnion(tags)
        link.after(0) { [queues] in
            for tag in tags { link.publish(AmqpReadAhead.body, to: "", key: queues[tag % queueCount]) }
        }
    }

    private func handle(_ link: AmqpLink, event: AmqpLink.Event) {
        switch event {
        case .opened:
            for queue in queues { link.call(.declareQueue, fields: .reserved.shortStrings(queue).bits(2).long([])) }
            link.call(.selectConfirms, fields: AmqpFields().bits(0)) { self.isReady = true }
        case .confirmed(let last, let isMultiple, isStored: true):
            if isMultiple { unconfirmed = unconfirmed.filter { $0 > last } } else { unconfirmed.remove(last) }
        default: break
        }
    }
}
