// DescribeCluster (KIP-700): the nodes that a client can reach. On a listener for clients they are brokers, on a
// listener for controllers they are controllers (KIP-919). Tools with `--bootstrap-controller` send it first.

import Basics
import ClusterImage
import KafkaApi
import KafkaProtocol
import MetadataService
import ReplicaManagement

enum DescribeClusterHandler {
    /// The kind of nodes behind a listener.
    private enum EndpointType: Int8 {
        case broker = 1
        case controller = 2
    }

    static func handle(_ request: DescribeClusterRequest, call: Call) {
        let own = call.context.origin.kind == .controller ? EndpointType.controller : .broker
        switch EndpointType(rawValue: request.endpointType) {
        case own: call.respond(own == .controller ? controllers(call) : response(request, call: call))
        case let wanted?:
            respondWithError(
                call, code: .mismatchedEndpointType,
                message:
                    "The request was sent to an endpoint of type \(name(own)), but we wanted an endpoint of type \(name(wanted))"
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

    /// Describes the registered controllers by their endpoints with the name of this listener.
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

    private static func response(_ request: DescribeClusterRequest, call: Call) -> DescribeClusterResponse {
        let view = call.shard.view
        let brokers = view.image.brokers.values.filter { !$0.isFenced || request.includeFencedBrokers }
        return DescribeClusterResponse {
            $0.isMartlet = request.includeSoftware
            $0.clusterId = view.image.clusterId
            $0.controllerId = view.contact(for: call.shard.node.nodeId).rawValue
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
