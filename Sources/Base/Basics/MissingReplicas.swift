// The definition of an under-replicated partition, shared by brokers and clients.

/// Returns the out-of-sync replicas of an under-replicated partition, or an empty array. As in Kafka, replicas being
/// added by a reassignment are not required to be in sync, but one that is makes up for a replica that is not.
package func missingReplicas(_ replicas: [NodeId], inSync: [NodeId], adding: [NodeId]) -> [NodeId] {
    // Fast path: all replicas are in sync.
    guard inSync.count < replicas.count else { return [] }
    let expected = adding.isEmpty ? replicas : replicas.filter { !adding.contains($0) }
    return inSync.count < expected.count ? expected.filter { !inSync.contains($0) } : []
}
