// Tests misspelled security settings and the JAAS file.

import Basics
import Configuration
import Testing

@Suite struct SecurityKeyTests {
    private static let validSettings = [
        "listeners": "CLIENTS://127.0.0.1:9092", "listener.security.protocol.map": "CLIENTS:SASL_SSL",
        "sasl.enabled.mechanisms": "PLAIN",
        "listener.name.clients.plain.sasl.jaas.config": "PlainLoginModule required user_a=\"b\";",
    ]

    private static func node(
        _ changes: [String: String?], logins: String? = nil, variables: [(name: String, value: String)] = []
    ) throws -> NodeConfiguration {
        var settings = validSettings
        for (key, value) in changes { settings[key] = value }
        let values = settings.map { ConfiguredValue(key: $0.key, value: $0.value, origin: .file) }
        return try NodeConfiguration(
            values + parseEnvironment(variables),
            readJaasFile: { _ in logins.map { JaasFile($0) } ?? JaasFile(problem: "no such file") })
    }

    private static func reason(_ changes: [String: String?], logins: String? = nil) -> String {
        do {
            _ = try node(changes, logins: logins)
            return ""
        } catch {
            return "\(error)"
        }
    }

    @Test(arguments: [
        ("listener.name.CLIENTS.ssl.client.auth", "none", "listener.name.clients.ssl.client.auth"),
        ("Listener.Name.clients.ssl.client.auth", "none", "listener.name.clients.ssl.client.auth"),
        ("listener.name.client.ssl.client.auth", "none", "CLIENTS"),
        ("listener.name.clients.ssl.client.aut", "none", "listener.name.clients.ssl.client.auth"),
        ("listener.name.clients.sasl.jaas.config", "x", "listener.name.clients.plain.sasl.jaas.config"),
        ("listener.name.clients.PLAIN.sasl.jaas.config", "x", "listener.name.clients.plain.sasl.jaas.config"),
        ("listener.name.clients.plain.sasl.jaas.conf", "x", "listener.name.clients.plain.sasl.jaas.config"),
        ("listener.name.clients.scram.sasl.jaas.config", "x", "scram-sha-512"),
        ("ssl.keystore.locaton", "/x", "ssl.keystore.location"),
        ("sasl.enabled.mechanism", "PLAIN", "sasl.enabled.mechanisms"),
        ("ssl.client.auth", "require", "required"), ("sasl.enabled.mechanisms", "SCRAM-SHA512", "SCRAM-SHA-512"),
        ("sasl.enabled.mechanisms", "SCRAM", "SCRAM-SHA-512"),
        ("listener.security.protocol.map", "CLIENTS:TLS", "SASL_SSL"),
        ("listener.security.protocol.map", "CLIENT:SASL_SSL", "CLIENTS"),
        ("security.inter.broker.protocol", "TLS", "SASL_SSL"),
    ])
    func `a typo fails startup and names the expected text`(key: String, value: String, expected: String) {
        let reason = Self.reason([key: value])
        #expect(reason.contains(expected), "\(reason)")
    }

    @Test func `public listeners without authentication yield one warning`() throws {
        func warnings(_ changes: [String: String?]) throws -> [String] {
            try Self.node(changes).warnings.filter { $0.contains("no authentication is required") }
        }
        let everywhere = "A://:9092,B://10.0.0.1:9093"
        let open = try warnings([
            "listeners": everywhere, "listener.security.protocol.map": "A:PLAINTEXT,B:SSL,CLIENTS:SSL",
        ])
        #expect(open.count == 1 && open[0].contains("A://:9092, B://10.0.0.1:9093") && open[0].contains("SASL_SSL"))
        let closed = try warnings([
            "listeners": everywhere, "listener.security.protocol.map": "A:SASL_SSL,B:SSL,CLIENTS:SSL",
            "listener.name.a.plain.sasl.jaas.config": "PlainLoginModule required user_a=\"b\";",
            "listener.name.b.ssl.client.auth": "required",
        ])
        #expect(closed.isEmpty)
        #expect(try warnings([:]).isEmpty)
        // ACLs deny unauthenticated clients unless a setting allows them.
        let rules = [
            "listeners": "A://:9092", "listener.security.protocol.map": "A:PLAINTEXT,CLIENTS:SSL",
            "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        ]
        #expect(try warnings(rules).isEmpty)
        #expect(try warnings(rules.merging(["allow.everyone.if.no.acl.found": "true"]) { $1 }).count == 1)
        #expect(try warnings(rules.merging(["super.users": "User:a;User:ANONYMOUS"]) { $1 }).count == 1)
    }

    // MARK: JAAS file

    private static let key = "listener.name.clients.plain.sasl.jaas.config"

    @Test func `the JAAS file is a fallback, and its listener section takes precedence`() throws {
        let file = """
            KafkaServer { org.apache.kafka.common.security.plain.PlainLoginModule required user_all="1"; };
            clients.KafkaServer { org.apache.kafka.common.security.plain.PlainLoginModule required user_own="2"; };
            """
        let variables = [
            (name: "KAFKA_OPTS", value: "-Xmx1G '-Djava.security.auth.login.config=/etc/kafka/jaas.conf' -Dx=y")
        ]
        let named = try Self.node([Self.key: nil], logins: file, variables: variables)
        #expect(named[JaasFile.key] == "/etc/kafka/jaas.conf")
        #expect(named.jaasEntry("CLIENTS", mechanism: "PLAIN")?.users == ["own": "2"])
        #expect(
            try Self.node([:], logins: file, variables: variables).jaasEntry("CLIENTS", mechanism: "PLAIN")?.users == [
                "a": "b"
            ])
        let rest = file.replacing("clients.", with: "others.")
        #expect(
            try Self.node([Self.key: nil, JaasFile.key: "/x"], logins: rest).jaasEntry("CLIENTS", mechanism: "PLAIN")?
                .users == ["all": "1"])
    }

    @Test func `an unusable JAAS file is reported without revealing passwords`() {
        let changes: [String: String?] = [Self.key: nil, JaasFile.key: "/etc/jaas.conf"]
        #expect(Self.reason(changes).contains("/etc/jaas.conf, for CLIENTS: no such file"))
        let foreign = Self.reason(
            changes, logins: "KafkaServer { com.sun.security.auth.module.Krb5LoginModule required x=secret; };")
        #expect(foreign.contains("only Krb5LoginModule, not PlainLoginModule") && !foreign.contains("secret"))
        let broken = Self.reason(changes, logins: "KafkaServer { PlainLoginModule required password=secret word; };")
        #expect(broken.contains("quotation marks") && !broken.contains("secret") && !broken.contains("word;"))
        // The file is not read for a plaintext listener.
        #expect(Self.reason(changes.merging(["listener.security.protocol.map": "CLIENTS:PLAINTEXT"]) { $1 }).isEmpty)
    }
}
