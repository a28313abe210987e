// Scripted simulations of offset and producer expiry when the wall clock jumps.

import Simulation
import Testing

@Suite struct ClockJumpTests {
    @Test func `offsets survive a brief wall clock jump of decades`() {
        for (step, offset) in GroupClock.committed() { #expect(offset == 7, "\(step)") }
    }

    @Test func `an idle producer survives a brief wall clock jump of decades`() {
        #expect(GroupClock.repeated() == [0, 0])
    }
}
