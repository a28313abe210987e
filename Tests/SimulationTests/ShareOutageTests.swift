// Work queues whose brokers cannot reach each other, see `ShareOutage`, `QueueWorld` and `AmqpWorld`.

import Simulation
import Testing

@Suite struct ShareOutageTests {
    @Test(arguments: 1..<10) func `a queue loses no job in an outage, and repeats none that is done`(seed: UInt64) {
        let outcome = ShareOutage.run(seed: seed)
        #expect(outcome.violations.isEmpty, "seed \(seed): \(outcome.violations.first ?? "")")
    }

    @Test(arguments: 1...12) func `a queue keeps its word while its brokers fail`(seed: UInt64) {
        let outcome = QueueWorld.run(seed: seed)
        #expect(outcome.violations.isEmpty, "seed \(seed): \(outcome.violations.first ?? "")")
    }

    @Test(arguments: 1...24) func `queues of AMQP keep their word while their brokers fail`(seed: UInt64) {
        let outcome = AmqpWorld.run(seed: seed)
        #expect(outcome.violations.isEmpty, "seed \(seed): \(outcome.violations.first ?? "")")
    }
}
