// An exchange with its bindings: which destinations get a message, by its keys or its headers.

import Basics
import ClusterImage

/// The same binding again is one.
struct Binding: Hashable {
    let source: Name
    let destination: Destination
    let key: Name
    let arguments: FieldTable

    init(_ declared: BindingDeclaration) {
        (source, destination, key, arguments) = (declared.source, declared.destination, declared.key, declared.arguments.sorted)
    }

    /// The words of its key and its arguments, which a message may have to be compared with.
    var size: Int { 1 + key.bytes.count { $0 == UInt8(ascii: ".") } + arguments.fields.count }
    var weight: Int { 1024 + 32 * size + arguments.weight }
}

final class Exchange {
    enum Kind: String, CaseIterable {
        case direct, fanout, topic, headers
        case consistentHash = "x-consistent-hash"
        /// Each message goes to one binding: by its key, or by chance. Every queue is as good as local to every broker.
        case modulusHash = "x-modulus-hash"
        case random = "x-random"
        case localRandom = "x-local-random"

        /// Whether a message goes to one of the bindings alone.
        var chooses: Bool { self == .consistentHash || self == .modulusHash || self == .random || self == .localRandom }
    }

    /// The type of an exchange at which messages wait. An argument says how it routes them.
    static let delayedType: Name = "x-delayed-message"
    static let delayHeader: Name = "x-delay"

    /// Words and arguments in those bindings of one exchange that each message is compared with: by headers, or with `*` or `#`.
    static let comparedMax = 50_000

    /// Zero for those that are always there. A later exchange of the same name has another.
    let id: Uuid
    let declaration: ExchangeDeclaration
    let kind: Kind
    let isDelayed: Bool
    /// Gets what this exchange routes nowhere.
    var alternate: Name?
    /// Bindings for equal keys. Those of a fanout exchange are under the empty key.
    private var byKey: [Name: Set<Binding>] = [:]
    private var compared: [Binding: Filter] = [:]
    /// The sum of their sizes, at most `comparedMax`.
    private(set) var comparedSize = 0

    private enum Filter {
        case topic(TopicPattern)
        case headers(HeaderFilter)
        case share(HashShare)
    }

    init(_ declaration: ExchangeDeclaration, id: Uuid = .zero) throws(AmqpError) {
        isDelayed = declaration.type == Exchange.delayedType
        let type = isDelayed ? declaration.arguments["x-delayed-type"]?.name : declaration.type
        guard let kind = type.flatMap({ Kind(rawValue: $0.description) }) else {
            if isDelayed {
                throw AmqpError(.preconditionFailed, "Invalid argument, 'x-delayed-type' must be an existing exchange type")
            }
            throw AmqpError(.preconditionFailed, "unknown exchange type '\(declaration.type)'")
        }
        (self.id, self.declaration, self.kind, alternate) = (
            id, declaration, kind, declaration.arguments["alternate-exchange"]?.name
        )
        if let given = declaration.arguments["alternate-exchange"], alternate == nil {
            throw AmqpError(
                .preconditionFailed,
                "invalid arg 'alternate-exchange' for \(Title.exchange(declaration.name, in: declaration.host)): expected a name, got \(given.typeName)"
            )
        }
    }

    var name: Name { declaration.name }
    var title: String { Title.exchange(name, in: declaration.host) }
    var key: String { DefinitionKey(.exchange, declaration.host, name).text }
    var weight: Int { 1024 + declaration.arguments.weight }
    var isBound: Bool { !byKey.isEmpty || !compared.isEmpty }
    var bindings: [Binding] { byKey.values.flatMap(\.self) + compared.keys }

    /// The milliseconds for which a message waits here; nil if it does not.
    func delay(of properties: Properties) -> Int? {
        guard isDelayed, let value = properties.headers?[Exchange.delayHeader] else { return nil }
        return (value.number ?? value.string.flatMap { Int($0) }).flatMap { (1...Int(UInt32.max)).contains($0) ? $0 : nil }
    }

    func has(_ binding: Binding) -> Bool { compared[binding] != nil || byKey[indexKey(binding)]?.contains(binding) ?? false }

    /// Nil for a binding that is found by its key.
    private func filter(_ binding: Binding) throws(AmqpError) -> Filter? {
        switch kind {
        case .direct, .fanout: nil
        case .topic: TopicPattern(binding.key).map { .topic($0) }
        case .headers: .headers(try HeaderFilter(binding.arguments))
        case .consistentHash: .share(try HashShare(weighing: binding))
        case .modulusHash, .random, .localRandom: .share(HashShare(binding.destination, weight: 1))
        }
    }

    /// Throws if the exchange cannot have the binding.
    func check(_ binding: Binding) throws(AmqpError) {
        guard try filter(binding) != nil, comparedSize + binding.size > Exchange.comparedMax else { return }
        throw AmqpError(
            .preconditionFailed, "the patterns and headers in the bindings of \(title) may have \(Exchange.comparedMax) words")
    }

    func add(_ binding: Binding) throws(AmqpError) {
        guard let filter = try filter(binding) else { return _ = byKey[indexKey(binding), default: []].insert(binding) }
        if compared.updateValue(filter, forKey: binding) == nil { comparedSize += binding.size }
    }

    func remove(_ binding: Binding) {
        let key = indexKey(binding)
        if compared.removeValue(forKey: binding) != nil { comparedSize -= binding.size }
        byKey[key]?.remove(binding)
        if byKey[key]?.isEmpty ?? false { byKey[key] = nil }
    }

    private func indexKey(_ binding: Binding) -> Name { kind == .fanout ? "" : binding.key }

    /// What a message is sent to one destination by.
    private func hashed(_ key: Name, _ properties: Properties) -> [UInt8] {
        if let header = declaration.arguments["hash-header"]?.name {
            switch properties.headers?[header]?.plain {
            case .text(let bytes), .opaque(let bytes, _): return bytes
            case let other: return Array((other?.shown ?? "").utf8)
            }
        }
        let known: [Name: Properties.Key] = ["message_id": .messageId, "correlation_id": .correlationId, "timestamp": .timestamp]
        return declaration.arguments["hash-property"]?.name.flatMap { known[$0] }.map { properties[$0]?.bytes ?? [] } ?? key.bytes
    }

    /// The destinations of a message, in any order and perhaps several times. `chance` is another number for each message.
    func destinations(_ keys: [Name], _ properties: Properties, chance: Int) -> [Destination] {
        guard !kind.chooses else {
            let isRandom = kind == .random || kind == .localRandom
            let digest = lastingDigest(isRandom ? Array("\(chance)".utf8) : hashed(keys[0], properties))
            let ranks = compared.lazy.compactMap {
                if case .share(let share) = $1 { ($0.destination, share.rank(digest)) } else { nil }
            }
            return ranks.min { $0.1 < $1.1 }.map { [$0.0] } ?? []
        }
        var found = (kind == .fanout ? [""] : keys).flatMap { byKey[$0]?.map(\.destination) ?? [] }
        guard !compared.isEmpty else { return found }
        let words = keys.map(TopicPattern.words)
        let fields =
            kind == .headers
            ? Dictionary((properties.headers?.fields ?? []).map { ($0.name, $0.value.plain) }) { first, _ in first } : [:]
        for (binding, filter) in compared {
            let matches =
                switch filter {
                case .topic(let pattern): words.contains(where: pattern.matches)
                case .headers(let filter): filter.matches(fields)
                case .share: false
                }
            if matches { found.append(binding.destination) }
        }
        return found
    }
}
