// Authorizes Kafka requests before they are handled. Unauthorized parts are removed from the request, and their errors
// are added to the handler's response. The few handlers that need further checks call `ClientAccess` directly.

package import Acl
package import KafkaProtocol

/// A request that defines its required permissions. Every request that a node serves conforms.
package protocol GuardedRequest: RequestMessage {
    /// Removes the parts of the request that the client is not authorized for.
    mutating func restrict(to access: ClientAccess, form: RequestForm) -> Restriction<Response>
}

/// The API version and the kind of listener on which a request arrived.
package struct RequestForm: Sendable {
    package var version: Int16
    /// Whether the listener is one for controllers.
    package var isForControllers: Bool

    package init(version: Int16, isForControllers: Bool) {
        self.version = version
        self.isForControllers = isForControllers
    }
}

/// The result of authorizing a request.
package enum Restriction<Response> {
    /// The whole request is allowed.
    case none
    /// The whole request is denied with this response.
    case refused(Response)
    /// The remaining request is handled; the closure then filters the response and adds errors for the denied parts.
    case partly((inout Response) -> Void)
    /// Part of a request that has no response (Produce with acks=0) was denied. The connection closes after the rest is
    /// handled.
    case partlyWithoutResponse

    /// Returns a restriction that appends one error result to the response for each element of `refused`.
    package static func without<Refused, Result>(
        _ refused: [Refused], in results: WritableKeyPath<Response, [Result]>, result: @escaping (Refused) -> Result
    ) -> Restriction {
        guard !refused.isEmpty else { return .none }
        return .partly { $0[keyPath: results] += refused.map(result) }
    }
}

/// Requests that can be rejected as a whole, since their response has an error code of its own.
extension GuardedRequest where Response: ResponseWithErrorCode {
    func requirePermission(_ operation: AccessOperation, resource: Resource, of access: ClientAccess) -> Restriction<
        Response
    > {
        guard !access.allows(operation, resource: resource) else { return .none }
        return .refused(Response(errorCode: resource.type.authorizationError))
    }
}

/// A response, or part of one, with both an error code and an error message.
package protocol ResultWithErrorMessage: WireStruct {
    var errorCode: ErrorCode { get set }
    var errorMessage: String? { get set }
}

extension ResultWithErrorMessage {
    /// `fill` sets the fields that identify the failed resource.
    package init(refused code: ErrorCode, fill: (inout Self) -> Void = { _ in }) {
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
    /// Removes the elements that do not fulfil the condition, and returns them.
    package mutating func removeRefused(unless isAllowed: (Element) -> Bool) -> [Element] {
        guard let first = firstIndex(where: { !isAllowed($0) }) else { return [] }
        var refused = [self[first]]
        var kept = Array(self[..<first])
        for element in self[(first + 1)...] {
            if isAllowed(element) { kept.append(element) } else { refused.append(element) }
        }
        self = kept
        return refused
    }
}
