// The rights of members of share groups: Read on the group, and on each topic from which they get records. The leader of a share partition
// asks for the topics, since a session names them once.

import Access
package import WireProtocol

extension ShareFetchRequest: GuardedRequest {
    package mutating func restrict(to access: ClientAccess, _ form: RequestForm) -> Restriction<ShareFetchResponse> {
        guard let groupId, !access.allows(.read, .group, groupId) else { return .none }
        return .refused(ShareFetchResponse { $0.errorCode = .groupAuthorizationFailed })
    }
}

extension ShareAcknowledgeRequest: GuardedRequest {
    package mutating func restrict(to access: ClientAccess, _ form: RequestForm) -> Restriction<ShareAcknowledgeResponse> {
        guard let groupId, !access.allows(.read, .group, groupId) else { return .none }
        return .refused(ShareAcknowledgeResponse { $0.errorCode = .groupAuthorizationFailed })
    }
}
