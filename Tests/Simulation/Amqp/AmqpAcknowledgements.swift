// One worker of AMQP at a single broker acknowledges a message of each of its queues, one in each millisecond: when are their states stored?

import Basics
import Broker
import Log
import Replicas
import Replication

package final class AmqpAcknowledgements {
    private let world = World(seed: 1)
    private let machine: Machine
    private let queues: [String]
    private var tags: [Int] = []

    private init(queueCount: Int) {
        queues = (0..<queueCount).map { "q\($0)" }
        let internet = VirtualInternet(world)
        // Network and disk then add a few milliseconds at most.
        (internet.linkRate, world.poolDelayMax) = (1 << 30, 100)
        machine = Machine(
            world, internet,
            [
                ("martlet.amqp.listeners", "AMQP://node:5672"), ("martlet.amqp.guest.remote", "true"),
                ("share.coordinator.state.topic.num.partitions", "1"), ("share.coordinator.state.topic.replication.factor", "1"),
                ("share.coordinator.state.topic.min.isr", "1"),
            ])
    }

    /// Returns the milliseconds from the first acknowledgement until the log has the first state, and until it has one for each queue.
    /// Returns nil if the messages are not delivered, or the states not stored.
    package static func waits(queueCount: Int) -> (first: Int64, last: Int64)? {
        let one = AmqpAcknowledgements(queueCount: queueCount)
        let world = one.world
        one.machine.start()
        guard world.run(seconds: 60, until: { one.machine.hasStarted && one.machine.isServing }) else { return nil }
        let link = AmqpLink("worker", to: one.machine, onEvent: one.handle)
        guard world.run(seconds: 60, until: { one.tags.count == queueCount }) else { return nil }
        world.pass(seconds: 1)
        let (start, formerCount) = (world.now, one.storedCount)
        for (index, tag) in one.tags.enumerated() {
            link.after(Int64(index) * 1_000_000) { link.send(.ack, AmqpFields().number(tag, width: 8).bits(0)) }
        }
        guard world.run(seconds: 5, until: { one.storedCount > formerCount }) else { return nil }
        let first = world.now
        guard world.run(seconds: 5, until: { one.storedCount >= formerCount + Int64(queueCount) }) else { return nil }
        return ((first - start) / 1_000_000, (world.now - start) / 1_000_000)
    }

    /// The records in the log of the states.
    private var storedCount: Int64 {
        machine.broker?.replicas.view.topic("__share_group_state")?.replicas[0]?.log.endOffset.rawValue ?? 0
    }

    private func handle(_ link: AmqpLink, _ event: AmqpLink.Event) {
        switch event {
        case .opened:
            for queue in queues {
                link.call(.declareQueue, .reserved.names(queue).bits(2).long([]))
                link.call(.consume, .reserved.names(queue, "").bits(0).long([]))
                link.publish("job", to: "", key: queue)
            }
        case .delivered(_, let tag, _): tags.append(tag)
        default: break
        }
    }
}
