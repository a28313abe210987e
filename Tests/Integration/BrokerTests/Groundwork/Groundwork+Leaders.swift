// Partitions whose leader has changed: broker 2, which the test plays, leads for a moment, then this broker again.

import KafkaProtocol

extension Groundwork {
    /// Whether the exchange needs a partition that broker 2 also has, and leads or has led.
    static func needsAnotherLeader(_ exchange: Exchange) throws -> Bool {
        switch exchange.key {
        case .fetch: return try exchange.errors.contains(74) || exchange.isDiverging
        case .electLeaders:
            let results = try exchange.response(ElectLeadersResponse.self).replicaElectionResults
            return results.flatMap(\.partitionResult).contains { $0.errorCode == .none }
        default: return false
        }
    }

    mutating func changeLeaders(for exchange: Exchange) throws {
        guard try Self.needsAnotherLeader(exchange) else { return }
        for id in rewriting.ids {
            guard let name = topics.names[id.there] else { continue }
            try peer.reassign(name, to: [Self.other, 1])
            guard exchange.key == .fetch else { continue }
            try peer.elect(name)
            // Fenced brokers lead no partition.
            try broker.beat(Self.other, isFencing: true)
            try broker.beat(Self.other)
            try fill(name, 0, records: 10)
        }
    }
}

extension Exchange {
    /// Whether the response has a diverging epoch.
    var isDiverging: Bool {
        get throws {
            try key == .fetch
                && response(FetchResponse.self).responses.flatMap(\.partitions).contains {
                    $0.divergingEpoch.epoch >= 0
                }
        }
    }
}
