// What a node has for AMQP 0-9-1: its listeners, and the virtual host that all their connections share.

import Basics
import Configuration
import Environment
package import Listeners
package import Metadata
import Synchronization

/// Any thread may call.
package final class AmqpServer: Sendable {
    let node: NodeContext
    /// The loop of the virtual host: the last one, since the first has the controller.
    private let home: any EventLoop
    /// Nil until the first client is there.
    private let host = Mutex<Confined<VirtualHost>?>(nil)

    private init(_ node: NodeContext) { (self.node, home) = (node, node.environment.loops[node.environment.loops.count - 1]) }

    /// Opens the listeners of `martlet.amqp.listeners`, if the node is a broker and has any.
    package static func listen(_ node: NodeContext, _ listeners: Listeners) throws(StartFailure) {
        let configured = node.configuration.amqpListeners
        guard !configured.isEmpty else { return }
        let server = AmqpServer(node)
        for listener in configured {
            let entrance = Entrance(listener.name, for: .clients, closesIdleConnections: false) { AmqpSession($0, server) }
            let address = try listeners.open(
                entrance, at: SocketAddress(host: listener.host, port: listener.port), on: node.environment.network)
            node.logger.warning(
                "broker", "AMQP queues are in the memory of this node, durable ones too: their messages end with it",
                [("listener", "amqp://\(address)")], isEvery: true)
        }
    }

    /// Runs `step` in the loop of the virtual host. The steps of one thread keep their order.
    func post(_ step: @escaping @Sendable (VirtualHost) -> Void) {
        home.post { [self] in
            if let known = host.withLock({ $0 }) { return step(known.value) }
            let given = node.configuration.int(NodeConfiguration.amqpQueueBytesKey)
            let made = VirtualHost(
                home, node.environment, node.logger, messageBytesMax: given > 0 ? given : node.environment.memoryBytes / 8)
            let confined = Confined(made, to: home)
            host.withLock { $0 = confined }
            step(made)
        }
    }
}
