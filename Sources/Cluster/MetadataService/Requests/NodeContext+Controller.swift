// Sends requests from any loop of a node to the active controller, on this node or another.

package import Basics
package import Environment
package import KafkaProtocol

extension NodeContext {
    /// Sends `request` to the active controller. `completion` runs on `loop`, which must be the caller's loop.
    package func sendToController<Request: ControllerRequest>(
        _ request: Request, of client: RequestingClient? = nil, timeout: Duration, on loop: any EventLoop,
        completion: @escaping (Result<Request.Response, ControllerClientError>) -> Void
    ) {
        let completion = Confined(completion, to: loop)
        controllerLoop.post {
            guard let sender = self.controllerClient?.value else {
                return loop.post { completion.value(.failure(.stopped)) }
            }
            sender.send(request, of: client, deadline: self.controllerLoop.now + timeout) { result in
                loop.post { completion.value(result) }
            }
        }
    }

    /// Notifies the controller that the connection carrying `broker`'s heartbeats has closed.
    package func heartbeatConnectionClosed(_ broker: NodeId) {
        controllerLoop.post { self.metadata?.value.heartbeatConnectionClosed(broker) }
    }
}
