// Requests for the active controller. A broker forwards those of its clients. Requests that come by a listener for controllers
// are handled only if this node has the active controller.

import Authorization
import Basics
import Environment
package import Metadata
import Operations
package import WireProtocol

package enum ControllerHandler {
    /// How long a broker tries to reach the active controller.
    private static let timeout: Duration = .seconds(30)

    package static func handle<Request: ControllerRequest>(_ request: Request, _ call: Call) {
        if call.context.origin.isForControllers {
            handleAsController(request, call)
        } else {
            forward(request, for: call) { call.answer($0) }
        }
    }

    /// Handles the heartbeat of a broker. The controller also learns when the connection ends, since the process of the broker
    /// may have ended with it.
    static func handleHeartbeat(_ request: BrokerHeartbeatRequest, _ call: Call) {
        if call.context.origin.isForControllers {
            let (node, broker) = (call.shard.node, NodeId(request.brokerId))
            _ = call.atEndOfConnection("heartbeats") { node.heartbeatConnectionEnded(broker) }
        }
        handle(request, call)
    }

    /// Sends `request` to the active controller in the name of the client of `call`.
    package static func forward<Request: ControllerRequest>(
        _ request: Request, for call: Call, _ completion: @escaping (Request.Response) -> Void
    ) {
        let client = RequestingClient(parking: call, version: call.version)
        call.shard.node.sendToController(request, of: client, timeout: timeout, on: call.loop) { result in
            switch result {
            case .success(let response): completion(response)
            case .failure(.unsupported):
                let controller = call.shard.node.quorumLeader
                completion(
                    request.unsupportedResponse(
                        "The active controller, node \(controller), has an older release without this request. Upgrade the node: another one"
                            + " takes over when it stops."))
            case .failure(let failure): completion(request.errorResponse(failure.code))
            }
        }
    }

    /// Handles the request if this node has the active controller; else responds NOT_CONTROLLER.
    private static func handleAsController<Request: ControllerRequest>(_ request: Request, _ call: Call) {
        let node = call.shard.node
        let completion = Confined({ (response: Request.Response) in call.answer(response) }, to: call.loop)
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
    /// The client of `call`, for a request in `version` that goes on after the call has its response.
    init(of call: Call, version: Int16) {
        let (context, origin) = (call.context, call.context.origin)
        self.init(
            clientId: context.clientId, correlationId: context.correlationId, version: version, host: origin.remoteAddress.host,
            principal: origin.principal, listener: origin.listener)
    }

    /// The client of `call`, for a request in `version` that the call waits for. Parks the call: the client gives the request up when its
    /// connection ends.
    init(parking call: Call, version: Int16) {
        self.init(of: call, version: version)
        let withdrawal = Withdrawal()
        self.withdrawal = withdrawal
        if call.canBeAnswered {
            call.park { reason in if reason == .disconnected { withdrawal.withdraw() } }
        } else {
            withdrawal.withdraw()
        }
    }
}
