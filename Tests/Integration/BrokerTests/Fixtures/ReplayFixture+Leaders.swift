// Recreates leader changes for recorded requests. Broker 2, which the test simulates, briefly leads a partition before
// leadership returns to the broker under test.

import KafkaProtocol

extension ReplayFixture {
    /// Whether the exchange needs a partition with broker 2 as its preferred or former leader.
    static func needsAnotherLeader(_ exchange: RecordedExchange) throws -> Bool {
        switch exchange.key {
        case .fetch: return try exchange.errors.contains(74) || exchange.isDiverging
        case .electLeaders:
            let results = try exchange.response(ElectLeadersResponse.self).replicaElectionResults
            return results.flatMap(\.partitionResult).contains { $0.errorCode == .none }
        default: return false
        }
    }

    mutating func changeLeaders(for exchange: RecordedExchange) throws {
        guard try Self.needsAnotherLeader(exchange) else { return }
        for id in rewriter.ids {
            guard let name = topics.names[id.there] else { continue }
            try peer.reassign(name, to: [Self.otherBrokerId, 1])
            guard exchange.key == .fetch else { continue }
            try peer.electPreferredLeader(name)
            // Fencing broker 2 moves leadership back.
            try broker.brokerHeartbeat(Self.otherBrokerId, isFencing: true)
            try broker.brokerHeartbeat(Self.otherBrokerId)
            try fill(name, 0, records: 10)
        }
    }
}

extension RecordedExchange {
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
