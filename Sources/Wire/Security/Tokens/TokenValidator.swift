// Validates OAUTHBEARER tokens for a listener and extracts the user name.

package import Basics
import Bytes

package struct TokenValidator: Sendable {
    package var keys: JwksCache
    /// A token must name one of these audiences. Empty accepts any.
    package var audiences: [String]
    /// The required issuer. Nil accepts any.
    package var issuer: String?
    /// The allowed clock skew between the issuer and this node.
    package var clockSkew: Duration = .seconds(30)
    /// The claim that contains the user name.
    package var userClaim = "sub"
    package var scopeClaim = "scope"
    /// For testing only, because anyone can forge an unsigned token. Such tokens also skip the audience and issuer
    /// checks, and need no `iat` claim.
    package var acceptsUnsigned = false

    package init(keys: JwksCache, audiences: [String], issuer: String?) {
        self.keys = keys
        self.audiences = audiences
        self.issuer = issuer
    }

    /// Validates `token` and returns its user and session expiration time.
    package func validate(_ token: JsonWebToken, at now: Timestamp) throws(SecurityError) -> SaslUser {
        let isUnsigned = token.algorithm == nil
        if isUnsigned, !acceptsUnsigned { throw SecurityError("the token has no signature") }
        if !isUnsigned {
            guard keys.hasKey(of: token) else {
                throw SecurityError(
                    "the token's signing key '\(token.keyId?.prefix(100) ?? "")' is not in the issuer's JWKS")
            }
            guard keys.verifiesSignature(token) else { throw SecurityError("the token's signature is invalid") }
        }
        let skew = clockSkew.wholeMilliseconds
        guard let expiresAt = try token.time("exp") else {
            throw SecurityError("the token has no expiration time (exp)")
        }
        guard now.milliseconds - skew < expiresAt.milliseconds else { throw SecurityError("the token has expired") }
        guard try token.time("iat") != nil || isUnsigned else {
            throw SecurityError("the token has no issued-at time (iat)")
        }
        if let notBefore = try token.time("nbf"), notBefore.milliseconds > now.milliseconds + skew {
            throw SecurityError("the token is not valid yet")
        }
        let tokenAudiences = try token.strings("aud")
        guard isUnsigned || audiences.isEmpty || !Set(tokenAudiences).isDisjoint(with: audiences) else {
            throw SecurityError(
                "the token has an unexpected audience (aud): \(tokenAudiences.joined(separator: ", ").prefix(200))")
        }
        if let issuer, !isUnsigned, try token.strings("iss") != [issuer] {
            throw SecurityError("the token has an unexpected issuer (iss)")
        }
        let scopes = try token.strings(scopeClaim)
        guard Set(scopes).count == scopes.count, !scopes.contains(where: \.isEmpty) else {
            throw SecurityError("the token has empty or duplicate scopes")
        }
        guard case .string(let name) = token.claims[userClaim] else {
            throw SecurityError("the token has no user name: the \(userClaim) claim is missing")
        }
        guard let first = name.firstIndex(where: { !$0.isWhitespace }),
            let last = name.lastIndex(where: { !$0.isWhitespace })
        else {
            throw SecurityError("the token has no user name: the \(userClaim) claim is empty")
        }
        // Include the skew, so that the session lasts as long as the token would be accepted.
        return SaslUser(String(name[first...last]), expiresAt: Timestamp(milliseconds: expiresAt.milliseconds + skew))
    }
}
