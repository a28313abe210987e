// Handles requests for the active controller. A broker forwards client requests to it. Requests that arrive on a
// controller listener are handled only if this node is the active controller.

import Authorization
import Basics
import DataPath
import Environment
package import KafkaProtocol
package import MetadataService

package enum ControllerHandler {
    /// How long a broker tries to reach the active controller.
    private static let timeout: Duration = .seconds(30)

    package static func handle<Request: ControllerRequest>(_ request: Request, call: Call) {
        if call.context.origin.isControllerListener {
            handleAsController(request, call: call)
        } else {
            forward(request, for: call) { call.respond($0) }
        }
    }

    /// Handles a broker heartbeat. The controller is also notified when the connection closes, because the broker
    /// process may have exited.
    static func handleHeartbeat(_ request: BrokerHeartbeatRequest, call: Call) {
        if call.context.origin.isControllerListener {
            let node = call.shard.node
            let broker = NodeId(request.brokerId)
            _ = call.onConnectionClose("heartbeats") { node.heartbeatConnectionClosed(broker) }
        }
        handle(request, call: call)
    }

    /// Sends `request` to the active controller on behalf of the client of `call`.
    package static func forward<Request: ControllerRequest>(
        _ request: Request, for call: Call, completion: @escaping (Request.Response) -> Void
    ) {
        let client = RequestingClient(parking: call, version: call.version)
        call.shard.node.sendToController(request, of: client, timeout: timeout, on: call.loop) { result in
            switch result {
            case .success(let response): completion(response)
            case .failure(.unsupported):
                let controller = call.shard.node.quorumLeader
                completion(
                    request.unsupportedResponse(
                        """
                        The active controller, node \(controller), runs an older release that does not support \
                        this request. Upgrade that node; another controller takes over when it stops.
                        """))
            case .failure(let failure): completion(request.errorResponse(failure.code))
            }
        }
    }

    /// Handles the request if this node is the active controller; otherwise responds with NOT_CONTROLLER.
    private static func handleAsController<Request: ControllerRequest>(_ request: Request, call: Call) {
        let node = call.shard.node
        let completion = Confined({ (response: Request.Response) in call.respond(response) }, to: call.loop)
        let requester = Requester(principal: call.context.origin.principal)
        node.controllerLoop.post {
            let respond: (Request.Response) -> Void = { response in
                completion.confinement.post { completion.value(response) }
            }
            let driver = node.metadata?.value
            guard let driver, driver.isActive else { return respond(request.errorResponse(.notController, by: driver)) }
            request.handle(on: driver, by: requester) { result in
                switch result {
                case .success(let response): respond(response)
                case .failure(let failure): respond(request.errorResponse(failure.code, by: driver))
                }
            }
        }
    }
}

extension RequestingClient {
    /// The client of `call`, for a controller request that outlives the call.
    init(of call: Call, version: Int16) {
        let context = call.context
        let origin = call.context.origin
        self.init(
            clientId: context.clientId, correlationId: context.correlationId, version: version,
            host: origin.remoteAddress.host, principal: origin.principal, listener: origin.listener)
    }

    /// The client of `call`, for a controller request that the call waits for. Parks the call, and cancels the request
    /// if the client disconnects.
    init(parking call: Call, version: Int16) {
        self.init(of: call, version: version)
        let requestCancellation = RequestCancellation()
        self.cancellation = requestCancellation
        if call.canRespond {
            call.park { reason in if reason == .disconnected { requestCancellation.cancel() } }
        } else {
            requestCancellation.cancel()
        }
    }
}
