// Delegation tokens (KIP-48, KIP-373): who may ask for them, and the list of them. The controller handles the other requests.

import Basics
import Bytes
import ClusterImage
import Configuration
import Metadata
import Replicas
import Security
import Serving
import WireProtocol

enum DelegationTokensHandler {
    /// Whether the client may ask for tokens at all: it must be known, by something else than a token.
    private static func mayAsk(_ call: Call) -> Bool {
        let origin = call.context.origin
        guard !origin.hasDelegationToken,
            let listener = call.shard.node.configuration.listeners.first(where: { $0.name == origin.listener })
        else { return false }
        return listener.protocolName.hasPrefix("SASL") || listener.protocolName == "SSL" && origin.principal != .anonymous
    }

    /// Rejects `request` if the client may not ask for tokens. Returns whether it did.
    static func refuse(_ request: some DelegationTokenRequest, _ call: Call) -> Bool {
        guard !mayAsk(call) else { return false }
        call.answer(request.errorResponse(.delegationTokenRequestNotAllowed, for: call.context.origin.principal))
        return true
    }

    static func describe(_ request: DescribeDelegationTokenRequest, _ call: Call) {
        func refuse(_ code: ErrorCode) { call.answer(DescribeDelegationTokenResponse { $0.errorCode = code }) }
        guard mayAsk(call) else { return refuse(.delegationTokenRequestNotAllowed) }
        guard let key = DelegationTokenKey(call.shard.node.configuration["delegation.token.secret.key"]) else {
            return refuse(.delegationTokenAuthDisabled)
        }
        let owners = request.owners.map { Set($0.map { Principal(type: $0.principalType, name: $0.principalName) }) }
        let found = call.shard.view.image.delegationTokens.filter { token in
            owners.map { !$0.isDisjoint(with: token.maySee) } ?? true
        }
        call.answer(
            DescribeDelegationTokenResponse {
                $0.tokens = found.map { DescribeDelegationTokenResponse.DescribedDelegationToken($0, key) }
            })
    }
}

extension DescribeDelegationTokenResponse.DescribedDelegationToken {
    fileprivate init(_ token: DelegationTokenRecord, _ key: DelegationTokenKey) {
        self.init()
        let (owner, requester) = (Principal(token.owner), Principal(token.requester))
        (principalType, principalName) = (owner?.type ?? "", owner?.name ?? "")
        (tokenRequesterPrincipalType, tokenRequesterPrincipalName) = (requester?.type ?? "", requester?.name ?? "")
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
