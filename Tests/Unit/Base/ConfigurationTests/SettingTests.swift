import Configuration
import Testing

@Suite struct SettingTests {
    @Test func `a missing or malformed value yields the default`() {
        #expect(BrokerKeys.brokerSessionTimeoutMs.value(of: " 12 ") == 12)
        #expect(BrokerKeys.brokerSessionTimeoutMs.value(of: nil) == 9000)
        #expect(BrokerKeys.brokerSessionTimeoutMs.value(of: "soon") == 9000)
        #expect(TopicKeys.cleanupPolicy.value(in: ["cleanup.policy": "compact, delete"]) == ["compact", "delete"])
    }

    @Test func `only an optional setting is nullable`() {
        #expect(BrokerKeys.logRollMs.value(of: nil) == nil && BrokerKeys.logRollMs.value(of: "5") == 5)
        #expect(BrokerKeys.logRollMs.key.isNullable && !BrokerKeys.logRollHours.key.isNullable)
        for key in [KeyTable.broker, .topic, .group, .clientMetrics].flatMap(\.keys) {
            #expect(key.isNullable || key.defaultValue != nil, "\(key.name)")
        }
    }
}
