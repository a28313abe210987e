// The client attributes that telemetry subscriptions match against (KIP-714).

package import Basics
import Configuration
package import Environment

package struct TelemetryClient: Hashable, Sendable {
    /// The client instance ID that the client sent, or a random one if it subscribed with the zero UUID.
    package var instance: Uuid
    package var software: ClientSoftware
    package var address: SocketAddress

    package init(_ instance: Uuid, software: ClientSoftware, address: SocketAddress) {
        self.instance = instance
        self.software = software
        self.address = address
    }

    func value(of attribute: ClientMatch.Attribute) -> String {
        switch attribute {
        case .instance: instance.description
        case .clientId: software.clientId
        case .softwareName: software.name
        case .softwareVersion: software.version
        case .sourceAddress: address.host
        case .sourcePort: "\(address.port)"
        }
    }
}
