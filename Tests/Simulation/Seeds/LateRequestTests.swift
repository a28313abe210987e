// Tests requests that their clients have abandoned.

import Simulation
import Testing

@Suite struct LateRequestTests {
    @Test(arguments: LateRequests.End.allCases, [true, false])
    func `an abandoned request is not executed when the controller is reachable again`(
        end: LateRequests.End, noticesSilence: Bool
    ) {
        for (seed, controllers) in [(1, 1), (2, 3)] as [(UInt64, Int)] {
            let loss = LateRequests.loss(seed: seed, end: end, controllers: controllers, noticesSilence: noticesSilence)
            #expect(loss == nil, "seed \(seed)")
        }
    }

    @Test(arguments: [1, 2] as [UInt64])
    func `a retried deletion does not delete a recreated topic`(seed: UInt64) {
        #expect(LateRequests.lossByRepetition(seed: seed) == nil)
    }
}
