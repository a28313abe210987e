// Golden-file tests of rebalances. The `Transcripts` directory holds the expected records and responses for each
// scenario.

import TestKit
import Testing

@Suite struct TranscriptTests {
    @Test func `classic join`() throws {
        let group = GroupTranscript(
            "A second member joins a classic group: both get a new generation, and the leader assigns.")
        group.join("A")
        group.join("A")
        group.sync("A", 1, ["A": "t-0 t-1 t-2 t-3"])
        group.join("B")
        group.join("B")
        group.heartbeat("A", 1)
        group.join("A")
        group.sync("B", 2)
        group.sync("A", 2, ["A": "t-0 t-1", "B": "t-2 t-3"])
        try group.text.compare(with: "classic-join")
    }

    @Test func `classic leave`() throws {
        let group = GroupTranscript("The leader of a classic group leaves, and later the last member falls silent.")
        group.join("A")
        group.join("A")
        group.join("B")
        group.join("B")
        group.join("A")
        group.sync("B", 2)
        group.sync("A", 2, ["A": "t-0 t-1", "B": "t-2 t-3"])
        group.leave("A")
        group.heartbeat("B", 2)
        group.join("B")
        group.sync("B", 3, ["B": "t-0 t-1 t-2 t-3"])
        group.wait(.seconds(11))
        try group.text.compare(with: "classic-leave")
    }

    @Test func `static member rejoins`() throws {
        let group = GroupTranscript(
            "A static member restarts within its session timeout: it keeps its assignment, and its old member id is fenced."
        )
        group.join("A", instance: "i")
        group.sync("A", 1, ["A": "t-0 t-1 t-2 t-3"])
        group.join("A again", instance: "i", isRestart: true)
        group.sync("A again", 1)
        group.heartbeat("A", 1, instance: "i")
        try group.text.compare(with: "static-member-back")
    }

    @Test func `consumer group member takes over a partition`() throws {
        let group = GroupTranscript(
            "A second member joins a consumer group (KIP-848). It gets its partitions when the first has revoked them.")
        group.consumerHeartbeat("A", 0)
        group.consumerHeartbeat("B", 0)
        group.consumerHeartbeat("A", 2)
        group.consumerHeartbeat("B", 3)
        group.consumerHeartbeat("A", 2, owned: [0, 1])
        group.consumerHeartbeat("B", 3)
        try group.text.compare(with: "consumer-group-member-takes-over-a-partition")
    }

    @Test func `offset commit fenced by an epoch`() throws {
        let group = GroupTranscript(
            "A member commits in an old member epoch: that counts for partitions that it had in that epoch already (KIP-1251)."
        )
        group.consumerHeartbeat("A", 0)
        group.commit("A", offset: 5, partition: 0, 2)
        group.consumerHeartbeat("B", 0)
        group.consumerHeartbeat("A", 2)
        group.commit("A", offset: 6, partition: 3, 2)
        group.consumerHeartbeat("A", 2, owned: [0, 1])
        group.commit("A", offset: 7, partition: 0, 2)
        group.commit("A", offset: 7, partition: 3, 2)
        group.commit("A", offset: 8, partition: 0, 9)
        try group.text.compare(with: "offset-commit-fenced-by-an-epoch")
    }

    @Test func `streams group starts`() throws {
        let group = GroupTranscript(
            "Two instances of a streams application start (KIP-1071). They get tasks after the initial delay, when the internal topics exist."
        )
        group.streamsHeartbeat("A", 0)
        group.createTopic("c", 4)
        group.createTopic("r", 4)
        group.streamsHeartbeat("B", 0)
        group.wait(.seconds(3))
        group.streamsHeartbeat("A", 1)
        group.streamsHeartbeat("B", 1)
        try group.text.compare(with: "streams-group-begins")
    }

    @Test func `streams standby takes over`() throws {
        let group = GroupTranscript(
            "A second instance joins a streams group with one standby. Later the first one is killed, and the standbys become active."
        )
        group.coordinator.configure("g", "streams.num.standby.replicas", "1")
        group.coordinator.configure("g", "streams.initial.rebalance.delay.ms", "0")
        for name in ["c", "r"] { group.coordinator.createTopic(name, 4) }
        group.streamsHeartbeat("A", 0)
        group.wait(.seconds(5))
        group.streamsHeartbeat("B", 0)
        group.streamsHeartbeat("A", 2)
        group.streamsHeartbeat("A", 2, reportsTasks: true)
        group.wait(.seconds(30))
        group.streamsHeartbeat("B", 3, reportsTasks: true)
        group.wait(.seconds(15))
        group.streamsHeartbeat("B", 3, reportsTasks: true)
        try group.text.compare(with: "streams-standby-takes-over")
    }

    @Test func `streams threads share no task`() throws {
        let group = GroupTranscript(
            "A second thread of one process joins a streams group. It gets no standbys, and waits until the first one has closed its tasks."
        )
        group.coordinator.configure("g", "streams.num.standby.replicas", "1")
        group.coordinator.configure("g", "streams.initial.rebalance.delay.ms", "0")
        for name in ["c", "r"] { group.coordinator.createTopic(name, 4) }
        group.streamsHeartbeat("A", 0, process: "one")
        group.streamsHeartbeat("B", 0, process: "one")
        group.wait(.seconds(1))
        group.streamsHeartbeat("B", 2)
        group.streamsHeartbeat("A", 2)
        group.streamsHeartbeat("A", 2, reportsTasks: true)
        group.streamsHeartbeat("B", 3)
        try group.text.compare(with: "streams-threads-share-no-task")
    }
}
