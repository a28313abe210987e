// An exchange and its bindings. Matches a message's routing keys or headers to destinations.

package import AmqpEncoding
package import Basics
import ClusterImage

/// Arguments are sorted, so that equivalent bindings compare equal.
package struct Binding: Hashable, Sendable {
    package let source: ShortString
    package let destination: Destination
    package let key: ShortString
    package let arguments: FieldTable

    package init(_ declared: BindingDeclaration) {
        source = declared.source
        destination = declared.destination
        key = declared.key
        arguments = declared.arguments.sorted
    }

    /// The cost of matching without an index: the number of key words plus arguments.
    var matchCost: Int { 1 + key.bytes.count { $0 == UInt8(ascii: ".") } + arguments.fields.count }

    /// Approximate memory use outside the exchange's index. The broker's and the controller's metadata each hold the
    /// encoded key, and the decoded names are no longer than it.
    var memoryBytes: Int { 576 + 3 * DefinitionKey(self, in: "").text.utf8.count + arguments.memoryBytes }
}

/// A binding that is hashed by identity, because an index may refer to it once for each of its arguments.
private final class IndexedBinding: Hashable, Sendable {
    let destination: Destination
    let selector: BindingSelector?

    init(_ binding: Binding, selector: BindingSelector?) {
        destination = binding.destination
        self.selector = selector
    }

    static func == (left: IndexedBinding, right: IndexedBinding) -> Bool { left === right }
    func hash(into hasher: inout Hasher) { hasher.combine(ObjectIdentifier(self)) }
}

package struct Exchange: Sendable {
    package enum Kind: String, CaseIterable {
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
    package static let delayedType: ShortString = "x-delayed-message"
    package static let delayHeader: ShortString = "x-delay"

    /// Limits the total cost of bindings that every message is compared with: those of hash and random exchanges and,
    /// on older releases, wildcard and headers bindings. Also limits the cost of the selectors in each `SelectorScope`.
    private static let maxMatchCost = 50_000

    /// Bindings whose selectors a message may all have to be compared with. A routing key falls into the scope of its
    /// exact-match bindings, and into at most one scope of patterns for each length of prefix.
    private struct SelectorScope: Hashable {
        /// Bounds the number of scopes that one routing key falls into.
        static let maxPrefixWords = 4

        /// The key of exact-match bindings, or the words of a topic pattern before its first wildcard.
        let key: [ShortString]
        let isExact: Bool
    }

    /// Zero for built-in exchanges. A recreated exchange gets a new ID.
    package let id: Uuid
    package let declaration: ExchangeDeclaration
    let kind: Kind
    let isDelayed: Bool
    /// The alternate exchange, which gets unroutable messages.
    var alternate: ShortString?
    /// The name of the policy that applies.
    package var policy: ShortString?
    /// Exact-match bindings without a selector. A fanout exchange's are under the empty key.
    private var byKey: SharedDictionary<ShortString, SharedSet<Binding>> = [:]
    /// Exact-match bindings with a selector.
    private var selectiveByKey: SharedDictionary<ShortString, SharedSet<IndexedBinding>> = [:]
    /// The bindings in `selectiveByKey`, `topicIndex` or `headerIndex`.
    private var indexed: SharedDictionary<Binding, IndexedBinding> = [:]
    private var topicIndex: TopicIndex<IndexedBinding>?
    private var headerIndex: HeaderIndex<IndexedBinding>?
    private var weighted: SharedDictionary<Binding, WeightedDestination> = [:]
    /// The total cost of the bindings that have a `Filter`, without their selectors.
    private var totalMatchCost = 0
    private var selectorCosts: SharedDictionary<SelectorScope, Int> = [:]
    private var selectorBytes = 0

    private enum Filter {
        case topic
        case headers(HeaderFilter)
        case weighted(WeightedDestination)
    }

    package init(_ declaration: ExchangeDeclaration, id: Uuid = .zero) throws(QueueError) {
        isDelayed = declaration.type == Exchange.delayedType
        let type = isDelayed ? declaration.arguments["x-delayed-type"]?.shortString : declaration.type
        guard let kind = type.flatMap({ Kind(rawValue: $0.description) }) else {
            if isDelayed {
                throw QueueError(
                    .preconditionFailed,
                    explanation: "Invalid argument, 'x-delayed-type' must be an existing exchange type")
            }
            throw QueueError(.preconditionFailed, explanation: "unknown exchange type '\(declaration.type)'")
        }
        self.id = id
        self.declaration = declaration
        self.kind = kind
        topicIndex = kind == .topic ? TopicIndex() : nil
        headerIndex = kind == .headers ? HeaderIndex() : nil
        alternate = declaration.arguments["alternate-exchange"]?.shortString
        if let value = declaration.arguments["alternate-exchange"], alternate == nil {
            throw QueueError(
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

    package var name: ShortString { declaration.name }
    var title: String { ResourceTitle.exchange(name, in: declaration.host) }
    /// The key of the exchange's definition in the cluster metadata.
    package var key: String { DefinitionKey(.exchange, host: declaration.host, name: name).text }
    /// Approximate memory use, including the index but not the bindings themselves.
    var memoryBytes: Int { 1024 + declaration.arguments.memoryBytes + indexBytes }
    var indexBytes: Int { selectorBytes + (topicIndex?.memoryBytes ?? headerIndex?.memoryBytes ?? 0) }
    /// Whether the exchange is the source of any binding.
    var isBound: Bool { !byKey.isEmpty || !indexed.isEmpty || !weighted.isEmpty }
    package var bindings: [Binding] { byKey.values.flatMap(\.self) + Array(indexed.keys) + Array(weighted.keys) }

    /// Whether this is a delayed exchange that only a front end publishes to. Its messages, called jobs, can recur, and
    /// can wait longer than RabbitMQ's 49 days.
    var isScheduler: Bool { isDelayed && declaration.isInternal }

    /// The message's delay on this exchange in milliseconds, or nil if it is routed immediately.
    func delay(of properties: Properties) -> Int? {
        guard isDelayed, let value = properties.header(Exchange.delayHeader.description) else { return nil }
        return (value.number ?? value.string.flatMap { Int($0) }).flatMap {
            (1...(isScheduler ? Message.maxTtlMilliseconds : Int(UInt32.max))).contains($0) ? $0 : nil
        }
    }

    package func has(_ binding: Binding) -> Bool {
        indexed[binding] != nil || weighted[binding] != nil || byKey[indexKey(binding)]?.contains(binding) ?? false
    }

    /// Older releases stored any `x-selector` and ignored it. Those that `validate` would reject are still ignored.
    private func selector(of binding: Binding) -> BindingSelector? {
        kind.picksOneBinding ? nil : try? BindingSelector(of: binding)
    }

    private func selectorScope(of binding: Binding) -> SelectorScope {
        guard kind == .topic, binding.key.hasTopicWildcard else {
            return SelectorScope(key: [kind == .headers ? "" : indexKey(binding)], isExact: true)
        }
        return SelectorScope(key: Array(binding.key.topicPrefix.prefix(SelectorScope.maxPrefixWords)), isExact: false)
    }

    /// Returns nil for an exact-match binding. A selector is not a header condition, even with `all-with-x`.
    private func filter(_ binding: Binding, hasSelector: Bool) throws(QueueError) -> Filter? {
        switch kind {
        case .direct, .fanout: nil
        case .topic: binding.key.hasTopicWildcard ? .topic : nil
        case .headers:
            .headers(try HeaderFilter(binding.arguments, except: hasSelector ? BindingSelector.argument : nil))
        case .consistentHash: .weighted(try WeightedDestination(weighing: binding))
        case .modulusHash, .random, .localRandom: .weighted(WeightedDestination(binding.destination, weight: 1))
        }
    }

    /// The most memory that adding the binding can take. Throws if the binding is invalid for this exchange.
    func maxMemoryBytes(of binding: Binding) throws(QueueError) -> Int {
        let selector = selector(of: binding)
        let byteCount = binding.memoryBytes + (selector?.memoryBytes ?? 0)
        return switch try filter(binding, hasSelector: selector != nil) {
        case .topic: byteCount + TopicIndex<IndexedBinding>.maxMemoryBytes(of: binding.key)
        case .headers(let filter): byteCount + HeaderIndex<IndexedBinding>.maxMemoryBytes(of: filter)
        case .weighted, nil: byteCount
        }
    }

    /// Throws if the binding is invalid for this exchange or would exceed `maxMatchCost`. `upgradeCondition` is set
    /// while some brokers route without an index.
    package func validate(_ binding: Binding, upgradeCondition: String?) throws(QueueError) {
        let selector = try BindingSelector(of: binding)
        if let selector { try validate(selector, of: binding) }
        guard try filter(binding, hasSelector: selector != nil) != nil,
            totalMatchCost + binding.matchCost > Exchange.maxMatchCost,
            let suffix = kind.picksOneBinding ? "" : upgradeCondition.map({ " until \($0)" })
        else { return }
        throw QueueError(
            .preconditionFailed,
            explanation: """
                the bindings of \(title) must not exceed a total of \(Exchange.maxMatchCost) pattern words and \
                headers\(suffix)
                """)
    }

    private func validate(_ selector: BindingSelector, of binding: Binding) throws(QueueError) {
        guard !kind.picksOneBinding else {
            throw QueueError(
                .preconditionFailed,
                explanation: """
                    invalid arg '\(BindingSelector.argument)' for \(title): selectors require a direct, fanout, topic \
                    or headers exchange, not \(kind.rawValue)
                    """)
        }
        guard (selectorCosts[selectorScope(of: binding)] ?? 0) + selector.matchCost > Exchange.maxMatchCost else {
            return
        }
        throw QueueError(
            .preconditionFailed,
            explanation: """
                the selectors of bindings that can match the same routing key must not exceed a total of \
                \(Exchange.maxMatchCost) names, values and operators in \(title)
                """)
    }

    mutating func add(_ binding: Binding) throws(QueueError) {
        let selector = selector(of: binding)
        let filter = try filter(binding, hasSelector: selector != nil)
        guard filter != nil || selector != nil else {
            byKey[indexKey(binding), default: SharedSet()].insert(binding)
            return
        }
        guard !has(binding) else { return }
        if filter != nil { totalMatchCost += binding.matchCost }
        switch filter {
        case nil:
            let entry = addIndexed(binding, selector: selector)
            selectiveByKey[indexKey(binding), default: SharedSet()].insert(entry)
        case .topic:
            let entry = addIndexed(binding, selector: selector)
            topicIndex?.insert(entry, pattern: binding.key)
        case .headers(let filter):
            let entry = addIndexed(binding, selector: selector)
            headerIndex?.insert(entry, filter: filter)
        case .weighted(let destination): weighted[binding] = destination
        }
    }

    private mutating func addIndexed(_ binding: Binding, selector: BindingSelector?) -> IndexedBinding {
        let entry = IndexedBinding(binding, selector: selector)
        indexed[binding] = entry
        if let selector { account(for: selector, of: binding, count: 1) }
        return entry
    }

    /// `count` is 1 for a new binding, and -1 for a removed one.
    private mutating func account(for selector: BindingSelector, of binding: Binding, count: Int) {
        let scope = selectorScope(of: binding)
        let cost = (selectorCosts[scope] ?? 0) + count * selector.matchCost
        selectorCosts[scope] = cost > 0 ? cost : nil
        selectorBytes += count * selector.memoryBytes
    }

    mutating func remove(_ binding: Binding) {
        if let entry = indexed.removeValue(forKey: binding) {
            if let selector = entry.selector { account(for: selector, of: binding, count: -1) }
            guard !selectiveByKey.remove(entry, forKey: indexKey(binding)) else { return }
            totalMatchCost -= binding.matchCost
            topicIndex?.remove(entry, pattern: binding.key)
            if case .headers(let filter) = try? filter(binding, hasSelector: entry.selector != nil) {
                headerIndex?.remove(entry, filter: filter)
            }
        } else if weighted.removeValue(forKey: binding) != nil {
            totalMatchCost -= binding.matchCost
        } else {
            byKey.remove(binding, forKey: indexKey(binding))
        }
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

    /// Returns the destinations, unordered and possibly repeated, and adds the work done to `steps`. `seed` must differ
    /// for each message. Clears `dependsOnlyOnKeys` if a selector was evaluated.
    func destinations(
        _ keys: [ShortString], properties: Properties, conventions: any QueueConventions, seed: Int, steps: inout Int,
        route: inout Route
    ) -> [Destination] {
        guard !kind.picksOneBinding else {
            let isRandom = kind == .random || kind == .localRandom
            let digest = stableHash(
                isRandom ? name.bytes + "\(seed)".utf8 : hashInput(keys[0], properties: properties))
            steps += weighted.count
            return weighted.lazy.map { ($0.destination, $1.rank(digest)) }.min { $0.1 < $1.1 }.map { [$0.0] } ?? []
        }
        let distinctKeys = kind == .fanout ? [""] : keys.count == 1 ? keys : Array(Set(keys))
        let exact = distinctKeys.flatMap { byKey[$0]?.map(\.destination) ?? [] }
        guard !indexed.isEmpty else { return exact }
        // Every key or header can match the same bindings again.
        var matches = Set<IndexedBinding>()
        if let topicIndex {
            for key in distinctKeys { steps += topicIndex.match(key) { matches.insert($0) } }
        } else if let headerIndex {
            steps += headerIndex.match(properties.headers ?? [:]) { matches.insert($0) }
        }
        guard selectorBytes > 0 else { return exact + matches.map(\.destination) }
        for key in distinctKeys { if let selective = selectiveByKey[key] { matches.formUnion(selective) } }
        var destinations = exact
        for match in matches {
            if let selector = match.selector {
                route.dependsOnlyOnKeys = false
                guard selector.selects(properties, key: keys[0], conventions: conventions, steps: &route.selectorSteps)
                else { continue }
            }
            destinations.append(match.destination)
        }
        return destinations
    }
}
