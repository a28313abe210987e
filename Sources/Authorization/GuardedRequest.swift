// Which rights a request needs, and what becomes of it without them. Handlers get only what the client may ask for, and their response is
// completed with the refusals. The few that must ask for themselves do so by ClientAccess+Questions.swift.

package import Access
package import WireProtocol

/// A request whose needs are known. All requests that a node serves are such.
package protocol GuardedRequest: RequestMessage {
    /// Removes what the client may not ask for. `form` tells how the request came.
    mutating func restrict(to access: ClientAccess, _ form: RequestForm) -> Restriction<Response>
}

package struct RequestForm: Sendable {
    package var version: Int16
    /// Whether the listener is one for controllers.
    package var isForControllers: Bool

    package init(version: Int16, isForControllers: Bool) {
        self.version = version
        self.isForControllers = isForControllers
    }
}

/// What the rights of a client leave of its request.
package enum Restriction<Response> {
    /// All of it.
    case none
    /// Nothing: this is the response.
    case refused(Response)
    /// A part. The closure completes the response to that.
    case partly((inout Response) -> Void)
    /// A part, and no response can say so: the connection closes after it.
    case partlyWithoutResponse

    /// What is left without `refused`. Each gets a result in the response.
    package static func without<Refused, Result>(
        _ refused: [Refused], in results: WritableKeyPath<Response, [Result]>, _ result: @escaping (Refused) -> Result
    ) -> Restriction {
        guard !refused.isEmpty else { return .none }
        return .partly { $0[keyPath: results] += refused.map(result) }
    }
}

/// Requests that can be rejected as a whole, since their response has an error code of its own.
extension GuardedRequest where Response: ResponseWithErrorCode {
    func needs(_ operation: AccessOperation, _ resource: Resource, of access: ClientAccess) -> Restriction<Response> {
        guard !access.allows(operation, resource) else { return .none }
        return .refused(Response(errorCode: resource.type.missingRightError))
    }
}

/// A response, or a part of one, that has an error in words, too.
package protocol ExplainedResult: WireStruct {
    var errorCode: ErrorCode { get set }
    var errorMessage: String? { get set }
}

extension ExplainedResult {
    /// `fill` sets what the error is about.
    package init(refused code: ErrorCode, _ fill: (inout Self) -> Void = { _ in }) {
        self.init()
        (errorCode, errorMessage) = (code, code.message)
        fill(&self)
    }
}

extension ResourceType {
    /// The error for a client without the right.
    package var missingRightError: ErrorCode {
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
