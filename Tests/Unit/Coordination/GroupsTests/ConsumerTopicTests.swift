import Basics
import ClusterImage
import Groups
import KafkaProtocol
import Patterns
import Testing

/// Tests subscription regexes and the topic metadata hash.
@Suite struct ConsumerTopicTests {
    private func matches(_ pattern: String, _ topic: String) throws -> Bool { try NamePattern(pattern).matches(topic) }

    @Test func `a regex must match the entire topic name`() throws {
        #expect(try matches("foo", "foo"))
        #expect(try !matches("foo", "foo-bar"))
        #expect(try matches("foo.*", "foo-bar"))
        #expect(try matches("(^ck-.*)", "ck-1"))
        #expect(try matches("a|bc", "bc"))
        #expect(try !matches("a|b", "bc"))
        #expect(try !matches("", "a"))
        #expect(try matches("t[0-9]*3", "t133"))
        #expect(try !matches("t[0-9]*3", "t134"))
        #expect(try !matches("a|ab", "abc"))
    }

    @Test(arguments: [
        ("[a-c]+", "abc", true), ("[^a-c]+", "abd", false), ("[]a]+", "]a", true), ("[[:alpha:]]+", "ab", true),
        ("[[:^alpha:]]+", "12", true), ("[\\d.-]+", "1.2-3", true), ("a{2,3}", "aa", true), ("a{2,3}", "aaaa", false),
        ("a{,3}", "a{,3}", true), ("a{ 1,2}", "aa", false), ("x{}", "x{}", true), ("(?i)FOO", "foo", true),
        ("(?i:F)oo", "foo", true), ("(?P<n>f)oo", "foo", true), ("(?<n>f)oo", "foo", true), ("\\x66oo", "foo", true),
        ("\\x{66}oo", "foo", true), ("\\146oo", "foo", true), ("\\Qa.b\\E", "a.b", true), ("\\Qa.b\\E", "axb", false),
        ("\\pL+", "abc", true), ("\\p{Greek}+", "abc", false), ("a.*?b", "aXXb", true), ("^*foo$", "foo", true),
        ("\\bfoo\\b", "foo", true), ("\\Afoo\\z", "foo", true), ("a_b", "a_b", true), ("a\\-b", "a-b", true),
        ("(a|ab)(c|bcd)(d*)", "abcd", true), ("a#b", "a#b", true), ("(?:a b)", "a b", true),
    ])
    func `regexes follow RE2 semantics`(pattern: String, topic: String, expected: Bool) throws {
        #expect(try matches(pattern, topic) == expected)
    }

    @Test(arguments: [
        "(a)\\1", "\\1", "(?=a)", "(?!a)", "(?<=a)", "(?<!a)", "(?>a)", "a++", "a*+", "a?+", "a{1}+", "(?R)", "(?1)",
        "(?&n)", "(?P>n)", "(?P=n)", "(?C)", "(?#x)", "(?|a)", "(*ANY)a", "(*UTF)", "\\k<n>", "\\g1", "\\K", "\\R",
        "\\X", "\\G", "\\Z", "\\h", "\\N", "\\C", "\\cA", "\\e", "\\E", "(", ")", "(a", "a)", "[", "[a", "[z-a]", "*",
        "+a", "|*", "a{1001}", "a{2,1}", "\\", "[[:nope:]]", "[[:<:]]", "(?x)a", "(?^i)a", "(?i", "(?-)a", "(?P<>a)",
        "(?P<a", "a**", "\\x", "\\xg0", "\\x{110000}", "\\p{", "\\p{Nope}", "[\\b]", "[a-\\d]", "(?(1)a)",
    ])
    func `rejects regexes that RE2 rejects`(pattern: String) {
        #expect(throws: PatternError.self) { _ = try NamePattern(pattern) }
    }

    @Test func `a pathological regex finishes quickly`() throws {
        let name = String(repeating: "a", count: 249)
        #expect(try matches("(a+)+", name))
        #expect(try !matches("(a+)+b", name))
        #expect(try !matches("(a|aa)+(a|aa)+(a|aa)+b", name))
        #expect(try !matches("(.*)(.*)(.*)(.*)(.*)[^a]", name))
    }

    @Test func `an alternation of long names matches in steps bounded by its size`() throws {
        let names = (0..<500).map { "shop-\($0)-" + String(repeating: "x", count: 30) }
        let list = try NamePattern(names.joined(separator: "|"))
        #expect(names.allSatisfy(list.matches) && !list.matches("shop-0-"))
        let optional = try NamePattern(String(repeating: ".?", count: 1300))
        #expect(optional.steps(for: "abc") > 2600 && optional.steps(for: "abcdefg") == 2 * optional.steps(for: "abc"))
    }

    @Test(arguments: [
        ("\\PL", 40), ("a?", 2000), ("x{0,1000}", 1), ("[(]{36}", 500), ("(|a){100}", 18), ("(a?[(])(?i){100}", 18),
    ])
    func `a regex that would be slow to compile is rejected`(part: String, maxCount: Int) {
        func reason(_ count: Int) -> String? {
            do throws(PatternError) {
                _ = try NamePattern(String(repeating: part, count: count))
                return nil
            } catch {
                return error.reason
            }
        }
        let tooComplex = "expression has too many repetitions, alternatives or Unicode classes"
        #expect(reason(1) == nil && reason(maxCount) != tooComplex && reason(maxCount + 1) == tooComplex)
    }

    @Test func `an oversized regex is rejected`() {
        #expect(throws: PatternError.self) {
            _ = try NamePattern(String(repeating: "a", count: NamePattern.lengthLimit + 1))
        }
        #expect(throws: PatternError.self) { _ = try NamePattern("((a{1000}){1000}){1000}") }
        #expect(throws: PatternError.self) { _ = try NamePattern(String(repeating: "(", count: 20_000)) }
    }

    @Test func `xxHash matches the reference test vectors`() {
        // The input generator and expected hashes come from the reference implementation's tests.
        var byte: UInt64 = 2_654_435_761
        var buffer: [UInt8] = []
        for _ in 0..<2367 {
            buffer.append(UInt8(truncatingIfNeeded: byte >> 56))
            byte = byte &* 11_400_714_785_074_694_797
        }
        let expected: [(Int, UInt64)] = [
            (12, 0xa713_daf0_dfbb_77e7), (24, 0xa3fe_70bf_9d35_10eb), (48, 0x397d_a259_ecba_1f11),
            (80, 0xbcde_fbbb_2c47_c90a), (195, 0xcd94_217e_e362_ec3a), (403, 0xcdeb_804d_65c6_dea4),
            (512, 0x617e_4959_9013_cb6b), (2048, 0xdd59_e2c3_a5f0_38e0), (2240, 0x6e73_a905_39cf_2948),
            (2367, 0xcb37_aeb9_e5d3_61ed),
        ]
        for (count, sum) in expected { #expect(Xxh3.hash(Array(buffer.prefix(count))) == sum, "\(count) bytes") }
    }

    @Test func `the topic metadata hash matches Kafka's`() throws {
        // From a `__consumer_offsets` record that Kafka 4.4 wrote for a group subscribed to the topics codec-none and
        // three.
        var image = ClusterImage(clusterId: "c")
        ConsumerHarness.add(try #require(Uuid("L7eQWCtsTlCb3ar3xBA6bg")), "codec-none", 1, to: &image)
        ConsumerHarness.add(try #require(Uuid("dcVHbLulTwWJTHgXlTWc8Q")), "three", 3, to: &image)
        #expect(SubscriptionHash.of(["three", "codec-none", "no-such"], in: image) == -5_929_540_871_432_348_075)
        #expect(SubscriptionHash.of(["no-such"], in: image) == 0)
    }

    @Test func `the topic metadata hash depends on racks and partition counts`() {
        func image(_ partitions: Int32, _ racks: [String?]) -> ClusterImage {
            var image = ClusterImage(clusterId: "c")
            for (index, rack) in racks.enumerated() {
                image.replay(
                    .registerBroker(
                        .init {
                            $0.brokerId = Int32(index)
                            $0.rack = rack
                        }), at: Offset(Int64(index)))
            }
            ConsumerHarness.add(Uuid(high: 1, low: 1), "t", partitions, to: &image)
            return image
        }
        let images = [image(1, [nil]), image(2, [nil]), image(1, ["a"]), image(1, ["b"])]
        #expect(Set(images.map { SubscriptionHash.of(["t"], in: $0) }).count == 4)
    }

    @Test func `a rack change of a broker or member triggers a new target assignment`() {
        let harness = ConsumerHarness(topics: [("a", 2)])
        let topic = ConsumerHarness.id(0)
        func heartbeat(_ member: String, _ epoch: Int32, rack: String?) {
            _ = harness.send {
                $0.memberId = member
                $0.memberEpoch = epoch
                $0.rackId = rack
                $0.rebalanceTimeoutMs = epoch == 0 ? 30_000 : -1
                $0.subscribedTopicNames = epoch == 0 ? ["a"] : nil
                $0.topicPartitions = epoch == 0 ? [] : nil
            }
        }
        harness.change { ConsumerHarness.setBrokerRacks(["x", "y"], in: &$0) }
        heartbeat("m1", 0, rack: "y")
        heartbeat("m2", 0, rack: "x")
        #expect(harness.group.targets == ["m1": [topic: [1]], "m2": [topic: [0]]])
        let epoch = harness.group.epoch
        harness.change { ConsumerHarness.setBrokerRacks(["y", "x"], in: &$0) }
        heartbeat("m1", harness.group.members["m1"]?.epoch ?? 0, rack: nil)
        #expect(harness.group.epoch == epoch + 1)
        #expect(harness.group.targets == ["m1": [topic: [0]], "m2": [topic: [1]]])
        // Both members are now in the same rack. m2 keeps the only rack-local partition, so none is left for m1.
        heartbeat("m1", harness.group.members["m1"]?.epoch ?? 0, rack: "x")
        #expect(harness.group.epoch == epoch + 2)
        #expect(harness.group.targets == ["m1": [topic: [0]], "m2": [topic: [1]]])
    }
}
