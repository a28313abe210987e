// Which replicas a partition lacks: the one definition for the metadata of nodes and of clients.

/// Returns the replicas that are not in sync. As in Kafka, those that a reassignment adds do not count, and one of them
/// may stand in for another.
package func missingReplicas(_ replicas: [NodeId], inSync: [NodeId], adding: [NodeId]) -> [NodeId] {
    // Nearly always.
    guard inSync.count < replicas.count else { return [] }
    let wanted = adding.isEmpty ? replicas : replicas.filter { !adding.contains($0) }
    return inSync.count < wanted.count ? wanted.filter { !inSync.contains($0) } : []
}
