// Controller logic for delegation tokens (KIP-48). A client that authenticated with another mechanism can obtain a
// token and pass it to other clients, which then authenticate as the same user. The metadata stores everything about a
// token except its HMAC, which is derived from the token ID and a secret key shared by all nodes.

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

    /// Adds `duration` milliseconds to `time`, saturating on overflow.
    private func sum(_ time: Timestamp, duration: Int64) -> Int64 {
        let (sum, overflow) = time.milliseconds.addingReportingOverflow(duration)
        return overflow ? .max : sum
    }

    /// Handles CreateDelegationToken. The response does not contain the HMAC yet.
    package mutating func createToken(
        _ request: CreateDelegationTokenRequest, by requester: Principal, at now: Timestamp
    ) -> ControllerResult<CreateDelegationTokenResponse> {
        let owner = request.owner ?? requester
        var response = CreateDelegationTokenResponse {
            $0.principalType = owner.type
            $0.principalName = owner.name
            $0.tokenRequesterPrincipalType = requester.type
            $0.tokenRequesterPrincipalName = requester.name
        }
        let renewers = request.renewers.map { Principal(type: $0.principalType, name: $0.principalName) }
        // Token authentication always yields a principal of type User, so an owner of another type would turn into a
        // different principal.
        guard ([owner] + renewers).allSatisfy({ $0.type == "User" }) else {
            response.errorCode = .invalidPrincipalType
            return ControllerResult(response: response)
        }
        guard ([owner] + renewers).allSatisfy({ $0.name.utf8.count <= Principal.maxNameBytes }) else {
            response.errorCode = .invalidRequest
            return ControllerResult(response: response)
        }
        let maxLifetime = Int64(node[BrokerKeys.delegationTokenMaxLifetimeMs])
        let end = sum(now, duration: request.maxLifetimeMs > 0 ? min(request.maxLifetimeMs, maxLifetime) : maxLifetime)
        let record = DelegationTokenRecord {
            $0.tokenId = newId().description
            $0.owner = owner.description
            $0.requester = requester.description
            $0.renewers = renewers.map(\.description)
            $0.issueTimestamp = now.milliseconds
            $0.maxTimestamp = end
            $0.expirationTimestamp = min(end, sum(now, duration: Int64(node[BrokerKeys.delegationTokenExpiryTimeMs])))
        }
        response.issueTimestampMs = record.issueTimestamp
        response.expiryTimestampMs = record.expirationTimestamp
        response.maxTimestampMs = record.maxTimestamp
        response.tokenId = record.tokenId
        return ControllerResult(records: [VersionedRecord(.delegationToken(record), version: 0)], response: response)
    }

    /// Handles RenewDelegationToken or, if `isExpireRequest` is set, ExpireDelegationToken. Token `id` then expires
    /// after `period` milliseconds. ExpireDelegationToken with a negative `period` removes the token immediately.
    package func updateTokenExpiry(
        _ id: String?, period: Int64, isExpireRequest: Bool, by requester: Principal, at now: Timestamp
    ) -> ControllerResult<TokenExpiry> {
        guard let id, var token = image.delegationToken(id) else {
            return ControllerResult(response: TokenExpiry(errorCode: .delegationTokenNotFound))
        }
        let isExpired = token.isExpired(at: now)
        if !isExpireRequest, isExpired {
            return ControllerResult(response: TokenExpiry(errorCode: .delegationTokenExpired))
        }
        guard token.allowedRenewers.contains(requester) else {
            return ControllerResult(response: TokenExpiry(errorCode: .delegationTokenOwnerMismatch))
        }
        if isExpireRequest, period < 0 {
            let removal = RemoveDelegationTokenRecord { $0.tokenId = id }
            return ControllerResult(
                records: [VersionedRecord(.removeDelegationToken(removal), version: 0)],
                response: TokenExpiry(milliseconds: now.milliseconds))
        }
        if isExpired { return ControllerResult(response: TokenExpiry(errorCode: .delegationTokenExpired)) }
        let defaultPeriod = Int64(node[BrokerKeys.delegationTokenExpiryTimeMs])
        let time = isExpireRequest ? period : period > 0 ? min(period, defaultPeriod) : defaultPeriod
        token.expirationTimestamp = min(token.maxTimestamp, sum(now, duration: time))
        return ControllerResult(
            records: [VersionedRecord(.delegationToken(token), version: 0)],
            response: TokenExpiry(milliseconds: token.expirationTimestamp))
    }

    /// Returns the removal records for up to `maxExpiredTokens` expired tokens.
    package func removeExpiredTokens(at now: Timestamp) -> [VersionedRecord] {
        image.delegationTokens.filter { $0.isExpired(at: now) }.prefix(Controller.maxExpiredTokens).map { token in
            VersionedRecord(
                .removeDelegationToken(RemoveDelegationTokenRecord { $0.tokenId = token.tokenId }), version: 0)
        }
    }
}
