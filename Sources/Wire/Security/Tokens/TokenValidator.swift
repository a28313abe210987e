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
    /// For testing only, because anyone can forge an unsigned token.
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
                    "the issuer has no key '\(token.keyId?.prefix(100) ?? "")', by which the token is signed")
            }
            guard keys.verifiesSignature(token) else { throw SecurityError("the signature of the token is wrong") }
        }
        let skew = clockSkew.wholeMilliseconds
        guard let expiresAt = try token.time("exp") else { throw SecurityError("the token has no end (exp)") }
        guard now.milliseconds - skew < expiresAt.milliseconds else { throw SecurityError("the token has expired") }
        guard try token.time("iat") != nil || isUnsigned else {
            throw SecurityError("the token has no time of issue (iat)")
        }
        if let notBefore = try token.time("nbf"), notBefore.milliseconds > now.milliseconds + skew {
            throw SecurityError("the token is not valid yet")
        }
        let tokenAudiences = try token.strings("aud")
        guard isUnsigned || audiences.isEmpty || !Set(tokenAudiences).isDisjoint(with: audiences) else {
            throw SecurityError("the token is for others: \(tokenAudiences.joined(separator: ", ").prefix(200))")
        }
        if let issuer, !isUnsigned, try token.strings("iss") != [issuer] {
            throw SecurityError("the token is of another issuer")
        }
        let scopes = try token.strings(scopeClaim)
        guard Set(scopes).count == scopes.count, !scopes.contains(where: \.isEmpty) else {
            throw SecurityError("the scopes of the token are malformed")
        }
        guard case .string(let name) = token.claims[userClaim] else {
            throw SecurityError("the token names no user: the claim \(userClaim) is missing")
        }
        guard let first = name.firstIndex(where: { !$0.isWhitespace }),
            let last = name.lastIndex(where: { !$0.isWhitespace })
        else {
            throw SecurityError("the token names no user: the claim \(userClaim) is empty")
        }
        // Include the skew, so that the session lasts as long as the token would be accepted.
        return SaslUser(String(name[first...last]), expiresAt: Timestamp(milliseconds: expiresAt.milliseconds + skew))
    }
}
