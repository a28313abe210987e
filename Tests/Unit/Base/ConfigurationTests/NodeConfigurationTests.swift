import Configuration
import Testing

private func given(_ pairs: KeyValuePairs<String, String>, _ origin: ConfigurationOrigin = .file) -> [ConfiguredValue] {
    pairs.map { ConfiguredValue(key: $0.key, value: $0.value, origin: origin) }
}

private func layers(
    topic: [String: String] = [:], broker: [String: String] = [:], cluster: [String: String] = [:],
    _ node: KeyValuePairs<String, String> = [:]
) throws -> TopicLayers {
    TopicLayers(topic: topic, brokerDynamic: broker, clusterDynamic: cluster, node: try NodeConfiguration(given(node)))
}

@Suite struct NodeConfigurationTests {
    @Test func `precedence is flag, environment, file, default`() throws {
        let file = given(["num.partitions": "2", "log.segment.bytes": "2000000", "message.max.bytes": "5"])
        let environment = parseEnvironment([("KAFKA_NUM_PARTITIONS", "3"), ("KAFKA_LOG_SEGMENT_BYTES", "3000000")])
        let flags = given(["num.partitions": "4"], .flag)
        for values in [file + environment + flags, flags + environment + file] {
            let node = try NodeConfiguration(values)
            #expect(node[BrokerKeys.numPartitions] == 4 && node.origin(of: "num.partitions") == .flag)
            #expect(node[BrokerKeys.logSegmentBytes] == 3_000_000)
            #expect(node[BrokerKeys.messageMaxBytes] == 5 && node.origin(of: "message.max.bytes") == .file)
            #expect(node[BrokerKeys.defaultReplicationFactor] == 1)
        }
    }

    @Test func `a misspelled setting is rejected with a suggestion`() {
        let problem = #expect(throws: InvalidConfiguration.self) {
            try NodeConfiguration(given(["num.partition": "1"]))
        }
        #expect(problem?.problems.first?.reason.hasSuffix("did you mean num.partitions?") ?? false)
        // The topic-level name of a broker setting.
        let topic = #expect(throws: InvalidConfiguration.self) { try NodeConfiguration(given(["retention.ms": "1"])) }
        #expect(topic?.problems.first?.reason.hasSuffix("did you mean log.retention.ms?") ?? false)
    }

    @Test func `other unknown settings yield one warning and are rejected only on request`() throws {
        let values = given(["offsets.topic.min.isr": "1", "my.plug.in": "x", "num.partitions": "2"])
        let node = try NodeConfiguration(values)
        #expect(node.unknownKeys == ["offsets.topic.min.isr", "my.plug.in"] && node[BrokerKeys.numPartitions] == 2)
        let warnings = node.warnings.filter { $0.contains("unknown") }
        #expect(
            warnings.count == 1
                && warnings[0].hasPrefix("ignoring unknown settings: offsets.topic.min.isr, my.plug.in; "))
        let refused = #expect(throws: InvalidConfiguration.self) { try NodeConfiguration(values, rejectsUnknown: true) }
        #expect(refused?.problems.map(\.key) == ["offsets.topic.min.isr", "my.plug.in"])
    }

    @Test func `authentication settings are required for startup but not for formatting`() throws {
        let values = given(["listeners": "SASL_PLAINTEXT://:9092", "super.users": "alice"])
        #expect(throws: InvalidConfiguration.self) { try NodeConfiguration(values) }
        let node = try NodeConfiguration(values, isForStartup: false)
        #expect(node.startupProblems.map(\.key) == ["sasl.enabled.mechanisms", "super.users"])
        // Directory settings are always validated.
        #expect(throws: InvalidConfiguration.self) {
            try NodeConfiguration(given(["log.dirs": ""]), isForStartup: false)
        }
    }

    @Test(arguments: [
        ("num.partitions", "x"), ("num.partitions", "0"), ("auto.create.topics.enable", "yes"),
        ("log.message.timestamp.type", "Other"), ("remote.log.storage.system.enable", "true"),
        ("authorizer.class.name", "x"), ("listeners", "nonsense"), ("listeners", "PLAINTEXT://:1,PLAINTEXT://:2"),
        ("listeners", "PLAINTEXT://a:1,OTHER://b:2"), ("advertised.listeners", "PLAINTEXT://0.0.0.0:1"),
        ("process.roles", "broker"), ("controller.quorum.voters", "1@a:1,2@b:1"),
        ("controller.quorum.voters", "7@a:1"), ("listeners", "SASL_SSL://a:1"),
        ("listener.name.other.ssl.client.auth", "none"),
        ("inter.broker.listener.name", "OTHER"),
        ("group.consumer.assignors", "uniform,com.example.Own"), ("group.share.assignors", "com.example.Own"),
        ("num.replica.fetchers", "0"), ("principal.builder.class", "com.example.Own"),
        ("log.dirs", "/a,/b,/a"), ("log.dirs", ""), ("group.consumer.session.timeout.ms", "3000"),
        ("group.consumer.min.session.timeout.ms", "50000"), ("group.consumer.heartbeat.interval.ms", "20000"),
    ])
    func `rejects invalid and unsafe values`(key: String, value: String) {
        #expect(throws: InvalidConfiguration.self) { try NodeConfiguration(given([key: value])) }
    }

    @Test func `aliases of a setting must not conflict`() throws {
        #expect(throws: InvalidConfiguration.self) { try NodeConfiguration(given(["broker.id": "7", "node.id": "1"])) }
        #expect(try NodeConfiguration(given(["node.id": "1", "broker.id": "7", "node.id": "7"])).nodeId == 7)
        #expect(try NodeConfiguration(given(["broker.id": "7"]) + given(["node.id": "2"], .flag)).nodeId == 2)
    }

    @Test func `a controller-only node rejects client listeners`() {
        let problem = #expect(throws: InvalidConfiguration.self) {
            try NodeConfiguration(
                given([
                    "process.roles": "controller", "controller.listener.names": "C",
                    "listeners": "C://a:1,PLAINTEXT://a:2",
                    "listener.security.protocol.map": "C:PLAINTEXT,PLAINTEXT:PLAINTEXT",
                ]))
        }
        #expect(problem?.problems.map(\.key) == ["listeners"])
    }

    @Test func `an unsupported setting yields a warning`() throws {
        let node = try NodeConfiguration(given(["log.remote.copy.lag.ms": "5"]))
        #expect(node.warnings.contains("log.remote.copy.lag.ms has no effect: Martlet does not support it"))
    }

    // MARK: Layers

    @Test func `precedence is topic, dynamic broker, cluster, static broker, default`() throws {
        let key = "max.message.bytes"
        let file: KeyValuePairs = ["message.max.bytes": "4"]
        let cluster = ["message.max.bytes": "3"]
        let broker = ["message.max.bytes": "2"]
        #expect(try layers(topic: [key: "1"], broker: broker, cluster: cluster, file)[key] == "1")
        #expect(try layers(broker: broker, cluster: cluster, file)[key] == "2")
        #expect(try layers(cluster: cluster, file)[key] == "3")
        #expect(try layers(file)[key] == "4")
        #expect(try layers()[key] == "1048588")
        let all = try layers(topic: [key: "1"], broker: broker, cluster: cluster, file).allValues(key)
        #expect(all.map(\.value) == ["1", "2", "3", "4", "1048588"])
        #expect(all.map(\.source.rawValue) == [1, 2, 3, 4, 5])
    }

    @Test func `hours and minutes apply when milliseconds are not set`() throws {
        #expect(try layers()["retention.ms"] == "604800000")
        #expect(try layers(["log.retention.hours": "1"])["retention.ms"] == "3600000")
        #expect(try layers(["log.retention.hours": "1", "log.retention.minutes": "2"])["retention.ms"] == "120000")
        #expect(try layers(["log.retention.minutes": "2", "log.retention.ms": "9"])["retention.ms"] == "9")
        #expect(try layers(["log.retention.hours": "-1"])["retention.ms"] == "-1")
    }

    @Test func `a numeric setting accepts only its allowed values`() throws {
        let level = try #require(KeyTable.topic["compression.gzip.level"])
        #expect(["-1", "1", " 9"].allSatisfy { level.validationError(for: $0) == nil })
        #expect(["-2", "0", "10"].allSatisfy { level.validationError(for: $0) != nil })
    }

    @Test func `whitespace around a number is ignored in every layer`() throws {
        let values = ["segment.bytes": "2000000 ", "min.insync.replicas": " +2"]
        for (key, value) in values { #expect(KeyTable.topic[key]?.validationError(for: value) == nil) }
        let node = try NodeConfiguration(
            given(["log.roll.hours": "2 ", "auto.create.topics.enable": " False "], .flag))
        let topic = TopicConfiguration(topic: values, brokerDynamic: [:], clusterDynamic: [:], node: node)
        #expect(topic.segmentBytes == 2_000_000 && topic.minInSyncReplicas == 2)
        #expect(topic.segmentMilliseconds == 7_200_000 && !node[BrokerKeys.autoCreateTopicsEnable])
    }

    @Test func `the typed settings follow the layers`() throws {
        let node = try NodeConfiguration(given(["compression.type": "lz4"]))
        let settings = TopicConfiguration(
            topic: ["cleanup.policy": "compact,delete", "message.timestamp.type": "LogAppendTime"], brokerDynamic: [:],
            clusterDynamic: ["message.max.bytes": "77"], node: node)
        #expect(settings.isCompacted && settings.hasDeletePolicy && settings.usesLogAppendTime)
        #expect(settings.compression == .lz4 && settings.maxMessageBytes == 77)
    }

    @Test func `an unsupported setting accepts Kafka's default value`() {
        let keys = KeyTable.broker.keys.filter { $0.support == .refused || $0.support == .ignored }
        #expect(keys.contains { $0.name == "principal.builder.class" && $0.defaultValue != nil })
        for key in keys {
            guard let value = key.defaultValue else { continue }
            #expect(throws: Never.self, "\(key.name)") { try NodeConfiguration(given([key.name: value])) }
        }
    }
}
