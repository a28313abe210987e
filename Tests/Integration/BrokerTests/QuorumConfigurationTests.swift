// Tests which endpoints a controller advertises to the quorum.

import Broker
import Configuration
import MetadataService
import Raft
import Testing

@Suite struct QuorumConfigurationTests {
    private func endpoints(_ host: String, _ settings: (String, String)...) throws -> [Voter.Endpoint] {
        let given = [
            ("listeners", "PLAINTEXT://\(host):9092,CONTROLLER://\(host):9093"),
            ("controller.listener.names", "CONTROLLER"),
            ("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT"), ("log.dirs", "/data"),
        ]
        return try NodeConfiguration((given + settings).map { ConfiguredValue(key: $0.0, value: $0.1, origin: .flag) })
            .localQuorumEndpoints
    }

    @Test(arguments: ["", "0.0.0.0"])
    func `a wildcard address is not advertised, and a standalone node uses localhost`(host: String) throws {
        #expect(try endpoints(host).map(\.host) == ["localhost"])
        #expect(try endpoints(host, ("controller.quorum.bootstrap.servers", "a:9093")).isEmpty)
    }

    @Test func `a specific address is advertised unchanged`() throws {
        let advertised = try endpoints("b", ("controller.quorum.bootstrap.servers", "a:9093"))
        #expect(advertised == [Voter.Endpoint(name: "CONTROLLER", host: "b", port: 9093)])
    }
}
