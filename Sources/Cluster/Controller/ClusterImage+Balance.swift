// Reads the balancer's settings and move ledger from the metadata image.

package import Balance
package import Basics
package import ClusterImage
package import Configuration

extension BalanceSettings {
    package static let modeKey = "martlet.balance"
    package static let capacityKey = "martlet.balance.capacity.bytes"
    package static let drainKey = "martlet.balance.drain"

    /// Whether `key` is a cluster-wide balancer setting.
    static func isForAllBrokers(_ key: String) -> Bool {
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

    /// The values of the cluster, or else those of the configuration of `node`.
    package func balanceSettings(_ node: NodeConfiguration) -> BalanceSettings {
        let dynamic = configuration(.broker, name: "")
        // A controller that does not know the keys has not checked their values.
        func text(_ key: String) -> String? {
            dynamic[key].flatMap { KeyTable.broker[key]?.validationError(for: $0) == nil ? $0 : nil } ?? node[key]
        }
        func number(_ key: String) -> Int { text(key).flatMap(parseInteger) ?? 0 }
        var settings = BalanceSettings()
        settings.mode = balanceMode(node)
        settings.interval = .milliseconds(number("martlet.balance.interval.ms"))
        settings.bytesPerSecond = min(number("martlet.balance.bytes.per.second"), 1 << 50)
        settings.maxMoves = number("martlet.balance.moves.max")
        let replaceAfter = number("martlet.balance.replace.after.ms")
        settings.replaceAfter = replaceAfter < 0 ? nil : .milliseconds(replaceAfter)
        settings.stay = .milliseconds(number("martlet.balance.stay.ms"))
        settings.tolerance = Double(number("martlet.balance.tolerance.percent")) / 100
        settings.excludedTopics = Set(splitList(text("martlet.balance.excluded.topics") ?? ""))
        return settings
    }

    var balanceEntries: [String: String] { configuration(.group, name: BalanceLedger.group) }

    /// The broker to which the balancer is copying the partition, if any.
    package func balanceTarget(of id: TopicIdPartition) -> NodeId? {
        guard let partition = topics[id.topicId]?.partitions[id.partition], !partition.adding.isEmpty else {
            return nil
        }
        let history = balanceEntries[BalanceLedger.key(id)].flatMap(MoveHistory.init)
        return history?.copy(adding: partition.adding, removing: partition.removing)?.to
    }
}
