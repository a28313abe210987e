// When a broker stores the acknowledgements of AMQP, see `AmqpAcknowledgements`.

import Simulation
import Testing

@Suite struct StoreRoundTests {
    @Test(arguments: zip([2, 20, 60], [Int64(20), 80, 200]))
    func `acknowledgements are stored together, after 4 ms for each queue but within 20 to 200 ms`(queueCount: Int, wait: Int64)
        throws
    {
        let waits = try #require(AmqpAcknowledgements.waits(queueCount: queueCount))
        #expect(waits.first >= wait && waits.last < wait + 10, "\(waits)")
    }
}
