// The entry points of the management API.

import AmqpEncoding
import Basics
import Environment
import MetadataService
package import QueueEngine

extension QueueService {
    /// Handles a management API request. `completion` runs on any thread, or not at all if the node stops.
    package func manage(
        _ request: ManagementRequest, by caller: ApiUser, completion: @escaping @Sendable (ManagementResponse) -> Void
    ) {
        post(to: primaryLoop) { engine in
            ApiCall.serve(request, by: caller, engine: engine) { response in
                caller.audit?.record(
                    request.method, resource: .path(request.auditedPath), request: "HTTP",
                    isAllowed: response.status != 401, rule: "tags: \(caller.tags.joined(separator: ", "))")
                completion(response)
            }
        }
    }

    /// Authenticates a management API user. `completion` runs on any thread and receives nil on failure.
    package func authenticate(
        _ user: [UInt8], password: [UInt8], from peer: String, isLocal: Bool,
        completion: @escaping @Sendable (ApiUser?) -> Void
    ) {
        let accounts = Accounts(replicas)
        let audit = AmqpAudit(
            log: node.audit, user: ShortString(user.prefix(255)),
            source: AuditSource(host: peer, listener: "MANAGEMENT"))
        let refuse: @Sendable (String) -> Void = { [node] reason in
            node.logger.warning(
                "connection", message: "management API authentication failed", fields: [("reason", reason)],
                atMostEvery: .seconds(10))
            audit.recordRefusedLogin(request: "HTTP", reason: reason)
            completion(nil)
        }
        guard user.count <= 255 else { return refuse(Accounts.wrongPassword) }
        switch accounts.authenticate(
            .password(user: ShortString(user), password), principal: .anonymous, isLocal: isLocal)
        {
        case .accepted(let name): completion(ApiUser(name, accounts: accounts, audit: audit))
        case .refused(let reason): refuse(reason)
        case .needsVerification(let name, let verify):
            node.environment.pool(for: .authentication).run {
                if verify() {
                    completion(ApiUser(name, accounts: accounts, audit: audit))
                } else {
                    refuse(Accounts.wrongPassword)
                }
            }
        }
    }
}
