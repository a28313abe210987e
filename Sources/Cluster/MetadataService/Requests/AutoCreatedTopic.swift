// Topics that a broker auto-creates, on a client's request or for dead letters.

package import Configuration
package import KafkaProtocol

extension CreateTopicsRequest.CreatableTopic {
    /// Uses the partition count and replication factor set explicitly on `node`. Unset values default to the
    /// controller's, which usually has the same configuration.
    package init(automatic name: String, on node: NodeConfiguration) {
        func explicitValue(_ key: Setting<Int>) -> Int? { node.origin(of: key.name) == .defaultValue ? nil : node[key] }
        self.init {
            $0.name = name
            $0.numPartitions = explicitValue(BrokerKeys.numPartitions).map { Int32(clamping: $0) } ?? -1
            $0.replicationFactor = explicitValue(BrokerKeys.defaultReplicationFactor).map { Int16(clamping: $0) } ?? -1
        }
    }
}
