// Whether a node admits RabbitMQ's well-known `guest` user, and why. A node is secured if it has an authorizer or a
// client listener that requires authentication.

package enum GuestAccess: Sendable {
    /// No client has to authenticate on this node, so `guest` works as it does on a new RabbitMQ node.
    case unsecuredNode
    /// The node is secured, but its configuration explicitly enables `guest`.
    case configured
    /// The node is secured, and keeps `guest` only because an older release admitted it. The operator must decide.
    case legacy
    /// The node is secured and refuses `guest`, unless that is the name of a SCRAM or PLAIN user.
    case disabled

    package static let disabledReason =
        "guest is disabled because this node requires authentication or has an authorizer; use another user, or set"
        + " martlet.amqp.default.user=guest to keep it"
    package static let legacyProblem =
        "the AMQP user guest can log in to this secured node, because the cluster used AMQP before its upgrade"
    package static let legacyRemedy =
        """
        on each broker, set martlet.amqp.default.user= (empty) to disable guest, or \
        martlet.amqp.default.user=guest to keep it
        """
}
