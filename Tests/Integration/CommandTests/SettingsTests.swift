// Tests the commands that change topic, group and broker settings and that delete records.

import Foundation
import RunningProgram
import Testing

@Suite struct SettingsTests {
    /// Returns the stored value of a topic setting.
    private func value(_ key: String, _ topic: String, _ broker: RunningBroker) throws -> String? {
        let run = try broker.martlet("topic", "settings", topic, key, "-o", "json")
        let rows = try JSONSerialization.jsonObject(with: run.output) as? [[String: Any]]
        return rows?.first { $0["name"] as? String == key }?["value"] as? String
    }

    @Test func `times and sizes with units are stored as plain numbers`() throws {
        let broker = try RunningBroker()
        #expect(
            try broker.martlet("topic", "create", "t", "-c", "retention.ms=1d", "-c", "segment.bytes=1GiB").code == 0)
        #expect(try value("retention.ms", "t", broker) == "86400000")
        #expect(try value("segment.bytes", "t", broker) == "1073741824")
        let cases = [
            ("retention.ms=1.5h", "5400000"), ("retention.ms=P7D", "604800000"), ("retention.ms=-1", "-1"),
            ("segment.ms=90s", "90000"),
            ("retention.bytes=10GB", "10000000000"), ("retention.bytes=10G", "10737418240"),
            ("max.message.bytes=1.5MiB", "1572864"),
            ("retention.bytes=512kb", "512000"), ("index.interval.bytes=100B", "100"),
            ("cleanup.policy=compact", "compact"), ("min.cleanable.dirty.ratio=0.25", "0.25"),
        ]
        for (setting, stored) in cases {
            let run = try broker.martlet("topic", "set", "t", setting)
            #expect(run.code == 0, "\(run.errors)")
            #expect(try value(String(setting.prefix { $0 != "=" }), "t", broker) == stored, "\(setting)")
        }
        #expect(
            try broker.martlet("cluster", "set", "log.retention.ms=3d").errors.contains(
                "log.retention.ms=259200000 (3d)"))
        #expect(
            try broker.martlet("cluster", "settings", "log.retention.ms").lines.last?.split(separator: " ").last
                == "cluster")
        #expect(try broker.martlet("cluster", "unset", "log.retention.ms").code == 0)
        #expect(try broker.martlet("group", "set", "g", "consumer.session.timeout.ms=50s").code == 0)
        #expect(
            try broker.martlet("group", "settings", "g", "--changed").text.contains(
                "consumer.session.timeout.ms  50000  50s"))
    }

    @Test(arguments: [
        ("retention.ms=1GiB", "expected a duration"), ("retention.bytes=1d", "expected a size"),
        ("min.insync.replicas=2x", "without a unit"), ("flush.messages=1k", "without a unit"),
        ("retention.ms=", "expected a duration"),
        ("max.message.bytes=3T", "2147483647"), ("retention.ms=-1d", "expected a duration"),
        ("retention.bytes=99999999999999T", "expected a size"),
        ("log.retention.ms=1d", "for topics use retention.ms"), ("retention.ms", "expected KEY=VALUE"),
        ("=1", "expected KEY=VALUE"),
    ])
    func `a wrong unit for a setting is rejected with an explanation`(setting: String, reason: String) throws {
        for command in [["topic", "set", "t", setting], ["topic", "create", "t", "-c", setting]] {
            let run = try Program.run(command + ["-b", "127.0.0.1:1", "--timeout", "100ms"])
            #expect(run.code == 2 && run.errors.contains(reason), "\(run.errors)")
        }
    }

    @Test func `a static setting cannot be changed at runtime`() throws {
        let run = try Program.run(["cluster", "set", "num.partitions=3", "-b", "127.0.0.1:1", "--timeout", "100ms"])
        #expect(run.code == 2 && run.errors.contains("change the configuration of the node"), "\(run.errors)")
    }

    @Test func `topic describe shows effective settings and their sources`() throws {
        let broker = try RunningBroker(["log.retention.ms=86400000"])
        try broker.create("t")
        #expect(try broker.martlet("topic", "set", "t", "min.insync.replicas=2", "flush.ms=1s").code == 0)
        let run = try broker.martlet("topic", "describe", "t")
        let settings = run.lines.map { $0.split(separator: " ").map(String.init) }
        #expect(settings.contains(["retention.ms=86400000", "(1d)", "static"]), "\(run.text)")
        #expect(
            settings.contains(["min.insync.replicas=2", "topic"])
                && settings.contains(["flush.ms=1000", "(1s)", "topic"]))
        #expect(settings.contains(["cleanup.policy=delete", "default"]))
        // Without a name, the command describes all topics.
        #expect(try broker.martlet("topic", "describe").text == run.text)
    }

    @Test func `a topic change that deletes records requires confirmation`() throws {
        let broker = try RunningBroker()
        try broker.create("t", partitions: 2)
        let lines = Data((0..<100).map { "\($0)\n" }.joined().utf8)
        for partition in ["0", "1"] {
            #expect(try broker.martlet("produce", "t", "-p", partition, input: lines).code == 0)
        }
        // A user who assumes that the unit is days would write this.
        let unconfirmed = try broker.martlet("topic", "set", "t", "retention.ms=7")
        #expect(
            unconfirmed.code == 2 && unconfirmed.errors.contains("retention.ms=7 (7 ms) will delete all 200 records"),
            "\(unconfirmed.errors)"
        )
        #expect(try value("retention.ms", "t", broker) == "604800000")
        let small = try broker.martlet("topic", "set", "t", "retention.bytes=100")
        #expect(small.code == 2 && small.errors.contains("of 200 records"), "\(small.errors)")
        #expect(try broker.martlet("topic", "set", "t", "retention.ms=7d", "retention.bytes=1GiB").code == 0)
        let confirmed = try broker.martlet("topic", "set", "t", "retention.ms=7", "-y")
        #expect(confirmed.code == 0 && confirmed.errors.contains("retention.ms=7 (7 ms)"), "\(confirmed.errors)")
        #expect(try broker.martlet("topic", "unset", "t", "retention.ms").code == 0)
        // A compacted topic loses old records once its cleanup policy also includes "delete".
        #expect(try broker.martlet("topic", "set", "t", "cleanup.policy=compact", "retention.ms=7").code == 0)
        #expect(try broker.martlet("topic", "set", "t", "cleanup.policy=compact,delete").code == 2)
        #expect(try broker.martlet("topic", "set", "t", "retention.ms=-1").code == 0)
        #expect(try broker.martlet("topic", "set", "t", "cleanup.policy=compact,delete").code == 0)
        #expect(try broker.martlet("topic", "unset", "t", "retention.ms").code == 0)
    }

    @Test func `a cluster-wide change that deletes records requires confirmation`() throws {
        let broker = try RunningBroker(["log.retention.ms=86400000"])
        for topic in ["a", "b", "kept"] {
            try broker.create(topic)
            #expect(try broker.martlet("produce", topic, input: Data("1\n2\n".utf8)).code == 0)
        }
        #expect(try broker.martlet("topic", "set", "kept", "retention.ms=30d").code == 0)
        let unconfirmed = try broker.martlet("cluster", "set", "log.retention.ms=7")
        #expect(
            unconfirmed.code == 2
                && unconfirmed.errors.contains("will delete all 4 records in 2 topics within minutes"),
            "\(unconfirmed.errors)")
        #expect(try value("retention.ms", "a", broker) == "86400000")
        #expect(try broker.martlet("cluster", "set", "log.retention.bytes=10", "log.retention.ms=2d").code == 2)
        #expect(try broker.martlet("cluster", "set", "log.retention.ms=2d").code == 0)
        // Without the override, the configuration file's value applies. It is shorter, but still retains these records.
        #expect(try broker.martlet("cluster", "unset", "log.retention.ms").code == 0)
        #expect(try broker.martlet("cluster", "set", "log.retention.ms=7", "-y").code == 0)
        #expect(try value("retention.ms", "a", broker) == "7")
    }

    // MARK: Records

    private func startOffsets(_ topic: String, _ broker: RunningBroker) throws -> [String] {
        try broker.martlet("topic", "offsets", topic, "--no-headers").lines.map { String($0.split(separator: " ")[1]) }
    }

    @Test func `deleting records by offset or time requires confirmation`() throws {
        let broker = try RunningBroker()
        try broker.create("t", partitions: 2)
        let lines = Data((0..<100).map { "\($0)\n" }.joined().utf8)
        for partition in ["0", "1"] {
            #expect(try broker.martlet("produce", "t", "-p", partition, input: lines).code == 0)
        }
        let unconfirmed = try broker.martlet("topic", "delete-records", "t", "--before", "30")
        #expect(
            unconfirmed.code == 0 && unconfirmed.lines.last == "t      1          0      30         30"
                && unconfirmed.errors.contains("--execute"))
        #expect(try startOffsets("t", broker) == ["0", "0"])
        #expect(try broker.martlet("topic", "delete-records", "t:0", "--before", "30", "--execute").code == 0)
        #expect(try startOffsets("t", broker) == ["30", "0"])
        // `trim-prefix` is rpk's name for this command. All records are less than an hour old.
        #expect(try broker.martlet("topic", "trim-prefix", "t", "-p", "1", "--offset", "@-1h", "--execute").code == 0)
        #expect(try startOffsets("t", broker) == ["30", "0"])
        let saved = broker.directory.url.appendingPathComponent("offsets.csv")
        try Data("t,0,50\n".utf8).write(to: saved)
        let narrowed = try broker.martlet("topic", "delete-records", "--from-file", saved.path, "-p", "1", "--execute")
        #expect(narrowed.code == 2 && narrowed.errors.contains("--partitions"), "\(narrowed.errors)")
        try Data("readers,t,0,50\n".utf8).write(to: saved)
        let groupOffsets = try broker.martlet("topic", "delete-records", "--from-file", saved.path, "--execute")
        #expect(
            groupOffsets.code == 2 && groupOffsets.errors.contains("group offsets, such as for 'readers'"),
            "\(groupOffsets.errors)")
        let file = broker.directory.url.appendingPathComponent("offsets.json")
        try Data(
            #"{"partitions":[{"topic":"t","partition":0,"offset":-1},{"topic":"t","partition":1,"offset":7}],"version":1}"#
                .utf8
        )
        .write(to: file)
        let run = try broker.martlet(
            "topic", "delete-records", "--offset-json-file", file.path, "--execute", "-o", "json")
        #expect(run.text.contains(#""executed":true"#) && run.text.contains(#""newBegin":100"#), "\(run.errors)")
        #expect(try startOffsets("t", broker) == ["100", "7"])
        #expect(try broker.martlet("topic", "delete-records", "t").code == 2)
        #expect(try broker.martlet("topic", "delete-records", "nowhere", "--before", "end").code == 3)
    }

    @Test func `a compacted topic reports an approximate count and rejects record deletion`() throws {
        let broker = try RunningBroker()
        #expect(try broker.martlet("topic", "create", "c", "-c", "cleanup.policy=compact").code == 0)
        #expect(try broker.martlet("produce", "c", "-K", ":", input: Data("a:1\na:2\n".utf8)).code == 0)
        #expect(try broker.martlet("topic", "offsets", "c").errors.contains("fewer records than COUNT"))
        #expect(try broker.martlet("offsets", "c", "-o", "json").text.contains(#""count":2,"compacted":true"#))
        let run = try broker.martlet("topic", "delete-records", "c", "--before", "end", "--execute")
        #expect(run.code == 1 && run.errors.contains("the topic is compacted"), "\(run.errors)")
    }
}
