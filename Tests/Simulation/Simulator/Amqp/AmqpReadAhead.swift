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
    private var isReady = false
    private var lastTag = 0
    private var unconfirmed: Set<Int> = []

    private var simulator: Simulator { cluster.simulator }

    private init() { cluster.internet.linkRate = 1 << 30 }

    /// Returns the bytes that the broker has read of a burst while it was cut off, or nil if the burst is not confirmed
    /// afterward.
    package static func readCount() -> Int? {
        let scenario = AmqpReadAhead()
        let cluster = scenario.cluster
        let simulator = scenario.simulator
        guard cluster.start(), simulator.eventually({ cluster.image?.brokers.values.count { !$0.isFenced } == 3 })
        else { return nil }
        let link = AmqpLink("publisher", to: cluster.brokers[0], onEvent: scenario.handle)
        guard simulator.eventually({ scenario.isReady && cluster.isInSync }) else { return nil }
        return scenario.measureBurst(link)
    }

    private func measureBurst(_ link: AmqpLink) -> Int? {
        // Attach to the queue's leader before the network is partitioned.
        publish(1, link: link)
        guard simulator.run(seconds: 60, until: { self.unconfirmed.isEmpty }) else { return nil }
        let formerCount = link.readByBrokerCount
        cluster.separate(link.broker, from: cluster.brokers, for: 300_000_000)
        publish(AmqpReadAhead.burstCount, link: link)
        var count = 0
        simulator.after(200_000_000) { count = link.readByBrokerCount - formerCount }
        return simulator.run(seconds: 60, until: { self.unconfirmed.isEmpty }) ? count : nil
    }

    private func publish(_ count: Int, link: AmqpLink) {
        let tags = lastTag + 1...lastTag + count
        lastTag = tags.upperBound
        unconfirmed.formUnion(tags)
        link.after(0) { for _ in tags { link.publish(AmqpReadAhead.body, to: "", key: "q") } }
    }

    private func handle(_ link: AmqpLink, event: AmqpLink.Event) {
        switch event {
        case .opened:
            link.call(.declareQueue, fields: .reserved.shortStrings("q").bits(2).long([]))
            link.call(.selectConfirms, fields: AmqpFields().bits(0)) { self.isReady = true }
        case .confirmed(let last, let isMultiple, isStored: true):
            if isMultiple { unconfirmed = unconfirmed.filter { $0 > last } } else { unconfirmed.remove(last) }
        default: break
        }
    }
}
