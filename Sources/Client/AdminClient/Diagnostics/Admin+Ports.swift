// Lists the open ports of Martlet brokers and the access that each one allows.

package import Basics
package import ClientCore
import KafkaProtocol

package struct PortInfo: Sendable {
    package struct Problem: Hashable, Sendable {
        package var kind: String
        package var text: String
        package var remedy: String
    }

    package var broker: NodeId
    package var address: String
    package var service: String
    /// Whether the port is bound to a loopback address.
    package var isLocal: Bool
    package var isEncrypted: Bool
    package var access: String
    package var problem: Problem?

    fileprivate init?(_ entry: ConfigEntry, broker: NodeId) {
        let fields = DiagnosticRpc.fields(of: entry.value)
        guard fields.count >= 4 else { return nil }
        self.broker = broker
        address = entry.name
        service = fields[0]
        isLocal = fields[1] == "true"
        isEncrypted = fields[2] == "true"
        access = fields[3]
        if fields.count >= 7 { problem = Problem(kind: fields[4], text: fields[5], remedy: fields[6]) }
    }
}

extension Admin {
    /// Brokers that run Apache Kafka or an older release report no ports.
    package func listPorts(completion: @escaping ResultHandler<[PortInfo]>) {
        queryDiagnostics(of: ConfigResource.ports, completion: completion) { entries, broker in
            entries.compactMap { PortInfo($0, broker: broker) }
        }
    }
}
