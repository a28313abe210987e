// A stream of AMQP publishes with and without `martlet.amqp.linger.ms`, see `AmqpStream`.

import Simulation
import Testing

@Suite struct LingerTests {
    @Test func `a stream shares batches, waits no longer than it may, and outlives the leaders of its queues`() {
        let (without, with) = (AmqpStream.run(perSecond: 10_000, lingerMs: 0), AmqpStream.run(perSecond: 10_000, lingerMs: 40))
        let disturbed = AmqpStream.run(perSecond: 10_000, lingerMs: 40, hasDeath: true)
        for outcome in [without, with, disturbed] {
            #expect(outcome.sentCount >= 10_000 && outcome.confirmedCount == outcome.sentCount)
            #expect(outcome.isInOrder)
        }
        #expect(with.batchCount * 3 < without.batchCount * 2, "\(with), \(without)")
        #expect(with.longestWait < without.longestWait + 40_000_000, "\(with), \(without)")
    }
}
