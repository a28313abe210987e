// How the console of a node connects to it: at a listener for clients where they log in with a password, or else at one without a
// login.

import Broker
import Configuration
import Console
import Environment
import Security

extension ConsoleEntry {
    /// `broker` is nil while the node opens its logs.
    init(_ node: NodeConfiguration, _ broker: Broker?) throws(ConsoleClosed) {
        guard node.isBroker else {
            throw ConsoleClosed("This node is a controller. Open the console of a broker.")
        }
        guard let broker else { throw ConsoleClosed("The node opens its logs. This page reloads by itself.", isStarting: true) }
        let listener = try ConsoleEntry.listener(node)
        guard let address = broker.address(of: listener.name) else {
            throw ConsoleClosed("The node starts. This page reloads by itself.", isStarting: true)
        }
        let here = SocketAddress(host: listener.isEverywhere ? "127.0.0.1" : listener.host, port: address.port)
        let endpoint = node.brokerEndpoints.first { $0.name == listener.name } ?? listener
        let announced = SocketAddress(
            host: endpoint.isEverywhere ? "localhost" : endpoint.host, port: endpoint.port == 0 ? address.port : endpoint.port)
        do throws(SecurityError) {
            self.init(
                node: broker.nodeId, address: here, announced: announced,
                encryption: try broker.clientEncryption(of: listener.name),
                mechanisms: ConsoleEntry.passwords(node, listener.name))
        } catch {
            throw ConsoleClosed("The console cannot connect to the listener \(listener.name): \(error)")
        }
    }

    /// The mechanisms for names and passwords that a listener offers.
    private static func passwords(_ node: NodeConfiguration, _ listener: String) -> [SaslMechanism] {
        guard node.saslListeners.contains(listener) else { return [] }
        return node.mechanisms(of: listener).compactMap { SaslMechanism($0) }.filter { $0 != .bearer }
    }

    private static func listener(_ node: NodeConfiguration) throws(ConsoleClosed) -> Listener {
        if let listener = node.consoleListener { return listener }
        let key = NodeConfiguration.consoleListenerKey
        guard let name = node[key]?.uppercased(), !name.isEmpty else {
            throw ConsoleClosed(
                "All listeners of this broker want certificates or tokens. Add one with SCRAM-SHA-512 for the users of the console."
            )
        }
        guard node.brokerListeners.contains(where: { $0.name == name }) else {
            throw ConsoleClosed("\(key)=\(name) is not a listener for clients of this broker.")
        }
        throw ConsoleClosed(
            "\(key)=\(name) accepts neither passwords nor clients without a login. Name a listener with SCRAM or PLAIN.")
    }
}
