// What becomes of requests that their clients have given up.

import Simulation
import Testing

@Suite struct LateRequestTests {
    @Test(arguments: LateRequests.End.allCases, [true, false])
    func `what a client has given up is not done when the way to the controller is open again`(
        end: LateRequests.End, noticesSilence: Bool
    ) {
        for (seed, controllers) in [(1, 1), (2, 3)] as [(UInt64, Int)] {
            let loss = LateRequests.loss(seed: seed, end, controllers: controllers, noticesSilence: noticesSilence)
            #expect(loss == nil, "seed \(seed)")
        }
    }

    @Test(arguments: [1, 2] as [UInt64])
    func `a deletion that is sent again spares a topic that was made anew`(seed: UInt64) {
        #expect(LateRequests.lossByRepetition(seed: seed) == nil)
    }
}
