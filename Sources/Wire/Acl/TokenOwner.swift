// Determines the owner of a requested delegation token.

package import Basics
package import KafkaProtocol

extension CreateDelegationTokenRequest {
    /// The requested owner; nil if the requester will own the token.
    package var owner: Principal? {
        guard let name = ownerPrincipalName, !name.isEmpty else { return nil }
        return Principal(type: ownerPrincipalType ?? "", name: name)
    }
}
