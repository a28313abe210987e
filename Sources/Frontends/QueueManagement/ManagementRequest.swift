// Request, response, error and caller types of the RabbitMQ management API, which is served over HTTP and Kafka
// connections.

import AmqpEncoding
package import Bytes
import QueueEngine

package struct ManagementRequest: Sendable {
    /// The HTTP method, in uppercase.
    package let method: String
    /// The path segments after `/api`.
    let path: [[UInt8]]
    let query: [String: String]
    let body: ByteSlice
    /// The reason sent to a client whose connection this request closes.
    package var reason: String?

    /// `target` is the URL-encoded path after `/api/`, including the query.
    package init(method: String, target: String, body: ByteSlice) {
        let halves = target.utf8.split(separator: UInt8(ascii: "?"), maxSplits: 1, omittingEmptySubsequences: false)
        var parts = halves[0].split(separator: UInt8(ascii: "/"), maxSplits: 16, omittingEmptySubsequences: false)
        if parts.last?.isEmpty ?? false { parts.removeLast() }
        let pairs = (halves.dropFirst().first?.split(separator: UInt8(ascii: "&"), maxSplits: 64) ?? []).map { pair in
            let sides = pair.split(separator: UInt8(ascii: "="), maxSplits: 1, omittingEmptySubsequences: false).map {
                side in
                String(decoding: DefinitionKey.unescaped(Substring(side).replacing("+", with: " ").utf8), as: UTF8.self)
            }
            return (sides[0], sides.count > 1 ? sides[1] : "")
        }
        self.method = method
        path = parts.map(DefinitionKey.unescaped)
        self.body = body
        query = Dictionary(pairs) { first, _ in first }
    }

    /// The canonically encoded path, with each segment truncated to the maximum name length.
    package var auditedPath: String {
        "/api/" + path.map { DefinitionKey.escaped(Array($0.prefix(255))) }.joined(separator: "/")
    }
}

package struct ManagementResponse: Sendable {
    package var status: Int
    /// The JSON body, if any. Each chunk is valid UTF-8.
    package var chunks: [ByteSlice] = []
    /// The `Location` header for a new binding.
    package var location: String?
    /// Accounts for the body in the node's memory budget. Keep it until the response has been sent.
    package var memory: ManagementMemory?

    /// A contiguous copy of the body.
    package var body: [UInt8] { chunks.flatMap(\.array) }
}

/// A failed request, with RabbitMQ's status code and wording.
package struct ManagementError: Error {
    private var status: Int
    private var error: String
    var reason: String

    var isNotFound: Bool { status == 404 }

    static func badRequest(_ reason: String) -> Self { Self(status: 400, error: "bad_request", reason: reason) }
    static func notFound(_ reason: String) -> Self { Self(status: 404, error: "Object Not Found", reason: reason) }
    static func tooLarge(_ reason: String) -> Self { Self(status: 413, error: "payload_too_large", reason: reason) }
    static func methodNotAllowed(_ reason: String) -> Self {
        Self(status: 405, error: "method_not_allowed", reason: reason)
    }
    package static func unauthorized(_ reason: String) -> Self {
        Self(status: 401, error: "not_authorized", reason: reason)
    }
    package static func unavailable(_ reason: String) -> Self {
        Self(status: 503, error: "service_unavailable", reason: reason)
    }

    static func of(_ error: any Error) -> Self {
        guard let error = error as? QueueError else { return error as? Self ?? .badRequest("\(error)") }
        switch error.kind {
        case .notFound: return .notFound(error.explanation)
        case .accessDenied, .exclusiveUse, .notAllowed: return .unauthorized(error.explanation)
        case .resourceLimit, .closedByBroker: return .unavailable(error.explanation)
        default: return .badRequest(error.explanation)
        }
    }

    /// Tools match on a 404's `reason`, so the explanation goes in `detail`.
    package var response: ManagementResponse {
        let texts =
            [("error", error)] + (status == 404 ? [("reason", "Not Found"), ("detail", reason)] : [("reason", reason)])
        return ManagementResponse(
            status: status, chunks: [ByteSlice(Json.object(texts.map { ($0, .string($1)) }).encoded.utf8)])
    }
}

/// The caller of a management API request.
package struct ApiUser: Sendable {
    /// Empty for a Kafka client, which has all permissions in all virtual hosts.
    var name: ShortString = ""
    var tags: [String]
    /// Whether the user has full access wherever no explicit permissions are set.
    var isTrusted = true
    /// Nil for a Kafka client, whose request the Kafka front end has audited.
    var audit: AmqpAudit?

    /// A Kafka client. Without `canModify` it can read everything except password hashes.
    package init(canModify: Bool) {
        tags = [canModify ? UserRole.administrator.rawValue : UserRole.monitoring.rawValue]
    }

    init(_ name: ShortString, accounts: Accounts, audit: AmqpAudit) {
        self.audit = audit
        self.name = name
        tags = accounts.tags(of: name)
        isTrusted = accounts.isTrusted(name)
    }

    func has(_ role: UserRole) -> Bool {
        tags.compactMap(UserRole.init).contains { $0 == role || $0 == .administrator || role == .management }
    }
}
