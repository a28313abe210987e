// Golden-file tests of reassignments and leader changes. The `Transcripts` directory holds the expected records and
// responses for each scenario.

import TestKit
import Testing

@Suite struct TranscriptTests {
    @Test func `reassignment from two to three brokers`() throws {
        var controller = try ControllerTranscript(
            "A partition gets a third replica, whose broker restarts meanwhile.", brokers: 3, replicas: [1, 2])
        try controller.reassign(to: [1, 2, 3])
        try controller.expireSession(of: 3)
        try controller.register(3)
        try controller.heartbeat(3)
        try controller.alterIsr([1, 2, 3])
        try controller.text.compare(with: "reassignment-from-two-to-three-brokers")
    }

    @Test func `reassignment away from the leader`() throws {
        var controller = try ControllerTranscript(
            "A partition moves to other brokers. The old replicas are removed when all new ones are in sync.",
            brokers: 4, replicas: [1, 2])
        try controller.reassign(to: [3, 4])
        try controller.alterIsr([1, 2, 3])
        try controller.alterIsr([1, 2, 3, 4])
        try controller.text.compare(with: "reassignment-away-from-the-leader")
    }

    @Test func `fenced broker rejoins`() throws {
        var controller = try ControllerTranscript(
            "A leader is silent for its session timeout, and comes back. It leads again after a preferred election.",
            brokers: 3, replicas: [1, 2, 3])
        try controller.expireSession(of: 1)
        try controller.register(1)
        try controller.heartbeat(1)
        try controller.alterIsr([2, 3, 1])
        try controller.electPreferred()
        try controller.text.compare(with: "broker-fenced-and-back")
    }

    @Test func `controlled shutdown`() throws {
        var controller = try ControllerTranscript(
            "A leader shuts down: first its leaderships move, and it stops when the other brokers know the new leaders.",
            brokers: 3, replicas: [1, 2, 3])
        try controller.heartbeat(1, wantsShutdown: true)
        try controller.heartbeat(1, wantsShutdown: true)
        try controller.heartbeat(1, wantsShutdown: true, othersCaughtUp: true)
        try controller.text.compare(with: "controlled-shutdown")
    }

    @Test func `last in-sync replica lost`() throws {
        var controller = try ControllerTranscript(
            "All replicas are lost one by one. Replicas that left below min.insync.replicas are eligible leaders (KIP-966).",
            brokers: 3, replicas: [1, 2, 3], ["min.insync.replicas": "2"])
        for broker in Int32(1)...3 { try controller.expireSession(of: broker) }
        for broker in Int32(1)...2 {
            try controller.register(broker)
            try controller.heartbeat(broker)
        }
        try controller.text.compare(with: "last-in-sync-replica-lost")
    }
}
