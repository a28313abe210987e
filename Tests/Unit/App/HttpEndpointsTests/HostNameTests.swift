// Tests which HTTP Host headers the admin listener accepts.

import Configuration
import HttpEndpoints
import Testing

@Suite struct HostNameTests {
    private func allowlist(_ settings: [String: String] = [:]) throws -> HostHeaderAllowlist {
        let values = settings.map { ConfiguredValue(key: $0.key, value: $0.value, origin: .flag, source: "test") }
        return HostHeaderAllowlist(try NodeConfiguration(values))
    }

    @Test(arguments: ["127.0.0.1:9644", "10.1.2.3", "[::1]:9644", "localhost:9644", "LOCALHOST", "localhost.:80"])
    func `IP addresses and localhost are accepted`(host: String) throws { #expect(try allowlist().allows(host)) }

    @Test(arguments: ["evil.example:9644", "127.0.0.1.evil.example", "localhost.evil.example", "1.2.3", "", "[evil]"])
    func `unknown host names are rejected`(host: String) throws { #expect(try !allowlist().allows(host)) }

    @Test func `the host names of the node's listeners are accepted`() throws {
        let allowlist = try allowlist([
            "martlet.admin.listener": "http://Admin.example:9644", "advertised.listeners": "PLAINTEXT://kafka-1:9092",
            "listeners": "PLAINTEXT://:9092",
        ])
        #expect(
            allowlist.allows("admin.example:9644") && allowlist.allows("kafka-1:9644")
                && !allowlist.allows("kafka-2:9644"))
    }

    @Test func `a missing Host header is accepted because browsers always send one`() throws {
        #expect(try allowlist().allows(nil))
    }
}
