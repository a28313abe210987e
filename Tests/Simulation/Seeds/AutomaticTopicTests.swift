// Tests the settings of auto-created topics.

import Simulation
import Testing

@Suite struct AutomaticTopicTests {
    @Test func `the broker's configuration applies, with the controller's as a fallback`() {
        #expect(AutomaticTopics.shape([("num.partitions", "3"), ("default.replication.factor", "2")]) == [3, 2])
        #expect(AutomaticTopics.shape([("default.replication.factor", "2")]) == [4, 2])
        #expect(AutomaticTopics.shape([]) == [4, 1])
    }
}
