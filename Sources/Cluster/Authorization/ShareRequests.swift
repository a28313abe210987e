// Authorization of ShareFetch and ShareAcknowledge, which need READ on the group and on each topic. The share partition
// leader checks the topics, because a share session names them only once.

import Acl
package import KafkaProtocol

extension ShareFetchRequest: GuardedRequest {
    package mutating func restrict(to access: ClientAccess, form: RequestForm) -> Restriction<ShareFetchResponse> {
        guard let groupId, !access.allows(.read, type: .group, name: groupId) else { return .none }
        return .refused(ShareFetchResponse { $0.errorCode = .groupAuthorizationFailed })
    }
}

extension ShareAcknowledgeRequest: GuardedRequest {
    package mutating func restrict(to access: ClientAccess, form: RequestForm) -> Restriction<ShareAcknowledgeResponse>
    {
        guard let groupId, !access.allows(.read, type: .group, name: groupId) else { return .none }
        return .refused(ShareAcknowledgeResponse { $0.errorCode = .groupAuthorizationFailed })
    }
}
