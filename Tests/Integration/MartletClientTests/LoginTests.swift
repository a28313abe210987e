import MartletClient
import RunningProgram
import Testing

/// Tests authentication through the public API.
@Suite struct LoginTests {
    @Test func `a correct password authenticates and a wrong password is reported`() async throws {
        let broker = try RunningBroker([
            "listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT", "sasl.enabled.mechanisms=PLAIN",
            #"listener.name.plaintext.plain.sasl.jaas.config=PlainLoginModule required user_ada="secret";"#,
        ])
        func cluster(password: String, timeout: Duration) async throws -> Cluster {
            try await Cluster(
                bootstrap: "127.0.0.1:\(broker.port)", timeout: timeout,
                security: [
                    "security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN", "sasl.username": "ada",
                    "sasl.password": password,
                ])
        }
        let known = try await cluster(password: "secret", timeout: .seconds(20))
        try await known.createTopic("t", partitions: 1)
        #expect(try await known.topics().map(\.name) == ["t"])
        let stranger = try await cluster(password: "secre", timeout: .seconds(10))
        let error = await #expect(throws: ClusterError.self) { try await stranger.topics() }
        #expect(error?.description.contains("authentication failed") ?? false, "\(error?.description ?? "")")
        await #expect(throws: ClusterError.self) {
            try await Cluster(bootstrap: "127.0.0.1:\(broker.port)", security: ["security.protocol": "KERBEROS"])
        }
    }
}
