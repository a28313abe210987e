// Simulates a shutdown request at each point of broker startup.

import Basics
import Environment

/// Starts nodes and stops each after a few events more than the one before.
package enum StopDuringStart {
    /// Returns violations: a shutdown that hangs, or a node that does not start afterward.
    package static func run(seed: UInt64) -> [String] {
        var violations: [String] = []
        for events in 0..<120 {
            let simulator = Simulator(seed: seed)
            let internet = VirtualInternet(simulator)
            let machine = Machine(simulator, internet: internet)
            machine.start()
            _ = simulator.run(seconds: 60, maxEvents: events, until: { machine.isServing })
            machine.stop()
            if let failure = machine.failure { violations.append("after \(events) events: \(failure)") }
            machine.start()
            if !simulator.run(seconds: 60, until: { machine.isServing }) {
                violations.append("after \(events) events: does not serve again")
            }
        }
        return violations
    }
}
