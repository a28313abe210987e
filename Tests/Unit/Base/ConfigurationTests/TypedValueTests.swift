// Configuration files with common mistakes: harmless ones are ignored, and for the others the error contains the
// correct value.

import Configuration
import Testing

/// Returns the configuration for a file with `text`, or throws all problems.
private func read(_ text: String, isFormatted: (String) -> Bool = { _ in false }) throws -> NodeConfiguration {
    try NodeConfiguration(parseProperties(text, file: "f"), isFormatted: isFormatted)
}

private func problems(_ text: String) -> [String] {
    do {
        _ = try read(text)
        return []
    } catch {
        return (error as? InvalidConfiguration)?.problems.map(\.description) ?? ["\(error)"]
    }
}

@Suite struct TypedValueTests {
    @Test(arguments: [
        "num.partitions=3", "num.partitions =\t 3  ", "num.partitions=3\u{a0}", "\u{feff}num.partitions=3",
        "num.partitions: 3", "num.partitions 3", "\u{200b}num.partitions\u{a0}=\u{a0}3", "num.partitions=+3",
        "num.partitions=7\nnum.partitions=3",
    ])
    func `white space and the form of a line do not matter`(_ text: String) throws {
        #expect(try read(text)[BrokerKeys.numPartitions] == 3)
    }

    @Test(arguments: [
        ("num.partitions=3 # three", "num.partitions=3"), ("num.partitions=\"3\"", "num.partitions=3"),
        ("num.partitions=‘3’", "num.partitions=3"), ("num.partitions=3;", "num.partitions=3"),
        ("num.partitions=3,", "num.partitions=3"),
        ("num.partitions=3.0", "num.partitions=3"), ("log.segment.bytes=1GB", "log.segment.bytes=1073741824"),
        ("log.segment.bytes=1.5 MiB", "log.segment.bytes=1572864"),
        ("log.segment.bytes=1_000_000_0", "log.segment.bytes=10000000"),
        ("log.segment.bytes=2,000,000", "log.segment.bytes=2000000"),
        ("log.segment.bytes=2.000.000", "log.segment.bytes=2000000"),
        ("log.retention.ms=7d", "log.retention.ms=604800000"),
        ("log.retention.hours=7 days", "log.retention.hours=168"),
        ("log.retention.ms=−1", "log.retention.ms=-1"),
        ("offsets.retention.minutes=2h # two", "offsets.retention.minutes=120"),
        ("auto.create.topics.enable=yes", "auto.create.topics.enable=true"),
        ("auto.create.topics.enable='false'", "auto.create.topics.enable=false"),
        ("compression.type=ZSTD", "compression.type=zstd"),
        ("log.cleanup.policy=Compact,Delete", "log.cleanup.policy=compact,delete"),
        ("log.message.timestamp.type=createtime", "log.message.timestamp.type=CreateTime"),
        ("log.cleaner.min.cleanable.ratio=0,5", "log.cleaner.min.cleanable.ratio=0.5"),
        ("process.roles=Broker,Controller", "process.roles=broker,controller"),
        ("listeners=localhost:9092", "PLAINTEXT://localhost:9092"),
        ("listeners=\"PLAINTEXT://:9092\"", "PLAINTEXT://:9092"),
        ("listeners=PLAINTEXT://:9092 # all", "PLAINTEXT://:9092"),
    ])
    func `an invalid value is rejected with a suggested correction`(text: String, advice: String) {
        let found = problems(text)
        #expect(found.count == 1 && found[0].hasPrefix("f:1: ") && found[0].hasSuffix("; use " + advice), "\(found)")
    }

    @Test(arguments: [
        "num.partitions=", "num.partitions=three", "log.segment.bytes=1 parsec", "num.partitions=3d",
        "num.partitions=99999999999",
        "log.segment.bytes=10", "log.retention.ms=1e400", "auto.create.topics.enable=maybe",
        "log.retention.ms=99999999999999999999d",
    ])
    func `an invalid value with no obvious correction gets no suggestion`(_ text: String) {
        let found = problems(text)
        #expect(found.count == 1 && !found[0].contains("; use \(text.split(separator: "=")[0])="), "\(found)")
    }

    @Test func `all problems are reported together`() {
        let found = problems(
            """
            num.partition=3
            log.dirs=/a,/a/
            zookeeper.connect=localhost:2181
            zookeeper.connection.timeout.ms=18000
            inter.broker.protocol.version=3.4
            num.io.threads=x
            listeners=a,b
            """)
        #expect(found.map { $0.split(separator: ":")[1] } == ["1", "3", "6", "2", "7", "7"], "\(found)")
        #expect(found[1].contains("controllers store the metadata"))
    }

    @Test func `removed Kafka settings are reported with their replacements`() throws {
        let node = try read("port=9092\nlog.message.format.version=3.0\nzookeeper.session.timeout.ms=1\nbroker.id=0")
        #expect(node.warnings.filter { $0.contains("no effect") }.count == 3)
        #expect(node.warnings.contains { $0.contains("listeners=PLAINTEXT://:9092") })
    }

    @Test func `a duplicate setting yields a warning and the last value wins`() throws {
        let node = try read("num.partitions=3\nnum.partitions=5")
        #expect(node[BrokerKeys.numPartitions] == 5)
        #expect(node.warnings.contains { $0.contains("f:2 takes precedence, and f:1 is ignored") })
    }

    @Test(arguments: [
        ("Num.Partitions", "num.partitions"), ("num_partitions", "num.partitions"), ("KAFKA_LOG_DIRS", "log.dirs"),
        ("log-dirs", "log.dirs"),
    ])
    func `a differently spelled setting gets a suggestion`(written: String, meant: String) {
        #expect(problems(written + "=3").first?.hasSuffix("did you mean \(meant)?") ?? false)
    }

    // MARK: Directories

    @Test func `slashes and whitespace around directories are normalized`() throws {
        let node = try read("log.dirs = /a//b/ , ./c/ ,\nmetadata.log.dir=/a/b/\ncordoned.log.dirs=/a/b/")
        #expect(node.logDirectories == ["/a/b", "./c"] && node["metadata.log.dir"] == "/a/b")
        #expect(try read("log.dirs=/").logDirectories == ["/"])
        #expect(try read("log.dirs=/data/ä b").logDirectories == ["/data/ä b"])
    }

    private static let suspiciousPaths = [
        "/data # the large disk", "\"/data\"", "'/data'", "~/data", "${HOME}/data", "$HOME/data", "%TEMP%/data",
        "/a;/b", "/a:/b", "/a /b",
        "C:\\\\data", "file:///data", "/data\\", "{{ data }}", "<path>", "/a\\tb",
    ]

    @Test(arguments: suspiciousPaths)
    func `a suspicious directory name is rejected unless it is already formatted`(_ directory: String) throws {
        for key in ["log.dirs", "log.dir", "metadata.log.dir"] {
            let found = problems("\(key)=\(directory)\nnum.partitions=1")
            #expect(found.count == 1 && found[0].contains("\(key): "), "\(found)")
        }
        // A directory with data is only a warning.
        let node = try read("log.dirs=\(directory)\nnum.partitions=1") { _ in true }
        #expect(node.warnings.contains { $0.hasPrefix("log.dirs: ") })
    }

    @Test(arguments: ["/a,/a", "/a,/a/", "a,./a", "/a,/b,//a"])
    func `a duplicate directory is rejected`(_ directories: String) {
        #expect(problems("log.dirs=" + directories).first?.contains("twice") ?? false)
    }

    // MARK: Listeners

    @Test func `an unconfigured node listens on localhost, a configured one on all addresses`() throws {
        func hosts(_ values: [ConfiguredValue]) throws -> [String] {
            try NodeConfiguration(values).listeners.map(\.host)
        }
        func given(_ key: String, _ value: String, _ origin: ConfigurationOrigin) -> ConfiguredValue {
            ConfiguredValue(key: key, value: value, origin: origin)
        }
        #expect(try hosts([]) == ["127.0.0.1"])
        #expect(
            try hosts([given("log.dirs", "/a", .flag), given("martlet.threads", "2", .environment)]) == ["127.0.0.1"])
        #expect(try hosts([given("num.partitions", "3", .file)]) == [""])
        #expect(try hosts([given("num.partitions", "3", .environment)]) == [""])
        #expect(
            try hosts([given("num.partitions", "3", .file), given("listeners", "PLAINTEXT://localhost:1", .file)]) == [
                "localhost"
            ])
    }

    @Test func `listeners accept lowercase names and a trailing slash`() throws {
        let node = try read(
            "listeners=plaintext://a:1/, controller://b:2\ncontroller.listener.names=controller\n"
                + "listener.security.protocol.map=plaintext:plaintext,controller:plaintext")
        #expect(node.listeners.map(\.name) == ["PLAINTEXT", "CONTROLLER"] && node.brokerListeners.count == 1)
    }
}
