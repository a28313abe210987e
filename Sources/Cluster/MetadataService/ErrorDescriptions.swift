// Log messages for metadata log failures and failed controller requests.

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

/// A misconfiguration that makes a controller reject every request from this node.
enum ControllerRejection {
    case clusterIdMismatch, missingPermission

    /// Returns nil for an error that affects only a single request.
    init?(_ code: ErrorCode) {
        switch code {
        case .inconsistentClusterId: self = .clusterIdMismatch
        case .clusterAuthorizationFailed: self = .missingPermission
        default: return nil
        }
    }

    /// Tells the operator how to fix the problem.
    var advice: String {
        switch self {
        case .clusterIdMismatch:
            "a controller belongs to another cluster: check controller.quorum.bootstrap.servers and controller.quorum.voters"
        case .missingPermission: "a controller refuses this node: \(missingPermissionAdvice)"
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
    /// Describes the failure, or the response's error code, for a log message.
    package func reason(_ code: (Success) -> ErrorCode) -> String {
        switch self {
        case .success(let response): "the controller responded \(code(response))"
        case .failure(let failure): "\(failure)"
        }
    }
}
