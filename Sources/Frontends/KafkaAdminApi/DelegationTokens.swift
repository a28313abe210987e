// Delegation tokens (KIP-48, KIP-373): checks client eligibility and lists tokens. The controller handles the other
// requests.

import Basics
import Bytes
import ClusterImage
import Configuration
import KafkaApi
import KafkaProtocol
import MetadataService
import ReplicaManagement
import Security

enum DelegationTokensHandler {
    /// Token requests require a client that authenticated by some means other than a delegation token.
    private static func allowsTokenRequests(_ call: Call) -> Bool {
        let origin = call.context.origin
        guard !origin.hasDelegationToken,
            let listener = call.shard.node.configuration.listeners.first(where: { $0.name == origin.listener })
        else { return false }
        return listener.protocolName.hasPrefix("SASL")
            || listener.protocolName == "SSL" && origin.principal != .anonymous
    }

    /// Rejects `request` and returns true if the client may not make delegation token requests.
    static func rejectIfNotAllowed(_ request: some DelegationTokenRequest, call: Call) -> Bool {
        guard !allowsTokenRequests(call) else { return false }
        call.respond(request.errorResponse(.delegationTokenRequestNotAllowed, for: call.context.origin.principal))
        return true
    }

    static func describe(_ request: DescribeDelegationTokenRequest, call: Call) {
        func reject(_ code: ErrorCode) { call.respond(DescribeDelegationTokenResponse { $0.errorCode = code }) }
        guard allowsTokenRequests(call) else { return reject(.delegationTokenRequestNotAllowed) }
        guard let key = DelegationTokenKey(call.shard.node.configuration[BrokerKeys.delegationTokenSecretKey]) else {
            return reject(.delegationTokenAuthDisabled)
        }
        let owners = request.owners.map { Set($0.map { Principal(type: $0.principalType, name: $0.principalName) }) }
        let found = call.shard.view.image.delegationTokens.filter { token in
            owners.map { !$0.isDisjoint(with: token.allowedDescribers) } ?? true
        }
        call.respond(
            DescribeDelegationTokenResponse {
                $0.tokens = found.map { DescribeDelegationTokenResponse.DescribedDelegationToken($0, key: key) }
            })
    }
}

extension DescribeDelegationTokenResponse.DescribedDelegationToken {
    fileprivate init(_ token: DelegationTokenRecord, key: DelegationTokenKey) {
        self.init()
        let owner = Principal(token.owner)
        let requester = Principal(token.requester)
        principalType = owner?.type ?? ""
        principalName = owner?.name ?? ""
        tokenRequesterPrincipalType = requester?.type ?? ""
        tokenRequesterPrincipalName = requester?.name ?? ""
        issueTimestamp = token.issueTimestamp
        expiryTimestamp = token.expirationTimestamp
        maxTimestamp = token.maxTimestamp
        tokenId = token.tokenId
        hmac = ByteSlice((try? key.secret(of: token.tokenId)) ?? [])
        renewers = token.renewers.compactMap { Principal($0) }.map { renewer in
            DescribeDelegationTokenResponse.DescribedDelegationTokenRenewer {
                $0.principalType = renewer.type
                $0.principalName = renewer.name
            }
        }
    }
}
