// DescribeCluster (KIP-700): lists the brokers on a client listener, or the controllers on a controller listener
// (KIP-919). It is the first request that tools send with `--bootstrap-controller`.

import Basics
import ClusterImage
import KafkaApi
import KafkaProtocol
import MetadataService
import ReplicaManagement

enum DescribeClusterHandler {
    /// The kind of node that a listener exposes.
    private enum EndpointType: Int8 {
        case broker = 1
        case controller = 2
    }

    static func handle(_ request: DescribeClusterRequest, call: Call) {
        let listenerType = call.context.origin.kind == .controller ? EndpointType.controller : .broker
        switch EndpointType(rawValue: request.endpointType) {
        case listenerType: call.respond(listenerType == .controller ? controllers(call) : response(request, call: call))
        case let requested?:
            respondWithError(
                call, code: .mismatchedEndpointType,
                message:
                    """
                    The request was sent to an endpoint of type \(name(listenerType)), but we wanted an endpoint \
                    of type \(name(requested))
                    """
            )
        case nil:
            respondWithError(
                call, code: .unsupportedEndpointType, message: "Unsupported endpoint type \(request.endpointType)")
        }
    }

    private static func name(_ type: EndpointType) -> String { type == .broker ? "BROKER" : "CONTROLLER" }

    /// Version 0 has no error codes for endpoint types.
    private static func respondWithError(_ call: Call, code: ErrorCode, message: String) {
        call.respond(
            DescribeClusterResponse {
                $0.errorCode = call.version == 0 ? .invalidRequest : code
                $0.errorMessage = message
            })
    }

    /// Lists the registered controllers, using the endpoints that match the request's listener name.
    private static func controllers(_ call: Call) -> DescribeClusterResponse {
        let image = call.shard.view.image
        return DescribeClusterResponse {
            $0.endpointType = EndpointType.controller.rawValue
            $0.clusterId = image.clusterId
            $0.controllerId = call.shard.node.quorumLeader.rawValue
            for (id, controller) in image.controllers.sorted(by: { $0.key < $1.key }) {
                guard let endpoint = controller.endPoints.first(where: { $0.name == call.context.origin.listener })
                else { continue }
                $0.brokers.append(
                    DescribeClusterResponse.DescribeClusterBroker {
                        $0.brokerId = id.rawValue
                        $0.host = endpoint.host
                        $0.port = Int32(clamping: endpoint.port)
                    })
            }
        }
    }

    /// Lists the brokers that have an endpoint for the request's listener. The reported controller is a live broker,
    /// normally this one, because every broker forwards to the active controller. `includeSoftware` and `isMartlet` are
    /// protocol extensions that let a client tell Martlet from Apache Kafka.
    private static func response(_ request: DescribeClusterRequest, call: Call) -> DescribeClusterResponse {
        let view = call.shard.view
        let brokers = view.image.brokers.values.filter { !$0.isFenced || request.includeFencedBrokers }
        return DescribeClusterResponse {
            $0.isMartlet = request.includeSoftware
            $0.clusterId = view.image.clusterId
            $0.controllerId = view.advertisedController(for: call.shard.node.nodeId).rawValue
            for broker in brokers.sorted(by: { $0.id < $1.id }) {
                guard let endpoint = broker.endpoint(call.context.origin.listener) else { continue }
                $0.brokers.append(
                    DescribeClusterResponse.DescribeClusterBroker {
                        $0.brokerId = broker.id.rawValue
                        $0.host = endpoint.host
                        $0.port = Int32(clamping: endpoint.port)
                        $0.rack = broker.rack
                        $0.isFenced = broker.isFenced
                    })
            }
            if request.includeClusterAuthorizedOperations {
                $0.clusterAuthorizedOperations = AuthorizedOperations.cluster
            }
        }
    }
}
