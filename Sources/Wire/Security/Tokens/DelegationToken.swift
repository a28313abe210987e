// Secrets of delegation tokens (KIP-48). A secret is the digest of the token's id with a key that all nodes have, so no
// node stores it.

import Basics

package struct DelegationTokenKey: Sendable {
    private let key: [UInt8]

    /// Nil if there is no key, so that there are no tokens.
    package init?(_ text: String?) {
        guard let text, !text.isEmpty else { return nil }
        key = Array(text.utf8)
    }

    package func secret(of id: String) throws(SecurityError) -> [UInt8] {
        try ScramMechanism.sha512.hmac(key, bytes: Array(id.utf8))
    }

    /// Whether `secret` is that of the token `id`.
    package func isSecret(_ secret: [UInt8], of id: String) -> Bool {
        guard let own = try? self.secret(of: id) else { return false }
        return constantTimeEquals(own, secret)
    }

    /// Derives the token's SCRAM credential, using the base64-encoded secret as the password.
    package func credential(_ mechanism: ScramMechanism, of id: String) throws(SecurityError) -> ScramCredential {
        let iterations = ScramMechanism.iterations.lowerBound
        // A salt derived from the ID reveals nothing.
        let salt = try mechanism.hmac(key, bytes: Array("salt \(id)".utf8))
        let salted = try mechanism.salted(Base64.encode(try secret(of: id)), salt: salt, iterations: iterations)
        return try ScramCredential(mechanism, saltedPassword: salted, salt: salt, iterations: iterations)
    }
}
