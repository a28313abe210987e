// Tests a stream of AMQP publishes with and without `martlet.amqp.linger.ms`. See `AmqpStream`.

import Simulation
import Testing

@Suite struct LingerTests {
    @Test func `publishes share batches, respect the linger limit and survive leader failures`() {
        let withoutLinger = AmqpStream.run(perSecond: 10_000, lingerMs: 0)
        let withLinger = AmqpStream.run(perSecond: 10_000, lingerMs: 40)
        let withBrokerFailure = AmqpStream.run(perSecond: 10_000, lingerMs: 40, killsBroker: true)
        for outcome in [withoutLinger, withLinger, withBrokerFailure] {
            #expect(outcome.sentCount >= 10_000 && outcome.confirmedCount == outcome.sentCount)
            #expect(outcome.isInOrder)
        }
        #expect(withLinger.batchCount * 3 < withoutLinger.batchCount * 2, "\(withLinger), \(withoutLinger)")
        #expect(withLinger.longestWait < withoutLinger.longestWait + 40_000_000, "\(withLinger), \(withoutLinger)")
    }
}
