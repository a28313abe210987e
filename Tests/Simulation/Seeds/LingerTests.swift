// A stream of AMQP publishes with and without `martlet.amqp.linger.ms`, see `AmqpStream`.

import Simulation
import Testing

@Suite struct LingerTests {
    @Test func `publishes share batches, respect the linger limit and survive leader failures`() {
        let without = AmqpStream.run(perSecond: 10_000, lingerMs: 0)
        let with = AmqpStream.run(perSecond: 10_000, lingerMs: 40)
        let disturbed = AmqpStream.run(perSecond: 10_000, lingerMs: 40, killsBroker: true)
        for outcome in [without, with, disturbed] {
            #expect(outcome.sentCount >= 10_000 && outcome.confirmedCount == outcome.sentCount)
            #expect(outcome.isInOrder)
        }
        #expect(with.batchCount * 3 < without.batchCount * 2, "\(with), \(without)")
        #expect(with.longestWait < without.longestWait + 40_000_000, "\(with), \(without)")
    }
}
