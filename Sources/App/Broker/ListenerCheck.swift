// Checks the listeners of a node before it formats a directory or opens a log, so that a node that cannot serve changes
// nothing.

import Configuration
import Environment
import KafkaApi
import Listeners
import MetadataService

extension OpenedDirectories {
    /// Throws if another process uses a port of the node, or if the machine does not have one of its addresses.
    static func requireListeners(_ environment: Environment, node: NodeConfiguration) throws(StartFailure) {
        for listener in node.listeners + (node.needsAmqpListeners ? node.amqpListeners : []) where listener.port != 0 {
            do throws(NetworkError) {
                try environment.network.checkAvailable(node.address(of: listener))
            } catch {
                throw .network("\(listener.name)://\(listener.host):\(listener.port)", error)
            }
        }
    }
}
