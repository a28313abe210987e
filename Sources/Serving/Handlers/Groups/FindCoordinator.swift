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

        var topic: CoordinatorTopic {
            switch self {
            case .group: .groups
            case .transaction: .transactions
            case .sharePartition: .shares
            }
        }
    }

    private typealias Found = FindCoordinatorResponse.Coordinator

    /// The first version that has several keys in one request.
    private static let firstBatchVersion: Int16 = 4

    static func handle(_ request: FindCoordinatorRequest, _ call: Call) {
        guard let type = KeyType(rawValue: request.keyType), missingFeature(type, call) == nil else {
            return respond(request, call)
        }
        type.topic.createIfMissing(call.shard.context) { respond(request, call) }
    }

    private static func respond(_ request: FindCoordinatorRequest, _ call: Call) {
        guard call.version < firstBatchVersion else {
            return call.answer(
                FindCoordinatorResponse { $0.coordinators = request.coordinatorKeys.map { find($0, request.keyType, call) } })
        }
        let found = find(request.key, request.keyType, call)
        let reason = found.errorMessage == "" ? found.errorCode.message : found.errorMessage
        call.answer(
            FindCoordinatorResponse {
                ($0.nodeId, $0.host, $0.port) = (found.nodeId, found.host, found.port)
                ($0.errorCode, $0.errorMessage) = (found.errorCode, found.errorCode == .none ? "NONE" : reason)
            })
    }

    /// Returns the error for transactions while the cluster does not have them.
    private static func missingFeature(_ type: KeyType, _ call: Call) -> (code: ErrorCode, text: String)? {
        type == .transaction ? call.shard.node.error(without: .transactions) : nil
    }

    /// Returns the endpoint of the coordinator, or the error if there is none.
    private static func find(_ key: String, _ type: Int8, _ call: Call) -> Found {
        func missing(_ code: ErrorCode, _ message: String = "") -> Found {
            Found { ($0.key, $0.nodeId, $0.port, $0.errorCode, $0.errorMessage) = (key, -1, -1, code, message) }
        }
        guard let type = KeyType(rawValue: type) else { return missing(.invalidRequest, ErrorCode.invalidRequest.message) }
        if let error = missingFeature(type, call) { return missing(error.code, error.text) }
        guard let name = type == .sharePartition ? SharePartitionKey(key)?.description : key else {
            return missing(.invalidRequest)
        }
        guard let id = call.shard.context.peers.coordinator(of: name, in: type.topic),
            let broker = call.shard.view.image.brokers[id],
            !broker.isFenced, let endpoint = broker.endpoint(call.context.listener)
        else { return missing(.coordinatorNotAvailable) }
        return Found {
            ($0.key, $0.nodeId, $0.host, $0.port) = (key, broker.id.rawValue, endpoint.host, Int32(clamping: endpoint.port))
        }
    }
}
