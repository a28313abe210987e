// Authorization of ShareFetch and ShareAcknowledge, which need READ on the group and on each topic. The share partition
// leader checks the topics, because a share session names them only once.

import Acl
package import KafkaProtocol

extension ShareFetchRequest: AuthorizableRequest {
    package mutating func restrict(to access: ClientAccess, form: AuthorizationContext) -> AuthorizationOutcome<
        ShareFetchResponse
    > {
        guard let groupId, !access.allows(.read, type: .group, name: groupId) else { return .none }
        return .denied(ShareFetchResponse { $0.errorCode = .groupAuthorizationFailed })
    }
}

extension ShareAcknowledgeRequest: AuthorizableRequest {
    package mutating func restrict(to access: ClientAccess, form: AuthorizationContext) -> AuthorizationOutcome<
        ShareAcknowledgeResponse
    > {
        guard let groupId, !access.allows(.read, type: .group, name: groupId) else { return .none }
        return .denied(ShareAcknowledgeResponse { $0.errorCode = .groupAuthorizationFailed })
    }
}
