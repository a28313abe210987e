// Records whether a cluster used AMQP before secured nodes stopped admitting the implicit `guest` user.
//
// The controller stores the policy among the AMQP definitions, in the same batch as the first change to them.
// Definitions without a stored policy were therefore written by an older release. Older releases keep the key and
// ignore it.

package enum GuestPolicy: String, Sendable {
    /// A secured node admits `guest` only if explicitly configured to.
    case explicit
    /// Existing applications may depend on `guest`, so it stays enabled until the operator configures otherwise.
    case legacy

    package static let definitionKey = "guest-policy"
}

extension ClusterImage {
    package var guestPolicy: GuestPolicy {
        guard let stored = amqpDefinition(GuestPolicy.definitionKey) else {
            return hasAmqpDefinitions ? .legacy : .explicit
        }
        return GuestPolicy(rawValue: stored) ?? .explicit
    }
}
