// Client quotas (KIP-13, KIP-546) as stored in the metadata, and their order of precedence.

import Basics
package import KafkaProtocol

/// The quota types. Raw values are Kafka's quota keys.
package enum QuotaKind: String, CaseIterable, Sendable {
    /// Bytes per second of produce requests.
    case produce = "producer_byte_rate"
    /// Bytes per second of records that consumers fetch.
    case fetch = "consumer_byte_rate"
    /// Request processing time, as a percentage of one thread.
    case request = "request_percentage"
    /// Partition creations and deletions per second.
    case mutation = "controller_mutation_rate"
    /// New connections per second from one IP address.
    case connection = "connection_creation_rate"
}

/// The entity a quota applies to. Maps each entity type to a name, or to nil for the default.
package struct QuotaEntity: Hashable, Sendable {
    package static let user = "user"
    package static let clientId = "client-id"
    package static let ip = "ip"

    package var names: [String: String?]

    package init(_ names: [String: String?]) { self.names = names }

    package init(user: String?) { self.init([QuotaEntity.user: user]) }
    package init(clientId: String?) { self.init([QuotaEntity.clientId: clientId]) }
    package init(ip: String?) { self.init([QuotaEntity.ip: ip]) }
    package init(user: String?, clientId: String?) {
        self.init([QuotaEntity.user: user, QuotaEntity.clientId: clientId])
    }

    /// The names in a fixed order: the user first.
    package var sorted: [(type: String, name: String?)] {
        names.map { (type: $0.key, name: $0.value) }.sorted { $0.type > $1.type }
    }

    /// The sort order of entities. Default entities sort before named ones.
    fileprivate func precedes(_ other: QuotaEntity) -> Bool {
        let mine = sorted
        let others = other.sorted
        for (left, right) in zip(mine, others) {
            if left.type != right.type { return left.type > right.type }
            guard left.name != right.name else { continue }
            guard let name = left.name else { return true }
            return right.name.map { name < $0 } ?? false
        }
        return mine.count < others.count
    }
}

/// Identifies a client for quota purposes, or a set of clients that share a quota.
package struct QuotaClient: Hashable, Sendable {
    /// Empty if the clients of all users share the quota.
    package var user: String
    /// Empty if the client sends no client ID, or if all of the user's clients share the quota.
    package var clientId: String

    package init(user: String, clientId: String) {
        self.user = user
        self.clientId = clientId
    }
}

/// All quotas of the cluster.
package struct QuotaRules: Sendable, Equatable {
    private var limits: [QuotaEntity: [String: Double]] = [:]
    /// The number of entities that have each quota key.
    private var counts: [String: Int] = [:]
    /// Connection rate limits, keyed by parsed address because one IP address can have several textual forms.
    private var connectionRates: [HostAddress: Double] = [:]

    package init() {}

    package func isLimited(_ kind: QuotaKind) -> Bool { counts[kind.rawValue] != nil }

    /// The quotas of `entity`, by name.
    package subscript(entity: QuotaEntity) -> [String: Double] { limits[entity] ?? [:] }

    /// All entities with their quotas, in a fixed order.
    package var sorted: [(entity: QuotaEntity, values: [(key: String, value: Double)])] {
        limits.sorted { $0.key.precedes($1.key) }.map { ($0.key, $0.value.sorted { $0.key < $1.key }) }
    }

    package mutating func apply(_ record: ClientQuotaRecord) {
        let entity = QuotaEntity(Dictionary(record.entity.map { ($0.entityType, $0.entityName) }) { _, last in last })
        let previous = limits[entity, default: [:]].updateValue(record.value, forKey: record.key)
        if record.remove { limits[entity]?[record.key] = nil }
        if limits[entity]?.isEmpty ?? false { limits[entity] = nil }
        let change = (record.remove ? 0 : 1) - (previous == nil ? 0 : 1)
        let count = counts[record.key, default: 0] + change
        counts[record.key] = count > 0 ? count : nil
        if record.key == QuotaKind.connection.rawValue,
            let ip = entity.names[QuotaEntity.ip]?.flatMap({ HostAddress($0) })
        {
            connectionRates[ip] = record.remove ? nil : record.value
        }
    }

    /// A limit and the clients that share it: those with the same user, the same client ID, or both.
    package struct Match: Hashable, Sendable {
        package var limit: Double
        package var sharedBy: QuotaClient
    }

    /// Returns the quota for `client`: the first in Kafka's order of precedence. A client without a client id has the
    /// quota of its user.
    package func match(_ kind: QuotaKind, client: QuotaClient) -> Match? {
        let user = client.user
        let id = client.clientId
        let userOnly = QuotaClient(user: user, clientId: "")
        let clientIdOnly = QuotaClient(user: "", clientId: id)
        let candidates: [(rule: QuotaEntity, sharedBy: QuotaClient)] = [
            (QuotaEntity(user: user, clientId: id), client), (QuotaEntity(user: user, clientId: nil), client),
            (QuotaEntity(user: user), userOnly),
            (QuotaEntity(user: nil, clientId: id), client), (QuotaEntity(user: nil, clientId: nil), client),
            (QuotaEntity(user: nil), userOnly),
            (QuotaEntity(clientId: id), clientIdOnly), (QuotaEntity(clientId: nil), clientIdOnly),
        ]
        for (rule, sharedBy) in candidates where !id.isEmpty || rule.names[QuotaEntity.clientId] == nil {
            if let limit = limits[rule]?[kind.rawValue] { return Match(limit: limit, sharedBy: sharedBy) }
        }
        return nil
    }

    /// Returns how many connections per second `ip` may open; nil if it has no limit.
    package func connectionRate(of ip: String) -> Double? {
        HostAddress(ip).flatMap { connectionRates[$0] } ?? limits[QuotaEntity(ip: nil)]?[QuotaKind.connection.rawValue]
    }

    /// The records that recreate these quotas in a snapshot.
    var records: [ClientQuotaRecord] {
        sorted.flatMap { entity, values in
            values.map { key, value in
                ClientQuotaRecord {
                    $0.entity = entity.sorted.map { type, name in
                        ClientQuotaRecord.EntityData {
                            $0.entityType = type
                            $0.entityName = name
                        }
                    }
                    $0.key = key
                    $0.value = value
                }
            }
        }
    }
}
