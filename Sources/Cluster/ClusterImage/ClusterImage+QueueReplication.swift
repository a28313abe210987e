// The replication of topics whose clients cannot ask for a replication factor, but expect to survive a node failure.

package import Configuration

extension ClusterImage {
    /// Returns up to three replicas, and with three raises a `min.insync.replicas` that would default to 1.
    package func applyQueueReplication(to configuration: inout [String: String], defaults: TopicLayers) -> Int16 {
        let count = brokers.values.count { $0.supportsQueues && !$0.isCordoned }
        let key = TopicKeys.minInsyncReplicas.name
        if count >= 3, configuration[key] == nil, defaults[key] == "1" { configuration[key] = "2" }
        return Int16(clamping: min(max(count, 1), 3))
    }
}
