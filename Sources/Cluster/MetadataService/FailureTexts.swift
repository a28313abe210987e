// Log texts for failures of the metadata log and of requests to the controller.

package import KafkaProtocol

extension ControllerClientError: CustomStringConvertible {
    package var description: String {
        switch self {
        case .timedOut: "no controller responded in time"
        case .stopped: "this node stops"
        case .unsupported: "the controller has an older release that does not support the request"
        case .failed: "the controller rejected the request, or sent an invalid response"
        case .storage(let error): "\(error)"
        }
    }
}

/// Why a controller refuses every request of this node.
enum ControllerRejection {
    case otherCluster, missingRight

    /// Nil for a code that concerns a single request.
    init?(_ code: ErrorCode) {
        switch code {
        case .inconsistentClusterId: self = .otherCluster
        case .clusterAuthorizationFailed: self = .missingRight
        default: return nil
        }
    }

    /// What an operator can do.
    var advice: String {
        switch self {
        case .otherCluster:
            "a controller belongs to another cluster: check controller.quorum.bootstrap.servers and controller.quorum.voters"
        case .missingRight: "a controller refuses this node: \(missingPermissionAdvice)"
        }
    }
}

/// Operator advice for when other nodes deny this node's requests.
package let missingPermissionAdvice =
    "its user must be in super.users of all nodes, or have the right cluster-action"
    + " (martlet acl add --allow USER --operation cluster-action --cluster); the log of the other node names the user"

extension MetadataFailure: CustomStringConvertible {
    package var description: String {
        switch self {
        case .storage(let error): "\(error)"
        case .stopped: "this node stops"
        case .notController: "this node does not have the active controller"
        case .timedOut: "the metadata quorum did not commit the change in time"
        }
    }
}

extension Result where Failure == ControllerClientError {
    /// Returns the failure, or the error code of a response that is an error.
    package func reason(_ code: (Success) -> ErrorCode) -> String {
        switch self {
        case .success(let response): "the controller responded \(code(response))"
        case .failure(let failure): "\(failure)"
        }
    }
}
