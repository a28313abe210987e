// Reads the balancer's settings and move ledger from the metadata image.

package import Balance
package import Basics
package import ClusterImage
package import Configuration

extension BalanceSettings {
    package static let modeKey = BrokerKeys.balance.name
    package static let capacityKey = BrokerKeys.balanceCapacityBytes.name
    package static let drainKey = BrokerKeys.balanceDrain.name

    /// Whether `key` is a cluster-wide balancer setting.
    static func isClusterWide(_ key: String) -> Bool {
        KeyTable.broker[key] != nil && key.hasPrefix(modeKey) && key != capacityKey && key != drainKey
    }
}

extension BalanceSettings.Mode {
    init(setting: String?) {
        self = setting.flatMap { splitList($0.lowercased()).first }.flatMap(Self.init(rawValue:)) ?? .off
    }
}

extension BalanceBroker.Drain {
    init(setting: String) { self = splitList(setting.lowercased()).first.flatMap(Self.init(rawValue:)) ?? .none }
}

extension ClusterImage {
    package func balanceMode(_ node: NodeConfiguration) -> BalanceSettings.Mode {
        BalanceSettings.Mode(
            setting: configuration(.broker, name: "")[BalanceSettings.modeKey] ?? node[BalanceSettings.modeKey])
    }

    /// The effective balancer settings: cluster-wide dynamic values, falling back to the static configuration of
    /// `node`.
    package func balanceSettings(_ node: NodeConfiguration) -> BalanceSettings {
        let dynamic = configuration(.broker, name: "")
        // Validate each value, because a controller that does not know these settings stores them unchecked.
        func value<Value>(_ setting: Setting<Value>) -> Value {
            guard let text = dynamic[setting.name], setting.key.validationError(for: text) == nil else {
                return node[setting]
            }
            return setting.value(of: text)
        }
        var settings = BalanceSettings()
        settings.mode = balanceMode(node)
        settings.interval = .milliseconds(value(BrokerKeys.balanceIntervalMs))
        settings.bytesPerSecond = min(value(BrokerKeys.balanceBytesPerSecond), 1 << 50)
        settings.maxMoves = value(BrokerKeys.maxBalanceMoves)
        let replaceAfter = value(BrokerKeys.balanceReplaceAfterMs)
        settings.replaceAfter = replaceAfter < 0 ? nil : .milliseconds(replaceAfter)
        settings.moveCooldown = .milliseconds(value(BrokerKeys.balanceStayMs))
        settings.tolerance = Double(value(BrokerKeys.balanceTolerancePercent)) / 100
        settings.excludedTopics = Set(value(BrokerKeys.balanceExcludedTopics))
        return settings
    }

    var balanceLedgerEntries: [String: String] { entries(ofShard: MetadataKeyValueStore.ledgerShard) }

    /// The broker to which the balancer is copying the partition, if any.
    package func balanceTarget(of id: TopicIdPartition) -> NodeId? {
        guard let partition = topics[id.topicId]?.partitions[id.partition], !partition.adding.isEmpty else {
            return nil
        }
        let history = balanceLedgerEntries[BalanceLedger.key(id)].flatMap(MoveHistory.init)
        return history?.copy(adding: partition.adding, removing: partition.removing)?.to
    }
}
