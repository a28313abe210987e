// The rights for which a handler asks by itself, since only it knows that they are needed. The audit log gets each question, unless its
// comment says otherwise.

import Access

extension ClientAccess {
    /// The audit log gets nothing: the controller makes the decision that counts.
    package func mayDelete(topic: String) -> Bool {
        allows(.delete, .cluster, isListing: true) || allows(.delete, .topic, topic, isListing: true)
    }

    /// Whether the client has the permission that brokers need. The audit log gets nothing.
    package var mayActAsBroker: Bool { allows(.clusterAction, .cluster, isListing: true) }

    // MARK: Records

    /// Whether the client has the right of the nodes of the cluster.
    package func isNode() -> Bool { allows(.clusterAction, .cluster) }

    /// Whether the client may fetch from a topic; a follower needs the right of a node.
    package func mayFetch(from topic: String, isFollower: Bool) -> Bool { isFollower ? isNode() : allows(.read, .topic, topic) }

    /// Whether the client was allowed to read the topic before, by the same rules. The audit log gets nothing.
    package func wasAllowedToFetch(from topic: String) -> Bool { hasAllowed(.read, .topic, topic) }

    /// Whether the client was allowed to write to the topic before, by the same rules. The audit log gets nothing.
    package func wasAllowedToProduce(to topic: String) -> Bool { hasAllowed(.write, .topic, topic) }

    package func mayCancelDelayedRecords(of topic: String) -> Bool { allows(.delete, .topic, topic) }

    // MARK: Administration

    /// Whether the client may change settings of nodes: certificates, levels of loggers, and subscriptions to the metrics of clients.
    package func mayConfigureNode() -> Bool { allows(.alterConfigs, .cluster) }

    package func mayCloseConnections() -> Bool { allows(.alter, .cluster) }

    /// Whether the client may make changes by the management API of AMQP. The audit log gets nothing of a request that only reads
    /// (`isListing`).
    package func mayManageAmqp(isListing: Bool) -> Bool { allows(.alterConfigs, .cluster, isListing: isListing) }
}
