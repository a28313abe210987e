// FindCoordinator: the broker that coordinates a group, the transactions of a producer, or the state of a share partition. The first request
// of each kind creates the topic with the state of its coordinators.

import Basics
import ClusterImage
import Coordinators
import Environment
import Metadata
import Operations
import Peers
import Replicas
import Shares
import WireProtocol

enum FindCoordinatorHandler {
    private enum KeyType: Int8 {
        case group = 0
        case transaction = 1
        case sharePartition = 2

        var topic: CoordinatorTopic? {
            switch self {
            case .group: .groups
            case .transaction: .transactions
            case .sharePartition: .shares
            }
        }
    }

    /// The endpoint of a coordinator, or the error if there is none.
    private struct Found {
        var node: Int32 = -1
        var host = ""
        var port: Int32 = -1
        var code = ErrorCode.none
        /// Error message in versions with several keys.
        var message = ""
    }

    /// The first version that has several keys in one request.
    private static let firstBatchVersion: Int16 = 4

    static func handle(_ request: FindCoordinatorRequest, _ call: Call) {
        guard let type = KeyType(rawValue: request.keyType), let topic = type.topic, missingFeature(type, call) == nil else {
            return respond(request, call)
        }
        topic.createIfMissing(call.shard.context) { respond(request, call) }
    }

    private static func respond(_ request: FindCoordinatorRequest, _ call: Call) {
        guard call.version >= firstBatchVersion else {
            let found = find(request.key, request.keyType, call)
            let reason = found.message.isEmpty ? found.code.message : found.message
            return call.answer(
                FindCoordinatorResponse {
                    $0.errorCode = found.code
                    $0.errorMessage = found.code == .none ? "NONE" : reason
                    $0.nodeId = found.node
                    $0.host = found.host
                    $0.port = found.port
                })
        }
        call.answer(
            FindCoordinatorResponse {
                $0.coordinators = request.coordinatorKeys.map { key in
                    let found = find(key, request.keyType, call)
                    return FindCoordinatorResponse.Coordinator {
                        $0.key = key
                        $0.nodeId = found.node
                        $0.host = found.host
                        $0.port = found.port
                        $0.errorCode = found.code
                        $0.errorMessage = found.message
                    }
                }
            })
    }

    /// Returns the error for transactions while the cluster does not have them.
    private static func missingFeature(_ type: KeyType, _ call: Call) -> Found? {
        guard type == .transaction, let error = call.shard.node.error(without: .transactions) else { return nil }
        return Found(code: error.code, message: error.text)
    }

    private static func find(_ key: String, _ type: Int8, _ call: Call) -> Found {
        if let type = KeyType(rawValue: type), let missing = missingFeature(type, call) { return missing }
        return switch KeyType(rawValue: type) {
        case .group: coordinator(of: key, .groups, call)
        case .transaction: coordinator(of: key, .transactions, call)
        case .sharePartition:
            if let key = SharePartitionKey(key) {
                coordinator(of: key.description, .shares, call)
            } else {
                Found(code: .invalidRequest)
            }
        case nil: Found(code: .invalidRequest, message: ErrorCode.invalidRequest.message)
        }
    }

    private static func coordinator(of key: String, _ topic: CoordinatorTopic, _ call: Call) -> Found {
        guard let id = call.shard.context.peers.coordinator(of: key, in: topic), let broker = call.shard.view.image.brokers[id],
            !broker.isFenced,
            let endpoint = call.shard.server.endpoint(of: broker, for: call.context)
        else { return Found(code: .coordinatorNotAvailable) }
        return Found(node: broker.id.rawValue, host: endpoint.host, port: Int32(truncatingIfNeeded: endpoint.port))
    }
}
