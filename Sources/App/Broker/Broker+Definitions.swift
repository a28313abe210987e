// Keeps AMQP clients out while startup definitions are imported. Until then the AMQP ports stay closed, as in RabbitMQ,
// the management API responds with status 503, and the node is not ready.

package import Amqp
import Basics
import Configuration
import KafkaApi
import Listeners
package import MetadataService

extension Broker {
    /// For the node's own requests, which need not wait for the definitions.
    package var internalAmqp: AmqpServer { AmqpServer(replicas, queues: server.queueGroups) }

    /// Nil once the definitions are loaded, or if there are none.
    var definitionsProblem: String? { withState { $0.definitionsProblem } }

    package func reportDefinitionsDelay(_ reason: String) {
        withState { $0.definitionsProblem = "the node cannot load its AMQP definitions yet: \(reason.printable)" }
    }

    /// Opens the AMQP listeners. Call on the controller loop.
    package func finishLoadingDefinitions() throws(StartFailure) {
        guard !node.isStopping else { throw .stopped }
        try AmqpServer.start(replicas, listeners: listeners, queues: server.queueGroups)
        logOpenPorts(openPorts.filter(\.admitsAmqpUsers))
        withState { $0.definitionsProblem = nil }
    }
}

extension OpenPort {
    var admitsAmqpUsers: Bool { service == .amqp || service == .management }
}
