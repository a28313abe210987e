// An exchange with its bindings: which destinations get a message, by its keys or its headers.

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
    enum Kind: String {
        case direct, fanout, topic, headers
    }

    /// Words and arguments in those bindings of one exchange that each message is compared with: by headers, or with `*` or `#`.
    static let comparedMax = 50_000

    let declaration: ExchangeDeclaration
    let kind: Kind
    /// Gets what this exchange routes nowhere.
    let alternate: Name?
    /// Bindings for equal keys. Those of a fanout exchange are under the empty key.
    private var byKey: [Name: Set<Binding>] = [:]
    private var compared: [Binding: Filter] = [:]
    /// The sum of their sizes, at most `comparedMax`.
    private(set) var comparedSize = 0

    private enum Filter {
        case topic(TopicPattern)
        case headers(HeaderFilter)
    }

    init(_ declaration: ExchangeDeclaration) throws(AmqpError) {
        guard let kind = Kind(rawValue: declaration.type.description) else {
            throw AmqpError(.preconditionFailed, "unknown exchange type '\(declaration.type)'")
        }
        (self.declaration, self.kind, alternate) = (declaration, kind, declaration.arguments["alternate-exchange"]?.name)
        if let given = declaration.arguments["alternate-exchange"], alternate == nil {
            throw AmqpError(
                .preconditionFailed,
                "invalid arg 'alternate-exchange' for \(Resource.exchange(declaration.name)): expected a name, got \(given.typeName)"
            )
        }
    }

    var name: Name { declaration.name }
    var weight: Int { 1024 + declaration.arguments.weight }
    var isBound: Bool { !byKey.isEmpty || !compared.isEmpty }
    var bindings: [Binding] { byKey.values.flatMap(\.self) + compared.keys }

    func has(_ binding: Binding) -> Bool { compared[binding] != nil || byKey[indexKey(binding)]?.contains(binding) ?? false }

    func add(_ binding: Binding) throws(AmqpError) {
        let filter: Filter? =
            switch kind {
            case .direct, .fanout: nil
            case .topic: TopicPattern(binding.key).map { .topic($0) }
            case .headers: .headers(try HeaderFilter(binding.arguments))
            }
        guard let filter else {
            byKey[indexKey(binding), default: []].insert(binding)
            return
        }
        guard comparedSize + binding.size <= Exchange.comparedMax else {
            throw AmqpError(
                .preconditionFailed,
                "the patterns and headers in the bindings of \(Resource.exchange(name)) may have \(Exchange.comparedMax) words")
        }
        if compared.updateValue(filter, forKey: binding) == nil { comparedSize += binding.size }
    }

    func remove(_ binding: Binding) {
        let key = indexKey(binding)
        if compared.removeValue(forKey: binding) != nil { comparedSize -= binding.size }
        byKey[key]?.remove(binding)
        if byKey[key]?.isEmpty ?? false { byKey[key] = nil }
    }

    private func indexKey(_ binding: Binding) -> Name { kind == .fanout ? "" : binding.key }

    /// The destinations of a message, in any order and perhaps several times.
    func destinations(_ keys: [Name], _ headers: FieldTable?) -> [Destination] {
        var found = (kind == .fanout ? [""] : keys).flatMap { byKey[$0]?.map(\.destination) ?? [] }
        guard !compared.isEmpty else { return found }
        let words = keys.map(TopicPattern.words)
        let fields = kind == .headers ? Dictionary((headers?.fields ?? []).map { ($0.name, $0.value) }) { first, _ in first } : [:]
        for (binding, filter) in compared {
            let matches =
                switch filter {
                case .topic(let pattern): words.contains(where: pattern.matches)
                case .headers(let filter): filter.matches(fields)
                }
            if matches { found.append(binding.destination) }
        }
        return found
    }
}

/// A queue or an exchange as the texts of errors name it.
enum Resource {
    static func queue(_ name: Name) -> String { "queue '\(name)' in vhost '/'" }
    static func exchange(_ name: Name) -> String { "exchange '\(name)' in vhost '/'" }
}
