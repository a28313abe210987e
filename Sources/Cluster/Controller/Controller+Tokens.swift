// Delegation tokens (KIP-48). A client that has logged in by another mechanism can get a token and give it to other
// clients, which then log in as the same user. The metadata has everything about a token except its secret, which is
// computed from the token's id and a key that all nodes have.

import Acl
package import Basics
package import ClusterImage
import Configuration
package import KafkaProtocol

/// A token's new expiry time, or an error.
package struct TokenExpiry: Sendable {
    package var errorCode: ErrorCode
    package var milliseconds: Int64

    package init(errorCode: ErrorCode = .none, milliseconds: Int64 = 0) {
        self.errorCode = errorCode
        self.milliseconds = milliseconds
    }
}

extension Controller {
    /// The maximum number of expired tokens removed per batch.
    private static let maxExpiredTokens = 1000

    private func sum(_ time: Timestamp, duration: Int64) -> Int64 {
        let (sum, overflow) = time.milliseconds.addingReportingOverflow(duration)
        return overflow ? .max : sum
    }

    /// Decides a CreateDelegationToken request. The response lacks the secret.
    package mutating func createToken(
        _ request: CreateDelegationTokenRequest, by requester: Principal, at now: Timestamp
    ) -> Decision<CreateDelegationTokenResponse> {
        let owner = request.owner ?? requester
        var reply = CreateDelegationTokenResponse {
            $0.principalType = owner.type
            $0.principalName = owner.name
            $0.tokenRequesterPrincipalType = requester.type
            $0.tokenRequesterPrincipalName = requester.name
        }
        let renewers = request.renewers.map { Principal(type: $0.principalType, name: $0.principalName) }
        // A client that logs in with a token has the type User, so an owner of another type would become another
        // principal.
        guard ([owner] + renewers).allSatisfy({ $0.type == "User" }) else {
            reply.errorCode = .invalidPrincipalType
            return Decision(reply: reply)
        }
        guard ([owner] + renewers).allSatisfy({ $0.name.utf8.count <= Principal.maxName }) else {
            reply.errorCode = .invalidRequest
            return Decision(reply: reply)
        }
        let maxLife = Int64(node[BrokerKeys.delegationTokenMaxLifetimeMs])
        let end = sum(now, duration: request.maxLifetimeMs > 0 ? min(request.maxLifetimeMs, maxLife) : maxLife)
        let record = DelegationTokenRecord {
            $0.tokenId = newId().description
            $0.owner = owner.description
            $0.requester = requester.description
            $0.renewers = renewers.map(\.description)
            $0.issueTimestamp = now.milliseconds
            $0.maxTimestamp = end
            $0.expirationTimestamp = min(end, sum(now, duration: Int64(node[BrokerKeys.delegationTokenExpiryTimeMs])))
        }
        reply.issueTimestampMs = record.issueTimestamp
        reply.expiryTimestampMs = record.expirationTimestamp
        reply.maxTimestampMs = record.maxTimestamp
        reply.tokenId = record.tokenId
        return Decision(records: [VersionedRecord(.delegationToken(record), version: 0)], reply: reply)
    }

    /// Decides a RenewDelegationToken request or, if `isExpiry` is set, an ExpireDelegationToken request for the token
    /// `id`: it ends after `period`. An ExpireDelegationToken request with a negative `period` removes it at once.
    package func changeToken(
        _ id: String?, period: Int64, isExpiry: Bool, by requester: Principal, at now: Timestamp
    ) -> Decision<TokenExpiry> {
        guard let id, var token = image.delegationToken(id) else {
            return Decision(reply: TokenExpiry(errorCode: .delegationTokenNotFound))
        }
        let isExpired = token.isExpired(at: now)
        if !isExpiry, isExpired { return Decision(reply: TokenExpiry(errorCode: .delegationTokenExpired)) }
        guard token.mayRenew.contains(requester) else {
            return Decision(reply: TokenExpiry(errorCode: .delegationTokenOwnerMismatch))
        }
        if isExpiry, period < 0 {
            let removal = RemoveDelegationTokenRecord { $0.tokenId = id }
            return Decision(
                records: [VersionedRecord(.removeDelegationToken(removal), version: 0)],
                reply: TokenExpiry(milliseconds: now.milliseconds))
        }
        if isExpired { return Decision(reply: TokenExpiry(errorCode: .delegationTokenExpired)) }
        let defaultPeriod = Int64(node[BrokerKeys.delegationTokenExpiryTimeMs])
        let time = isExpiry ? period : period > 0 ? min(period, defaultPeriod) : defaultPeriod
        token.expirationTimestamp = min(token.maxTimestamp, sum(now, duration: time))
        return Decision(
            records: [VersionedRecord(.delegationToken(token), version: 0)],
            reply: TokenExpiry(milliseconds: token.expirationTimestamp))
    }

    /// Returns the removal records for up to `maxExpiredTokens` expired tokens.
    package func removeExpiredTokens(at now: Timestamp) -> [VersionedRecord] {
        image.delegationTokens.filter { $0.isExpired(at: now) }.prefix(Controller.maxExpiredTokens).map { token in
            VersionedRecord(
                .removeDelegationToken(RemoveDelegationTokenRecord { $0.tokenId = token.tokenId }), version: 0)
        }
    }
}
