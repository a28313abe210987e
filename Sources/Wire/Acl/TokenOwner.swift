// Determines the owner of a requested delegation token.

package import Basics
package import KafkaProtocol

extension CreateDelegationTokenRequest {
    /// Who shall own the token; nil for the client itself.
    package var owner: Principal? {
        guard let name = ownerPrincipalName, !name.isEmpty else { return nil }
        return Principal(type: ownerPrincipalType ?? "", name: name)
    }
}
