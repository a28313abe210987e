// Authorizes Kafka requests before they are handled. Unauthorized parts are removed from the request, and their errors
// are added to the handler's response. The few handlers that need further checks call `ClientAccess` directly.

package import Acl
package import KafkaProtocol

/// A request that defines its required permissions. Every request that a node serves conforms.
package protocol AuthorizableRequest: RequestMessage {
    /// Removes the parts of the request that the client is not authorized for.
    mutating func restrict(to access: ClientAccess, form: AuthorizationContext) -> AuthorizationOutcome<Response>
}

/// The API version and the kind of listener on which a request arrived.
package struct AuthorizationContext: Sendable {
    package var version: Int16
    /// Whether the request arrived on a controller listener.
    package var isForControllers: Bool

    package init(version: Int16, isForControllers: Bool) {
        self.version = version
        self.isForControllers = isForControllers
    }
}

/// The result of authorizing a request.
package enum AuthorizationOutcome<Response> {
    /// The whole request is allowed.
    case none
    /// The whole request is denied with this response.
    case denied(Response)
    /// The remaining request is handled; the closure then filters the response and adds errors for the denied parts.
    case filtered((inout Response) -> Void)
    /// Part of a request that has no response (Produce with acks=0) was denied. The connection closes after the rest is
    /// handled.
    case filteredWithoutResponse

    /// Returns a restriction that appends one error result to the response for each element of `denied`.
    package static func appendingErrors<Denied, Result>(
        _ denied: [Denied], in results: WritableKeyPath<Response, [Result]>, result: @escaping (Denied) -> Result
    ) -> AuthorizationOutcome {
        guard !denied.isEmpty else { return .none }
        return .filtered { $0[keyPath: results] += denied.map(result) }
    }
}

/// Helpers for requests whose response has a top-level error code, so they can be denied as a whole.
extension AuthorizableRequest where Response: ResponseWithErrorCode {
    func requirePermission(_ operation: AclOperation, resource: Resource, of access: ClientAccess)
        -> AuthorizationOutcome<
            Response
        >
    {
        guard !access.allows(operation, resource: resource) else { return .none }
        return .denied(Response(errorCode: resource.type.authorizationError))
    }
}

/// A response, or part of one, with both an error code and an error message.
package protocol ResultWithErrorMessage: WireStruct {
    var errorCode: ErrorCode { get set }
    var errorMessage: String? { get set }
}

extension ResultWithErrorMessage {
    /// `fill` sets the fields that identify the failed resource.
    package init(denied code: ErrorCode, fill: (inout Self) -> Void = { _ in }) {
        self.init()
        errorCode = code
        errorMessage = code.message
        fill(&self)
    }
}

extension ResourceType {
    /// The error code for a denied operation on this resource type.
    package var authorizationError: ErrorCode {
        switch self {
        case .topic: .topicAuthorizationFailed
        case .group: .groupAuthorizationFailed
        case .cluster, .user: .clusterAuthorizationFailed
        case .transactionalId: .transactionalIdAuthorizationFailed
        case .delegationToken: .delegationTokenAuthorizationFailed
        }
    }
}

extension Array {
    /// Removes and returns the elements that are not allowed.
    package mutating func removeDenied(unless isAllowed: (Element) -> Bool) -> [Element] {
        guard let first = firstIndex(where: { !isAllowed($0) }) else { return [] }
        var denied = [self[first]]
        var kept = Array(self[..<first])
        for element in self[(first + 1)...] {
            if isAllowed(element) { kept.append(element) } else { denied.append(element) }
        }
        self = kept
        return denied
    }
}
