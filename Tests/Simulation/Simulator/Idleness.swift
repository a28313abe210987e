// Measures metadata log growth on an idle node.

import Basics
import Environment

package enum Idleness {
    /// Bytes by which the metadata log grows in ten idle seconds.
    package static func growth(_ settings: [(key: String, value: String)]) -> Int {
        let simulator = Simulator(seed: 1)
        let machine = Machine(simulator, internet: VirtualInternet(simulator), settings: settings)
        let log = "/data/__cluster_metadata-0/00000000000000000000.log"
        machine.start()
        _ = simulator.run(seconds: 10, until: { machine.hasStarted })
        let before = machine.disk[log]?.count ?? 0
        _ = simulator.run(seconds: 10, until: { false })
        return (machine.disk[log]?.count ?? 0) - before
    }
}
