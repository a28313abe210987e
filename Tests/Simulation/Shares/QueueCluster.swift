// What the worlds of whole queues have in common: a controller, `n1`, and three brokers, `n2` to `n4`.

import Basics
import Broker
import ClusterImage

final class QueueCluster {
    let world: World
    let internet: VirtualInternet
    let machines: [Machine]

    init(seed: UInt64, settings: (_ node: String) -> [(key: String, value: String)]) {
        let world = World(seed: seed)
        let internet = VirtualInternet(world)
        (self.world, self.internet) = (world, internet)
        machines = (1...4).map { Machine(world, internet, QueueCluster.settings($0) + settings("n\($0)"), name: "n\($0)") }
    }

    private static func settings(_ id: Int) -> [(key: String, value: String)] {
        [
            ("node.id", "\(id)"), ("cluster.id", "5L6g3nShT-eMCtK--X86sw"), ("process.roles", id == 1 ? "controller" : "broker"),
            ("listeners", id == 1 ? "CONTROLLER://n1:9093" : "PLAINTEXT://n\(id):9092"),
            ("controller.listener.names", "CONTROLLER"), ("controller.quorum.voters", "1@n1:9093"),
            // By default a topic that is made early has as many replicas as there are brokers by then.
            ("share.coordinator.state.topic.replication.factor", "3"), ("share.coordinator.state.topic.min.isr", "2"),
        ]
    }

    var brokers: [Machine] { Array(machines.dropFirst()) }
    /// As the controller has it.
    var image: ClusterImage? { machines[0].broker?.image }
    var isInSync: Bool { image?.topics.values.allSatisfy { $0.partitions.values.allSatisfy { $0.inSync.count == 3 } } ?? false }

    /// Returns whether all nodes have started.
    func start() -> Bool {
        for machine in machines { machine.start() }
        return world.run(seconds: 60) { self.machines.allSatisfy(\.hasStarted) }
    }

    /// The broker that leads the first partition.
    func leader(of topic: String) -> Machine? {
        machines.first { "n\(image?.topic(named: topic)?.partitions[0]?.leader.rawValue ?? -1)" == $0.name }
    }

    /// Closes the ways in both directions for `duration` nanoseconds.
    func separate(_ machine: Machine, from others: [Machine], for duration: Int64 = 600_000_000_000) {
        for other in others where other !== machine {
            internet.close(from: machine.name, to: other.name, for: duration)
            internet.close(from: other.name, to: machine.name, for: duration)
        }
    }

    func outcome(_ violations: [String]) -> ProduceAndFetch.SimulationOutcome {
        ProduceAndFetch.SimulationOutcome(
            violations: violations, trace: world.trace, traceHash: world.traceHash, events: world.eventCount,
            simulatedSeconds: Double(world.now) / 1e9)
    }
}

extension World {
    /// Tries `action` each second, for two minutes. Returns whether it has succeeded.
    func repeated(_ action: () -> Bool) -> Bool {
        for _ in 0..<120 {
            if action() { return true }
            pass(seconds: 1)
        }
        return false
    }

    func pass(seconds: Int64) { _ = run(seconds: seconds) { false } }
}
