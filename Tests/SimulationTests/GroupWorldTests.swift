// What must be true of groups in worlds that are made for one thing.

import Simulation
import Testing

@Suite struct GroupWorldTests {
    @Test func `offsets stay though the wall clock is decades ahead for some seconds`() {
        for (step, offset) in GroupClock.committed() { #expect(offset == 7, "\(step)") }
    }

    @Test func `an idle producer is known though the wall clock is decades ahead for some seconds`() {
        #expect(GroupClock.repeated() == [0, 0])
    }
}
