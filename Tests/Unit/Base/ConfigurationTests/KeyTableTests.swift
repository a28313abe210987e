// Tests the broker setting table against Kafka's, and the limits on group settings.

import Configuration
import Testing

@Suite struct KeyTableTests {
    @Test func `has every Kafka broker setting with the same update mode`() throws {
        let lists: [(ConfigurationKey.Mode, [String])] = [
            (.readOnly, KafkaKeys.readOnly), (.perBroker, KafkaKeys.perBroker), (.clusterWide, KafkaKeys.clusterWide),
        ]
        for (mode, names) in lists {
            for name in names { #expect(KeyTable.broker[name]?.mode == mode, "\(name)") }
        }
        #expect(lists.reduce(0) { $0 + $1.1.count } > 370)
    }

    @Test func `every setting is unique and has a valid default`() {
        for table in [KeyTable.broker, .topic, .group, .clientMetrics] {
            #expect(Set(table.keys.map(\.name)).count == table.keys.count)
            for key in table.keys {
                guard let value = key.defaultValue else { continue }
                #expect(key.validationError(for: value) == nil, "\(key.name)")
            }
        }
    }

    @Test func `NaN is rejected, and a stored NaN parses as nil`() throws {
        let key = try #require(KeyTable.broker["log.cleaner.io.buffer.load.factor"])
        for text in ["nan", "NaN", " -nan ", "nan(1)"] {
            #expect(key.validationError(for: text) == "Not a number of type DOUBLE")
            #expect(parseDouble(text) == nil)
        }
        #expect(key.validationError(for: "0.5") == nil)
    }

    @Test func `a connection limit override takes an address or a host name`() throws {
        let overrides = try #require(ConnectionOverrides("10.0.0.7:20, ::1:5,client-1.example.com:9,localhost:0"))
        #expect(overrides.byAddress.map(\.value).sorted() == [5, 20])
        #expect(
            overrides.byName.map(\.name) == ["client-1.example.com", "localhost"]
                && overrides.byName.map(\.count) == [9, 0])
        for text in ["10.0.0.7", "10.0.0:5", "300.0.0.1:5", "a b:5", "x:y", "x:-1", ":5", "ä:5", "http://x:5"] {
            #expect(ConnectionOverrides(text) == nil, "\(text)")
        }
        let names = (1...ConnectionOverrides.maxNames).map { "host\($0):1" }.joined(separator: ",")
        #expect(ConnectionOverrides(names) != nil && ConnectionOverrides(names + ",other:1") == nil)
    }

    @Test(arguments: [
        ("consumer.assignment.interval.ms", "group.consumer.min.assignment.interval.ms", "500", "499"),
        ("consumer.assignment.interval.ms", "group.consumer.max.assignment.interval.ms", "2000", "2001"),
        ("consumer.session.timeout.ms", "group.consumer.min.session.timeout.ms", "40000", "39999"),
        ("consumer.heartbeat.interval.ms", "group.consumer.max.heartbeat.interval.ms", "7000", "7001"),
        ("share.delivery.count.limit", "group.share.max.delivery.count.limit", "7", "8"),
        ("share.record.lock.duration.ms", "group.share.max.record.lock.duration.ms", "3600000", "3600001"),
        ("share.partition.max.record.locks", "group.share.max.partition.max.record.locks", "10000", "10001"),
        ("streams.num.warmup.replicas", "group.streams.max.warmup.replicas", "3", "4"),
        ("streams.task.offset.interval.ms", "group.streams.min.task.offset.interval.ms", "20000", "19999"),
    ])
    func `group settings must stay within the node's limits`(
        key: String, limit: String, inside: String, outside: String
    ) throws {
        let node = try NodeConfiguration([ConfiguredValue(key: limit, value: inside, origin: .file)])
        #expect(node.problem(withTimesOf: [key: inside]) == nil)
        let problem = try #require(node.problem(withTimesOf: [key: outside]))
        #expect(problem.key == key && problem.reason.contains("\(limit) is \(inside)"))
    }

    @Test func `the share group offset reset accepts exactly Kafka's values`() throws {
        let key = try #require(KeyTable.group["share.auto.offset.reset"])
        let ages: [(String, Duration)] = [
            ("PT1H", .seconds(3600)), ("P1DT2H30M", .seconds(95_400)), ("pt0.5s", .milliseconds(500)),
            ("PT2H-30M", .seconds(5400)), ("P0D", .zero),
        ]
        for (text, age) in ages {
            let value = "by_duration:" + text
            #expect(key.validationError(for: value) == nil && ShareOffsetResetStrategy(value) == .age(age), "\(text)")
        }
        for text in ["earliest", "latest"] { #expect(key.validationError(for: text) == nil) }
        let wrong = ["", "earlist", "Earliest", "none", "by_duration", "by_duration:"]
        let huge = String(repeating: "9", count: 400)
        let wrongAges = [
            "1h", "P", "PT", "P1DT", "PT-1H", "-PT1H", "PT1M1H", "PT1.5H", "PT1E3S", "PT1H2", "P1H", "PT1D",
            "P\(huge)DT-\(huge)H",
        ]
        for text in wrong + wrongAges.map({ "by_duration:" + $0 }) {
            #expect(key.validationError(for: text)?.contains("by_duration:PT1H") ?? false, "\(text)")
        }
    }

    @Test func `a node's defaults must be within its own limits`() {
        let problem = #expect(throws: InvalidConfiguration.self) {
            try NodeConfiguration([
                ConfiguredValue(key: "group.consumer.max.assignment.interval.ms", value: "999", origin: .file)
            ])
        }
        #expect(problem?.problems.map(\.key) == ["group.consumer.assignment.interval.ms"])
    }

    @Test func `hides the settings that Kafka hides`() {
        #expect(KeyTable.internalKeys == Set(KafkaKeys.hidden))
        #expect(KeyTable.internalKeys.allSatisfy { KeyTable.broker[$0] != nil })
    }

    @Test func `plugin settings are custom, but misspelled and security settings are not`() {
        #expect(KeyTable.isCustom("my.own.reporter.setting"))
        for name in [
            "num.partitions", "num.partition", "NUM_PARTITIONS", "port", "zookeeper.connect",
            "listener.name.x.ssl.keystore.type",
        ] {
            #expect(!KeyTable.isCustom(name), "\(name)")
        }
    }
}
