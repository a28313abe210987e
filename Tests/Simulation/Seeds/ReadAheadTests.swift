// Tests how far an AMQP connection reads ahead of stored publishes. See `AmqpReadAhead`.

import Simulation
import Testing

@Suite struct ReadAheadTests {
    @Test func `a connection reads ahead 448 KiB for one queue and 1 MiB for several`() {
        let counts = AmqpReadAhead.readCounts(queueCounts: [1, 2, 1])
        #expect(counts.count == 3)
        // A message is charged slightly more bytes than its frames contain.
        for (count, limit) in zip(counts, [448 << 10, 1 << 20, 448 << 10]) {
            #expect(count > limit * 19 / 20 && count <= limit, "\(counts)")
        }
    }
}
