// Tests configuration through environment variables, as in Kafka's container images.

import Configuration
import Testing

@Suite struct EnvironmentVariableTests {
    private static let cluster = "4L6g3nShT-eMCtK--X86sw"

    @Test func `variable names map to settings`() {
        let values = parseEnvironment([
            ("KAFKA_LOG_DIRS", "/d"), ("PATH", "/bin"), ("KAFKA_NO_SUCH", "1"), ("MARTLET_THREADS", "2"),
        ])
        #expect(
            values.map(\.key) == ["log.dirs", "martlet.threads"]
                && values.map(\.source) == ["KAFKA_LOG_DIRS", "MARTLET_THREADS"])
    }

    @Test func `two underscores map to an underscore and three to a dash`() {
        let names = ["KAFKA_LISTENER_NAME_MY__OWN_SSL_KEYSTORE_TYPE", "KAFKA_LISTENER_NAME_MY___OWN_SSL_KEYSTORE_TYPE"]
        let keys = parseEnvironment(names.map { ($0, "JKS") }).map(\.key)
        #expect(keys == ["listener.name.my_own.ssl.keystore.type", "listener.name.my-own.ssl.keystore.type"])
    }

    @Test func `Kubernetes service variables are ignored`() throws {
        let variables = [
            ("KAFKA_PORT", "tcp://10.0.0.1:9092"), ("KAFKA_SERVICE_HOST", "10.0.0.1"), ("KAFKA_SERVICE_PORT", "9092"),
            ("KAFKA_SERVICE_PORT_BROKER", "9092"), ("KAFKA_PORT_9092_TCP", "tcp://10.0.0.1:9092"),
            ("KAFKA_PORT_9092_TCP_PROTO", "tcp"),
            ("KAFKA_PORT_9092_TCP_PORT", "9092"), ("KAFKA_PORT_9092_TCP_ADDR", "10.0.0.1"),
            ("MARTLET_PORT", "tcp://10.0.0.1:9092"),
            ("KAFKA_LOG_DIRS", "tcp://10.0.0.1:1"), ("KAFKA_HEAP_OPTS", "-Xmx1G"), ("KAFKA_OPTS", ""),
            ("MARTLET_BROKERS", "a:1"),
        ]
        #expect(parseEnvironment(variables).isEmpty && ignoredVariableWarnings(variables).isEmpty)
    }

    @Test func `a misspelled or removed setting in a variable is reported`() {
        let told = ignoredVariableWarnings([
            ("KAFKA_MIN_INSYNC_REPLICA", "2"), ("KAFKA_CFG_LOG_DIRS", "/d"), ("KAFKA_ZOOKEEPER_CONNECT", "z:2181"),
            ("KAFKA_LOG_DIRS", "/d"), ("PATH", "/bin"),
        ])
        #expect(told.count == 3)
        #expect(told.first == "KAFKA_MIN_INSYNC_REPLICA is ignored; did you mean KAFKA_MIN_INSYNC_REPLICAS?")
        #expect(told.dropFirst().first?.hasSuffix("did you mean KAFKA_LOG_DIRS?") ?? false)
        #expect(told.last?.contains("controllers store the metadata") ?? false)
    }

    @Test func `keystore and password variables name files in the secrets directory`() {
        let variables = [
            ("KAFKA_SSL_KEYSTORE_FILENAME", "broker.p12"), ("KAFKA_SSL_KEYSTORE_CREDENTIALS", "creds"),
            ("KAFKA_SSL_KEY_CREDENTIALS", "creds"), ("KAFKA_SSL_TRUSTSTORE_FILENAME", "ca.p12"),
            ("KAFKA_SSL_TRUSTSTORE_CREDENTIALS", ""),
        ]
        let values = parseStoreVariables(variables) { "pass of \($0)\r\n" }
        // These variables are not settings themselves.
        #expect(ignoredVariableWarnings(variables).isEmpty && parseEnvironment(variables).isEmpty)
        #expect(
            Dictionary(uniqueKeysWithValues: values.map { ($0.key, $0.value) }) == [
                "ssl.keystore.location": "/etc/kafka/secrets/broker.p12",
                "ssl.keystore.password": "pass of /etc/kafka/secrets/creds",
                "ssl.key.password": "pass of /etc/kafka/secrets/creds",
                "ssl.truststore.location": "/etc/kafka/secrets/ca.p12",
            ])
    }

    @Test func `CLUSTER_ID applies only to empty directories and has the lowest precedence`() throws {
        let variable = parseEnvironment([("CLUSTER_ID", EnvironmentVariableTests.cluster)])
        let written = ConfiguredValue(key: "cluster.id", value: "AAAAAAAAAAAAAAAAAAAAAQ", origin: .file)
        #expect(try NodeConfiguration(variable)["cluster.id"] == EnvironmentVariableTests.cluster)
        #expect(try NodeConfiguration(variable) { _ in true }["cluster.id"] == nil)
        #expect(try NodeConfiguration(variable + [written])["cluster.id"] == written.value)
        #expect(try NodeConfiguration([written] + variable)["cluster.id"] == written.value)
        #expect(parseEnvironment([("CLUSTER_ID", " ")]).isEmpty)
    }

    @Test(arguments: ["MkU3OEVBNTcwNTJENDM2Qk", "MkU3OEVBNTcwNTJENDM2Qg==", "abc"])
    func `CLUSTER_ID may be any text, as in Kafka's images`(id: String) throws {
        #expect(try NodeConfiguration(parseEnvironment([("CLUSTER_ID", id)]))["cluster.id"] == id)
    }

    @Test func `the listeners follow the advertised ones, as in Kafka's images`() throws {
        let told = ("KAFKA_ADVERTISED_LISTENERS", "PLAINTEXT://kafka:29092")
        let node = try NodeConfiguration(parseEnvironment([told]))
        #expect(node.listeners.map(\.host) == [""] && node.listeners.map(\.port) == [29092])
        let both = try NodeConfiguration(parseEnvironment([told, ("KAFKA_LISTENERS", "PLAINTEXT://:9092")]))
        #expect(both.listeners.map(\.port) == [9092])
    }

    @Test func `variables alone can configure a combined broker and controller`() throws {
        let variables = [
            ("KAFKA_NODE_ID", "1"), ("KAFKA_PROCESS_ROLES", "broker,controller"),
            ("CLUSTER_ID", EnvironmentVariableTests.cluster),
            (
                "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP",
                "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT"
            ),
            ("KAFKA_LISTENERS", "CONTROLLER://:29093,PLAINTEXT_HOST://:9092,PLAINTEXT://:19092"),
            ("KAFKA_ADVERTISED_LISTENERS", "PLAINTEXT_HOST://localhost:9092,PLAINTEXT://broker:19092"),
            ("KAFKA_CONTROLLER_QUORUM_VOTERS", "1@broker:29093"), ("KAFKA_CONTROLLER_LISTENER_NAMES", "CONTROLLER"),
            ("KAFKA_INTER_BROKER_LISTENER_NAME", "PLAINTEXT"), ("KAFKA_LOG_DIRS", "/var/lib/kafka"),
        ]
        let node = try NodeConfiguration(parseEnvironment(variables))
        #expect(node.brokerListeners.map(\.port) == [9092, 19092] && node.interBrokerListener == "PLAINTEXT")
        #expect(node.configuredVoters.map(\.port) == [29093] && node.logDirectories == ["/var/lib/kafka"])
        #expect(
            node.warnings.allSatisfy { $0.contains("no authentication is required") }
                && ignoredVariableWarnings(variables).isEmpty
        )
    }
}
