import Basics
import ClusterImage
import Groups
import KafkaProtocol
import Testing

/// Tests regex subscriptions.
@Suite struct ConsumerPatternTests {
    private let a = ConsumerHarness.id(0)
    private let b = ConsumerHarness.id(1)

    private func patterns(_ harness: ConsumerHarness) -> [String: Set<String>] {
        harness.group.patterns.mapValues(\.topics)
    }

    @Test func `a regex is resolved asynchronously and assigned on the next heartbeat`() {
        let harness = ConsumerHarness()
        let response = harness.join("m1", [], pattern: "a|c")
        // As in Kafka, the member has no partitions in its first epoch.
        #expect(response.memberEpoch == 1 && response.partitions == [:])
        #expect(harness.records.map(\.summary) == ["member m1", "current m1 1"])
        #expect(harness.group.nextDeadline.map { $0 <= harness.now } == true)
        harness.records = []
        harness.tick()
        #expect(harness.records.map(\.summary) == ["pattern a|c", "epoch 2"])
        #expect(patterns(harness) == ["a|c": ["a"]])
        #expect(harness.group.isSubscribed(to: "a") && !harness.group.isSubscribed(to: "b"))
        let next = harness.heartbeat("m1", 1)
        #expect(next.memberEpoch == 2 && next.partitions == [a: [0, 1, 2]])
    }

    @Test func `an empty regex means no regex subscription`() {
        let harness = ConsumerHarness()
        #expect(harness.join("m1", ["a"], pattern: "").partitions == [a: [0, 1, 2]])
        #expect(harness.group.nextDeadline != Instant(nanoseconds: .min))
    }

    @Test func `a join with an invalid regex is rejected`() {
        let harness = ConsumerHarness()
        let response = harness.join("m1", [], pattern: "a(?=b)")
        #expect(response.errorCode == .invalidRegularExpression)
        #expect(
            response.errorMessage
                == "SubscribedTopicRegex `a(?=b)` is not a valid regular expression: invalid or unsupported Perl "
                + "syntax."
        )
        #expect(harness.group.isEmpty)
    }

    @Test func `name and regex subscriptions are combined`() {
        let harness = ConsumerHarness()
        #expect(harness.join("m1", ["b"], pattern: "a").partitions == [b: [0, 1, 2]])
        harness.tick()
        #expect(harness.heartbeat("m1", 2).partitions == [a: [0, 1, 2], b: [0, 1, 2]])
    }

    @Test func `a new topic is matched no sooner than ten seconds after the last resolution`() {
        let harness = ConsumerHarness(topics: [("a", 1)])
        _ = harness.join("m1", [], pattern: ".*")
        harness.wait(.seconds(1))
        _ = harness.heartbeat("m1", 1)
        harness.change { ConsumerHarness.add(b, "b", 1, to: &$0) }
        _ = harness.heartbeat("m1", 2)
        harness.wait(.seconds(5))
        #expect(patterns(harness) == [".*": ["a"]])
        harness.wait(.seconds(5))
        _ = harness.heartbeat("m1", 2)
        harness.wait(.seconds(1))
        #expect(patterns(harness) == [".*": ["a", "b"]])
        #expect(harness.heartbeat("m1", 2).partitions == [a: [0], b: [0]])
    }

    @Test func `regexes are refreshed periodically`() {
        let harness = ConsumerHarness()
        harness.settings.regexRefreshInterval = .seconds(60)
        _ = harness.join("m1", [], pattern: "a")
        harness.wait(.seconds(1))
        _ = harness.heartbeat("m1", 1)
        harness.records = []
        for _ in 0..<70 {
            harness.wait(.seconds(1))
            _ = harness.heartbeat("m1", 2)
        }
        #expect(harness.records.map(\.summary) == ["pattern a"])
        #expect(harness.group.epoch == 2)
    }

    @Test func `an already resolved regex is reused`() {
        let harness = ConsumerHarness(topics: [("a", 2)])
        _ = harness.join("m1", [], pattern: "a")
        harness.wait(.seconds(1))
        _ = harness.heartbeat("m1", 1)
        harness.records = []
        let second = harness.join("m2", [], pattern: "a")
        #expect(second.memberEpoch == 3)
        #expect(harness.records.map(\.summary).contains("epoch 3"))
    }

    @Test func `a regex is removed with its last subscriber`() {
        let harness = ConsumerHarness()
        _ = harness.join("m1", [], pattern: "a")
        _ = harness.join("m2", [], pattern: "a")
        harness.wait(.seconds(1))
        _ = harness.heartbeat("m1", -1)
        #expect(patterns(harness) == ["a": ["a"]])
        harness.records = []
        _ = harness.heartbeat("m2", -1)
        #expect(harness.records.map(\.summary).prefix(4) == ["-current m2", "-target m2", "-member m2", "-pattern a"])
        #expect(!harness.group.isSubscribed(to: "a"))
    }

    @Test func `a new regex replaces the member's previous regex`() {
        let harness = ConsumerHarness()
        _ = harness.join("m1", [], pattern: "a")
        harness.wait(.seconds(20))
        _ = harness.heartbeat("m1", 1)
        harness.records = []
        let response = harness.send {
            $0.memberId = "m1"
            $0.memberEpoch = 2
            $0.subscribedTopicRegex = "b"
        }
        // The old partitions are revoked immediately, before the new regex is resolved.
        #expect(response.memberEpoch == 2 && response.partitions == [:])
        #expect(harness.records.map(\.summary) == ["member m1", "-pattern a", "current m1 2"])
        harness.tick()
        #expect(harness.heartbeat("m1", 2, owned: [:]).partitions == [b: [0, 1, 2]])
    }

    @Test func `regexes also match internal topics`() {
        let harness = ConsumerHarness(topics: [("__consumer_offsets", 1), ("a", 1)])
        _ = harness.join("m1", [], pattern: ".*")
        harness.tick()
        #expect(patterns(harness) == [".*": ["__consumer_offsets", "a"]])
    }

    @Test func `a large regex resolution spans several ticks and is written in one batch`() {
        let harness = ConsumerHarness(topics: [])
        for index in 0..<9000 { ConsumerHarness.add(ConsumerHarness.id(index), "t\(index)", 0, to: &harness.image) }
        for member in 0..<5 { _ = harness.join("m\(member)", [], pattern: "t[0-9]{0,9}\(member)") }
        harness.records = []
        // The first resolution covers only the first regex. The next heartbeat after ten seconds resolves the rest.
        harness.wait(.seconds(11))
        #expect(harness.records.count { $0.summary.hasPrefix("pattern") } == 1)
        _ = harness.heartbeat("m0", 1)
        harness.records = []
        var ticks = 0
        while harness.records.isEmpty, harness.group.nextDeadline.map({ $0 <= harness.now }) == true {
            harness.tick()
            ticks += 1
        }
        #expect(ticks > 1)
        #expect(harness.records.count { $0.summary.hasPrefix("pattern") } == 5)
        #expect(harness.records.last?.summary == "epoch 3")
        #expect(patterns(harness)["t[0-9]{0,9}3"]?.count == 900)
    }

    @Test func `regexes that are slow to compile take one tick each, even without topics`() {
        let harness = ConsumerHarness(topics: [])
        for member in 0..<5 {
            _ = harness.join("m\(member)", [], pattern: String(repeating: "a?", count: 1990) + "\(member)")
        }
        harness.wait(.seconds(11))
        _ = harness.heartbeat("m0", 1)
        harness.records = []
        var ticks = 0
        while harness.records.isEmpty, harness.group.nextDeadline.map({ $0 <= harness.now }) == true {
            harness.tick()
            ticks += 1
        }
        #expect(ticks >= 4 && harness.records.count { $0.summary.hasPrefix("pattern") } == 5)
    }
}
