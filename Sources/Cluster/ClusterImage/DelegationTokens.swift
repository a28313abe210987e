// Looks up delegation tokens (KIP-48) in the metadata image.

package import Basics
package import KafkaProtocol

extension ClusterImage {
    package func delegationToken(_ id: String) -> DelegationTokenRecord? {
        guard case .delegationToken(let token) = securityRecords["token \(id)"] else { return nil }
        return token
    }

    /// All tokens, sorted by id.
    package var delegationTokens: [DelegationTokenRecord] {
        securityRecords.compactMap { _, record in if case .delegationToken(let token) = record { token } else { nil } }
            .sorted { $0.tokenId < $1.tokenId }
    }
}

extension DelegationTokenRecord {
    package func isExpired(at now: Timestamp) -> Bool { min(maxTimestamp, expirationTimestamp) < now.milliseconds }

    /// The principals that may renew or expire the token.
    package var allowedRenewers: [Principal] { ([owner] + renewers).compactMap { Principal($0) } }

    /// The principals that may describe the token without an ACL, including its requester.
    package var allowedDescribers: [Principal] { allowedRenewers + [requester].compactMap { Principal($0) } }
}
