// Delegation token secrets (KIP-48). A secret is the HMAC of the token ID under a key shared by all nodes, so it is
// never stored.

import Basics

package struct DelegationTokenKey: Sendable {
    private let key: [UInt8]

    /// Returns nil if no key is configured, which disables delegation tokens.
    package init?(_ text: String?) {
        guard let text, !text.isEmpty else { return nil }
        key = Array(text.utf8)
    }

    package func secret(of id: String) throws(SecurityError) -> [UInt8] {
        try ScramMechanism.sha512.hmac(key, bytes: Array(id.utf8))
    }

    /// Verifies `secret` against the token `id` in constant time.
    package func verifySecret(_ secret: [UInt8], of id: String) -> Bool {
        guard let expected = try? self.secret(of: id) else { return false }
        return constantTimeEquals(expected, secret)
    }

    /// Derives the token's SCRAM credential, using the base64-encoded secret as the password.
    package func credential(_ mechanism: ScramMechanism, of id: String) throws(SecurityError) -> ScramCredential {
        let iterations = ScramMechanism.iterationRange.lowerBound
        // A salt derived from the ID reveals nothing.
        let salt = try mechanism.hmac(key, bytes: Array("salt \(id)".utf8))
        let salted = try mechanism.saltedPassword(Base64.encode(try secret(of: id)), salt: salt, iterations: iterations)
        return try ScramCredential(mechanism, saltedPassword: salted, salt: salt, iterations: iterations)
    }
}
