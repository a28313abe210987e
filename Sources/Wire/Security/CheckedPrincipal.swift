// Validates a user name from SASL or a client certificate and converts it to a principal.

package import Basics

extension Principal {
    /// Creates a user principal. Overlong names are rejected rather than truncated, because a truncated name could
    /// match another user.
    package init(checked name: String) throws(SecurityError) {
        let count = name.utf8.count
        guard count <= Principal.maxNameBytes else {
            throw SecurityError(
                "the user name has \(count) bytes; at most \(Principal.maxNameBytes) are allowed")
        }
        self.init(user: name)
    }
}
