// Tests how far an AMQP connection reads ahead of stored publishes. See `AmqpReadAhead`.

import Simulation
import Testing

@Suite struct ReadAheadTests {
    @Test func `a connection reads ahead 1 MiB while its queue cannot store messages`() throws {
        let count = try #require(AmqpReadAhead.readCount())
        // A message is charged slightly more bytes than its frames contain.
        #expect(count > (1 << 20) * 19 / 20 && count <= 1 << 20)
    }
}
