// Tests delegation token creation, lifetime and permissions.

import Basics
import ClusterImage
import Controller
import KafkaProtocol
import Testing

@Suite struct DelegationTokenTests {
    private static let day: Int64 = 86_400_000
    private static let start = Timestamp(milliseconds: 1_000_000)
    private static let alice = Principal(user: "alice")
    private static let bob = Principal(user: "bob")
    private static let carol = Principal(user: "carol")

    private var cluster: ReplicatedCluster

    init() throws { cluster = try ReplicatedCluster(brokers: 1) }

    private mutating func create(
        owner: Principal? = nil, renewers: [Principal] = [], maxLifetimeMs: Int64 = -1, by requester: Principal = alice
    ) -> CreateDelegationTokenResponse {
        let request = CreateDelegationTokenRequest {
            $0.ownerPrincipalType = owner?.type
            $0.ownerPrincipalName = owner?.name
            $0.maxLifetimeMs = maxLifetimeMs
            $0.renewers = renewers.map { renewer in
                CreateDelegationTokenRequest.CreatableRenewers {
                    $0.principalType = renewer.type
                    $0.principalName = renewer.name
                }
            }
        }
        let decision = cluster.controller.createToken(request, by: requester, at: Self.start)
        cluster.commit(decision.records)
        return decision.response
    }

    /// Changes a token's expiry `days` after the start. Returns the error and the new expiry in days from the start.
    private mutating func updateExpiry(
        _ id: String, period: Int64 = -1, isExpireRequest: Bool = false, by requester: Principal = alice,
        after days: Int64 = 0
    ) -> (ErrorCode, Int64) {
        let now = Timestamp(milliseconds: Self.start.milliseconds + days * Self.day)
        let decision = cluster.controller.updateTokenExpiry(
            id, period: period, isExpireRequest: isExpireRequest, by: requester, at: now)
        cluster.commit(decision.records)
        let end = decision.response.milliseconds
        return (decision.response.errorCode, end == 0 ? 0 : (end - Self.start.milliseconds) / Self.day)
    }

    @Test mutating func `a token is valid for a day and renewable for a week`() {
        let token = create()
        #expect(token.expiryTimestampMs == Self.start.milliseconds + Self.day)
        #expect(token.maxTimestampMs == Self.start.milliseconds + 7 * Self.day)
        #expect(updateExpiry(token.tokenId, after: 1) == (.none, 2))
        #expect(updateExpiry(token.tokenId, period: .max, after: 2) == (.none, 3))
        for day in 3...6 { #expect(updateExpiry(token.tokenId, after: Int64(day)) == (.none, Int64(day) + 1)) }
        #expect(updateExpiry(token.tokenId, after: 7) == (.none, 7))
        #expect(updateExpiry(token.tokenId, after: 8) == (.delegationTokenExpired, 0))
        #expect(updateExpiry(token.tokenId, period: 1, isExpireRequest: true, after: 8) == (.delegationTokenExpired, 0))
    }

    @Test mutating func `a client can shorten but not extend the maximum lifetime`() {
        #expect(create(maxLifetimeMs: 1000).expiryTimestampMs == Self.start.milliseconds + 1000)
        #expect(create(maxLifetimeMs: .max).maxTimestampMs == Self.start.milliseconds + 7 * Self.day)
    }

    @Test mutating func `only the owner and renewers can renew or expire a token`() {
        let token = create(owner: Self.bob, renewers: [Self.carol])
        #expect(token.principalName == "bob" && token.tokenRequesterPrincipalName == "alice")
        #expect(updateExpiry(token.tokenId) == (.delegationTokenOwnerMismatch, 0))
        #expect(updateExpiry(token.tokenId, isExpireRequest: true) == (.delegationTokenOwnerMismatch, 0))
        #expect(updateExpiry(token.tokenId, by: Self.carol) == (.none, 1))
        #expect(updateExpiry(token.tokenId, isExpireRequest: true, by: Self.bob) == (.none, 0))
        #expect(cluster.controller.image.delegationTokens.isEmpty)
        #expect(updateExpiry(token.tokenId, by: Self.bob) == (.delegationTokenNotFound, 0))
    }

    @Test mutating func `owners and renewers must be user principals within the name length limit`() {
        let long = Principal(user: String(repeating: "x", count: Principal.maxNameBytes + 1))
        let group = Principal(type: "Group", name: "g")
        #expect(create(owner: group).errorCode == .invalidPrincipalType)
        #expect(create(renewers: [group]).errorCode == .invalidPrincipalType)
        #expect(create(owner: long).errorCode == .invalidRequest)
        #expect(create(renewers: [long]).errorCode == .invalidRequest)
        #expect(cluster.controller.image.delegationTokens.isEmpty)
    }

    @Test mutating func `expired tokens are removed a thousand at a time`() {
        for _ in 0..<1001 { _ = create(maxLifetimeMs: 1000) }
        let kept = create()
        #expect(cluster.controller.removeExpiredTokens(at: Self.start).isEmpty)
        let later = Timestamp(milliseconds: Self.start.milliseconds + 2000)
        for count in [1000, 1, 0] {
            let records = cluster.controller.removeExpiredTokens(at: later)
            #expect(records.count == count)
            cluster.commit(records)
        }
        #expect(cluster.controller.image.delegationTokens.map(\.tokenId) == [kept.tokenId])
    }
}
