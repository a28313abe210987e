// Simulates a metadata log follower that cannot write, and so can no longer track the cluster's state.

import Basics
import Broker
import Environment

package enum MetadataFailure {
    /// Returns whether the follower and the leader have halted a few seconds after the follower's disk failed or filled
    /// up.
    package static func follower(isFull: Bool) -> (ended: Bool, otherEnded: Bool)? {
        let simulator = Simulator(seed: 3)
        let internet = VirtualInternet(simulator)
        let machines = (1...2).map { id in
            Machine(
                simulator, internet: internet,
                settings: [
                    ("node.id", "\(id)"), ("cluster.id", "5L6g3nShT-eMCtK--X86sw"), ("process.roles", "controller"),
                    ("listeners", "CONTROLLER://n\(id):9093"), ("controller.listener.names", "CONTROLLER"),
                    ("controller.quorum.voters", "1@n1:9093,2@n2:9093"), ("metadata.max.idle.interval.ms", "200"),
                ], name: "n\(id)")
        }
        for machine in machines { machine.start() }
        func leader() -> Machine? { machines.first { $0.broker?.isActiveController ?? false } }
        guard simulator.run(seconds: 60, until: { leader() != nil && machines.allSatisfy(\.hasStarted) }),
            let leading = leader(), let following = machines.first(where: { $0 !== leading })
        else { return nil }
        following.disk.faults.change(below: "/data") { volume in
            if isFull { volume.capacity = following.disk.used("/data") } else { volume.failsWrites = true }
        }
        _ = simulator.run(seconds: 5, until: { following.hasHalted })
        return (following.hasHalted, leading.hasHalted)
    }
}
