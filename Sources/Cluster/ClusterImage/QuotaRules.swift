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

    /// The sort order of entities, given their `sorted` names. Default entities sort before named ones.
    fileprivate static func precedes(
        _ mine: [(type: String, name: String?)], _ others: [(type: String, name: String?)]
    ) -> Bool {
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
    private struct Component: Hashable {
        var type: String
        var name: String?
    }

    /// How an entity identifies the user and the client ID.
    private struct Level: Hashable {
        enum Part { case absent, byDefault, named }

        var user: Part
        var clientId: Part
    }

    /// Kafka's order of precedence.
    private static let levels = [
        Level(user: .named, clientId: .named), Level(user: .named, clientId: .byDefault),
        Level(user: .named, clientId: .absent), Level(user: .byDefault, clientId: .named),
        Level(user: .byDefault, clientId: .byDefault), Level(user: .byDefault, clientId: .absent),
        Level(user: .absent, clientId: .named), Level(user: .absent, clientId: .byDefault),
    ]

    private var limits = SharedDictionary<QuotaEntity, [String: Double]>()
    private var entitiesByComponent = SharedDictionary<Component, SharedSet<QuotaEntity>>()
    /// The number of entities at each level, so that `match` can skip the unused levels.
    private var levelCounts: [Level: Int] = [:]
    /// The number of entities that have each quota key.
    private var counts: [String: Int] = [:]
    /// Connection rate limits, keyed by parsed address because one IP address can have several textual forms.
    private var connectionRates = SharedDictionary<HostAddress, Double>()

    package init() {}

    package static func == (left: QuotaRules, right: QuotaRules) -> Bool {
        left.limits == right.limits && left.connectionRates == right.connectionRates
    }

    package func isLimited(_ kind: QuotaKind) -> Bool { counts[kind.rawValue] != nil }

    /// The quotas of `entity`, by name.
    package subscript(entity: QuotaEntity) -> [String: Double] { limits[entity] ?? [:] }

    /// All entities with their quotas, in a fixed order.
    package var sorted: [(entity: QuotaEntity, values: [(key: String, value: Double)])] {
        sorted(Array(limits.keys))
    }

    func sorted(_ entities: [QuotaEntity]) -> [(entity: QuotaEntity, values: [(key: String, value: Double)])] {
        let named = entities.map { (entity: $0, names: $0.sorted) }
        return named.sorted { QuotaEntity.precedes($0.names, $1.names) }.map { entity, _ in
            (entity, self[entity].sorted { $0.key < $1.key })
        }
    }

    /// The entities that may have all of `names`: those with the rarest of them, or all entities if there is none.
    package func candidates(with names: [String: String?]) -> [QuotaEntity] {
        let choices = names.map { entitiesByComponent[Component(type: $0.key, name: $0.value)] ?? SharedSet() }
        return choices.min { $0.count < $1.count }.map { Array($0) } ?? Array(limits.keys)
    }

    package mutating func apply(_ record: ClientQuotaRecord) {
        let entity = QuotaEntity(Dictionary(record.entity.map { ($0.entityType, $0.entityName) }) { _, last in last })
        let existed = limits[entity] != nil
        let previous = limits[entity, default: [:]].updateValue(record.value, forKey: record.key)
        if record.remove { limits[entity]?[record.key] = nil }
        if limits[entity]?.isEmpty ?? false { limits[entity] = nil }
        if existed != (limits[entity] != nil) { updateIndexes(for: entity, exists: !existed) }
        let change = (record.remove ? 0 : 1) - (previous == nil ? 0 : 1)
        let count = counts[record.key, default: 0] + change
        counts[record.key] = count > 0 ? count : nil
        if record.key == QuotaKind.connection.rawValue,
            let ip = entity.names[QuotaEntity.ip]?.flatMap({ HostAddress($0) })
        {
            connectionRates[ip] = record.remove ? nil : record.value
        }
    }

    private mutating func updateIndexes(for entity: QuotaEntity, exists: Bool) {
        for (type, name) in entity.names {
            let component = Component(type: type, name: name)
            if exists {
                entitiesByComponent[component, default: SharedSet()].insert(entity)
            } else {
                entitiesByComponent.remove(entity, forKey: component)
            }
        }
        func part(_ type: String) -> Level.Part {
            entity.names[type].map { $0 == nil ? .byDefault : .named } ?? .absent
        }
        levelCounts[Level(user: part(QuotaEntity.user), clientId: part(QuotaEntity.clientId)), default: 0] +=
            exists ? 1 : -1
    }

    /// A limit and the clients that share it: those with the same user, the same client ID, or both.
    package struct Match: Hashable, Sendable {
        package var limit: Double
        package var sharedBy: QuotaClient
    }

    /// Returns the quota for `client`: the first in Kafka's order of precedence. A client without a client id has the
    /// quota of its user.
    package func match(_ kind: QuotaKind, client: QuotaClient) -> Match? {
        for level in QuotaRules.levels where levelCounts[level, default: 0] > 0 {
            guard !client.clientId.isEmpty || level.clientId == .absent else { continue }
            var entity = QuotaEntity([:])
            var sharedBy = QuotaClient(user: "", clientId: "")
            if level.user != .absent {
                entity.names.updateValue(level.user == .named ? client.user : nil, forKey: QuotaEntity.user)
                sharedBy.user = client.user
            }
            if level.clientId != .absent {
                entity.names.updateValue(level.clientId == .named ? client.clientId : nil, forKey: QuotaEntity.clientId)
                sharedBy.clientId = client.clientId
            }
            if let limit = limits[entity]?[kind.rawValue] { return Match(limit: limit, sharedBy: sharedBy) }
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
