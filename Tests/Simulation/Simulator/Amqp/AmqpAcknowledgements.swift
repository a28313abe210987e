// Measures how soon a single broker persists share state when an AMQP consumer acknowledges one message from each of
// its queues, one per millisecond.

import Basics
import Broker
import Log
import Partitions
import ReplicaManagement

package final class AmqpAcknowledgements {
    private let simulator = Simulator(seed: 1)
    private let machine: Machine
    private let queues: [String]
    private var tags: [Int] = []

    private init(queueCount: Int) {
        queues = (0..<queueCount).map { "q\($0)" }
        let internet = VirtualInternet(simulator)
        // Network and disk then add a few milliseconds at most.
        internet.linkRate = 1 << 30
        simulator.maxPoolDelay = 100
        machine = Machine(
            simulator, internet: internet,
            settings: [
                ("martlet.amqp.listeners", "AMQP://node:5672"), ("martlet.amqp.guest.remote", "true"),
                ("share.coordinator.state.topic.num.partitions", "1"),
                ("share.coordinator.state.topic.replication.factor", "1"),
                ("share.coordinator.state.topic.min.isr", "1"),
            ])
    }

    /// Returns the milliseconds from the first acknowledgement until the log has the first state, and until it has one
    /// for each queue. Returns nil if the messages are not delivered, or the states not stored.
    package static func persistDelays(queueCount: Int) -> (first: Int64, last: Int64)? {
        let scenario = AmqpAcknowledgements(queueCount: queueCount)
        let simulator = scenario.simulator
        scenario.machine.start()
        guard simulator.run(seconds: 60, until: { scenario.machine.hasStarted && scenario.machine.isServing }) else {
            return nil
        }
        let link = AmqpLink("worker", to: scenario.machine, onEvent: scenario.handle)
        guard simulator.run(seconds: 60, until: { scenario.tags.count == queueCount }) else { return nil }
        simulator.pass(seconds: 1)
        // A flush period that ends among the first few acknowledgements would rightly flush them alone.
        let period: Int64 = 20_000_000
        let start = (simulator.now / period + 1) * period
        let formerCount = scenario.storedCount
        for (index, tag) in scenario.tags.enumerated() {
            link.after(start - simulator.now + Int64(index) * 1_000_000) {
                link.send(.ack, fields: AmqpFields().number(tag, width: 8).bits(0))
            }
        }
        guard simulator.run(seconds: 5, until: { scenario.storedCount > formerCount }) else { return nil }
        let first = simulator.now
        guard simulator.run(seconds: 5, until: { scenario.storedCount >= formerCount + Int64(queueCount) }) else {
            return nil
        }
        return ((first - start) / 1_000_000, (simulator.now - start) / 1_000_000)
    }

    /// The number of records in the share state log.
    private var storedCount: Int64 {
        machine.broker?.replicas.view.topic("__share_group_state")?.replicas[0]?.log.endOffset.rawValue ?? 0
    }

    private func handle(_ link: AmqpLink, event: AmqpLink.Event) {
        switch event {
        case .opened:
            for queue in queues {
                link.call(.declareQueue, fields: .reserved.shortStrings(queue).bits(2).long([]))
                link.call(.consume, fields: .reserved.shortStrings(queue, "").bits(0).long([]))
                link.publish("job", to: "", key: queue)
            }
        case .delivered(_, let tag, _): tags.append(tag)
        default: break
        }
    }
}
