// An exchange and its bindings. Matches a message's routing keys or headers to destinations.

import Basics
import ClusterImage

/// Arguments are sorted, so that equivalent bindings compare equal.
struct Binding: Hashable {
    let source: ShortString
    let destination: Destination
    let key: ShortString
    let arguments: FieldTable

    init(_ declared: BindingDeclaration) {
        source = declared.source
        destination = declared.destination
        key = declared.key
        arguments = declared.arguments.sorted
    }

    /// The cost of matching: the number of key words plus arguments.
    var matchCost: Int { 1 + key.bytes.count { $0 == UInt8(ascii: ".") } + arguments.fields.count }
    var memoryBytes: Int { 1024 + 32 * matchCost + arguments.memoryBytes }
}

final class Exchange {
    enum Kind: String, CaseIterable {
        case direct, fanout, topic, headers
        case consistentHash = "x-consistent-hash"
        /// These types pick one binding, by key or at random. Every queue counts as local to every broker.
        case modulusHash = "x-modulus-hash"
        case random = "x-random"
        case localRandom = "x-local-random"

        /// Whether each message goes to a single binding.
        var picksOneBinding: Bool {
            self == .consistentHash || self == .modulusHash || self == .random || self == .localRandom
        }
    }

    /// The delayed exchange type. Its `x-delayed-type` argument selects the routing.
    static let delayedType: ShortString = "x-delayed-message"
    static let delayHeader: ShortString = "x-delay"

    /// Limits the total cost of the bindings that every message is matched against, such as header and wildcard
    /// bindings.
    static let maxMatchCost = 50_000

    /// Zero for built-in exchanges. A recreated exchange gets a new ID.
    let id: Uuid
    let declaration: ExchangeDeclaration
    let kind: Kind
    let isDelayed: Bool
    /// The alternate exchange, which gets unroutable messages.
    var alternate: ShortString?
    /// Exact-match bindings. A fanout exchange's are under the empty key.
    private var byKey: [ShortString: Set<Binding>] = [:]
    private var filters: [Binding: Filter] = [:]
    /// The total cost of `filters`, at most `maxMatchCost`.
    private(set) var totalMatchCost = 0

    private enum Filter {
        case topic(TopicPattern)
        case headers(HeaderFilter)
        case weighted(WeightedDestination)
    }

    init(_ declaration: ExchangeDeclaration, id: Uuid = .zero) throws(AmqpError) {
        isDelayed = declaration.type == Exchange.delayedType
        let type = isDelayed ? declaration.arguments["x-delayed-type"]?.shortString : declaration.type
        guard let kind = type.flatMap({ Kind(rawValue: $0.description) }) else {
            if isDelayed {
                throw AmqpError(
                    .preconditionFailed,
                    explanation: "Invalid argument, 'x-delayed-type' must be an existing exchange type")
            }
            throw AmqpError(.preconditionFailed, explanation: "unknown exchange type '\(declaration.type)'")
        }
        self.id = id
        self.declaration = declaration
        self.kind = kind
        alternate = declaration.arguments["alternate-exchange"]?.shortString
        if let value = declaration.arguments["alternate-exchange"], alternate == nil {
            throw AmqpError(
                .preconditionFailed,
                explanation:
                    """
                    invalid arg 'alternate-exchange' for \
                    \(ResourceTitle.exchange(declaration.name, in: declaration.host)): expected a name, got \
                    \(value.typeName)
                    """
            )
        }
    }

    var name: ShortString { declaration.name }
    var title: String { ResourceTitle.exchange(name, in: declaration.host) }
    /// The key of the exchange's definition in the cluster metadata.
    var key: String { DefinitionKey(.exchange, host: declaration.host, name: name).text }
    var memoryBytes: Int { 1024 + declaration.arguments.memoryBytes }
    /// Whether the exchange is the source of any binding.
    var isBound: Bool { !byKey.isEmpty || !filters.isEmpty }
    var bindings: [Binding] { byKey.values.flatMap(\.self) + filters.keys }

    /// The message's delay on this exchange in milliseconds, or nil if it is routed immediately.
    func delay(of properties: Properties) -> Int? {
        guard isDelayed, let value = properties.headers?[Exchange.delayHeader] else { return nil }
        return (value.number ?? value.string.flatMap { Int($0) }).flatMap {
            (1...Int(UInt32.max)).contains($0) ? $0 : nil
        }
    }

    func has(_ binding: Binding) -> Bool {
        filters[binding] != nil || byKey[indexKey(binding)]?.contains(binding) ?? false
    }

    /// Returns nil for an exact-match binding.
    private func filter(_ binding: Binding) throws(AmqpError) -> Filter? {
        switch kind {
        case .direct, .fanout: nil
        case .topic: TopicPattern(binding.key).map { .topic($0) }
        case .headers: .headers(try HeaderFilter(binding.arguments))
        case .consistentHash: .weighted(try WeightedDestination(weighing: binding))
        case .modulusHash, .random, .localRandom: .weighted(WeightedDestination(binding.destination, weight: 1))
        }
    }

    /// Throws if the binding is invalid for this exchange or would exceed `maxMatchCost`.
    func validate(_ binding: Binding) throws(AmqpError) {
        guard try filter(binding) != nil, totalMatchCost + binding.matchCost > Exchange.maxMatchCost else { return }
        throw AmqpError(
            .preconditionFailed,
            explanation: """
                the bindings of \(title) must not exceed a total of \(Exchange.maxMatchCost) pattern words and \
                headers
                """)
    }

    func add(_ binding: Binding) throws(AmqpError) {
        guard let filter = try filter(binding) else {
            _ = byKey[indexKey(binding), default: []].insert(binding)
            return
        }
        if filters.updateValue(filter, forKey: binding) == nil { totalMatchCost += binding.matchCost }
    }

    func remove(_ binding: Binding) {
        let key = indexKey(binding)
        if filters.removeValue(forKey: binding) != nil { totalMatchCost -= binding.matchCost }
        byKey[key]?.remove(binding)
        if byKey[key]?.isEmpty ?? false { byKey[key] = nil }
    }

    private func indexKey(_ binding: Binding) -> ShortString { kind == .fanout ? "" : binding.key }

    /// The bytes that a hash exchange routes by.
    private func hashInput(_ key: ShortString, properties: Properties) -> [UInt8] {
        if let header = declaration.arguments["hash-header"]?.shortString {
            switch properties.headers?[header]?.normalized {
            case .text(let bytes), .opaque(let bytes, _): return bytes
            case let other: return Array((other?.displayText ?? "").utf8)
            }
        }
        let hashableProperties: [ShortString: Properties.Key] = [
            "message_id": .messageId, "correlation_id": .correlationId, "timestamp": .timestamp,
        ]
        return declaration.arguments["hash-property"]?.shortString.flatMap { hashableProperties[$0] }.map {
            properties[$0]?.bytes ?? []
        }
            ?? key.bytes
    }

    /// Returns the destinations, unordered and possibly repeated. `seed` must differ for each message.
    func destinations(_ keys: [ShortString], properties: Properties, seed: Int) -> [Destination] {
        guard !kind.picksOneBinding else {
            let isRandom = kind == .random || kind == .localRandom
            let digest = stableHash(isRandom ? Array("\(seed)".utf8) : hashInput(keys[0], properties: properties))
            let ranks = filters.lazy.compactMap {
                if case .weighted(let weighted) = $1 { ($0.destination, weighted.rank(digest)) } else { nil }
            }
            return ranks.min { $0.1 < $1.1 }.map { [$0.0] } ?? []
        }
        var found = (kind == .fanout ? [""] : keys).flatMap { byKey[$0]?.map(\.destination) ?? [] }
        guard !filters.isEmpty else { return found }
        let words = keys.map(TopicPattern.words)
        let fields =
            kind == .headers
            ? Dictionary((properties.headers?.fields ?? []).map { ($0.name, $0.value.normalized) }) { first, _ in first
            } : [:]
        for (binding, filter) in filters {
            let matches =
                switch filter {
                case .topic(let pattern): words.contains(where: pattern.matches)
                case .headers(let filter): filter.matches(fields)
                case .weighted: false
                }
            if matches { found.append(binding.destination) }
        }
        return found
    }
}
