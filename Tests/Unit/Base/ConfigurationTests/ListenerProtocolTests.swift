// Tests each listener's security protocol. An implicit default could leave a port unprotected.

import Configuration
import Testing

@Suite struct ListenerProtocolTests {
    private static func node(_ settings: [String: String]) throws -> NodeConfiguration {
        let login = [
            "sasl.enabled.mechanisms": "PLAIN",
            "listener.name.clients.plain.sasl.jaas.config": "PlainLoginModule required user_a=\"b\";",
        ]
        let values = settings.merging(
            settings["listener.security.protocol.map"]?.contains("CLIENTS:SASL") ?? false ? login : [:]
        ) {
            $1
        }
        return try NodeConfiguration(values.map { ConfiguredValue(key: $0.key, value: $0.value, origin: .file) })
    }

    /// Returns the key and the reason of the only problem.
    private static func problem(_ settings: [String: String]) -> ConfigurationProblem? {
        do {
            _ = try node(settings)
            return nil
        } catch let error as InvalidConfiguration {
            return error.problems.count == 1 ? error.problems[0] : nil
        } catch {
            return nil
        }
    }

    private static let controllers = ["controller.listener.names": "CONTROLLER"]
    private static let map = "listener.security.protocol.map"

    @Test(arguments: [
        // A map that forgets the listener.
        ["listeners": "CLIENTS://:9092,CONTROLLER://:9093", map: "CLIENTS:SASL_SSL"],
        ["listeners": "CLIENTS://:9092,CONTROLLER://:9093", map: "CLIENTS:PLAINTEXT"],
        // No map beside a secured listener.
        ["listeners": "SSL://:9092,CONTROLLER://:9093"],
        ["listeners": "plaintext://:9091,ssl://:9092,controller://:9093"],
        [
            "listeners": "PLAINTEXT://:9092,CONTROLLER://:9093,SSL://:9094",
            "controller.listener.names": "CONTROLLER,SSL",
        ],
        // A broker that connects to controllers elsewhere.
        [
            "listeners": "SSL://:9092", "process.roles": "broker", "node.id": "7",
            "controller.quorum.voters": "1@a:9093",
        ],
        [
            "listeners": "PLAINTEXT://:9092", "process.roles": "broker", "node.id": "7",
            "controller.quorum.voters": "1@a:9093", map: "PLAINTEXT:PLAINTEXT",
        ],
    ])
    func `a controller listener without a protocol fails startup`(settings: [String: String]) {
        let problem = Self.problem(Self.controllers.merging(settings) { $1 })
        #expect(problem?.key == "controller.listener.names")
        #expect(problem?.reason.contains("no protocol for CONTROLLER; add CONTROLLER:SSL") ?? false)
    }

    @Test func `the controller listener defaults to plaintext only if no listener is secured`() throws {
        let plain = try Self.node(
            Self.controllers.merging(["listeners": "PLAINTEXT://:9092,CONTROLLER://:9093"]) { $1 })
        #expect(plain.controllerEndpoint?.protocolName == "PLAINTEXT" && plain.tlsListeners.isEmpty)
        let named = try Self.node([
            "listeners": "CLIENTS://:9092,CONTROLLER://:9093", Self.map: "CLIENTS:SASL_SSL,CONTROLLER:SSL",
            "controller.listener.names": "CONTROLLER",
        ])
        #expect(
            named.controllerEndpoint?.protocolName == "SSL" && named.tlsListeners == ["CLIENTS", "CONTROLLER"])
    }

    @Test func `the inter-broker listener must use the requested protocol`() throws {
        let key = "security.inter.broker.protocol"
        let listeners = ["listeners": "A://:9092,B://:9093", Self.map: "A:PLAINTEXT,B:SSL"]
        #expect(try Self.node(listeners.merging([key: "SSL"]) { $1 }).interBrokerListener == "B")
        let problem = Self.problem(listeners.merging([key: "SASL_SSL"]) { $1 })
        #expect(problem?.key == key && problem?.reason.contains("would connect to A, which uses PLAINTEXT") ?? false)
        #expect(Self.problem(listeners.merging([key: "SSL", "inter.broker.listener.name": "A"]) { $1 })?.key == key)
        // Kafka reports this value for every node that sets the listener name.
        #expect(
            try Self.node(listeners.merging([key: "PLAINTEXT", "inter.broker.listener.name": "B"]) { $1 })
                .interBrokerListener
                == "B")
    }
}
