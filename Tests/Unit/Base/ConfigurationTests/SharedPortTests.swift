// Two listeners with the same port (KIP-797).

import Configuration
import Testing

@Suite struct SharedPortTests {
    private func problem(_ listeners: String) -> ConfigurationProblem? {
        let values = [
            ("listeners", listeners), ("listener.security.protocol.map", "A:PLAINTEXT,B:PLAINTEXT,C:PLAINTEXT"),
            ("inter.broker.listener.name", "A"),
        ]
        do throws(InvalidConfiguration) {
            _ = try NodeConfiguration(values.map { ConfiguredValue(key: $0.0, value: $0.1, origin: .flag) })
            return nil
        } catch {
            return error.problems.first
        }
    }

    @Test func `an IPv4 and an IPv6 address may share a port, and nothing else may`() {
        #expect(problem("A://127.0.0.1:9092,B://[::1]:9092") == nil)
        for wrong in [
            "A://127.0.0.1:9092,B://127.0.0.2:9092", "A://[::1]:9092,B://[::2]:9092",
            "A://localhost:9092,B://[::1]:9092",
            "A://127.0.0.1:9092,B://[::1]:9092,C://127.0.0.2:9092",
        ] {
            #expect(problem(wrong)?.reason.contains("9092") == true, "\(wrong)")
        }
    }
}
