// Exchanges and bindings in the management API. The default exchange is `amq.default` in a path, and has a binding to each queue.

import ClusterImage

extension ApiCall {
    private func exchangeName(at index: Int) throws -> Name {
        let name = names[index] == "amq.default" ? "" : names[index]
        return name.isEmpty ? name : try virtualHost().exchange(name).name
    }

    /// That of the path, which exists.
    func exchangeName() throws -> Name { try exchangeName(at: 1) }

    func showExchange() throws {
        let (home, name) = (try virtualHost(), try exchangeName())
        respond(home.object(home.exchanges[name]?.declaration ?? home.defaultExchange))
    }

    static func exchangeDeclaration(_ name: Name, in host: Name, _ object: FieldTable) throws -> ExchangeDeclaration {
        ExchangeDeclaration(
            host: host, name: name, type: try object.name("type", else: "direct"),
            isDurable: try object.flag("durable", else: true),
            isAutoDelete: try object.flag("auto_delete", else: false), isInternal: try object.flag("internal", else: false),
            arguments: try object.object("arguments"))
    }

    func declareExchange() throws {
        let isNew = try virtualHost().exchanges[names[1]] == nil
        try perform(
            .declareExchange(ApiCall.exchangeDeclaration(names[1], in: names[0], body)), then: Outcome(status: isNew ? 201 : 204))
    }

    func deleteExchange() throws {
        try perform(.deleteExchange(exchangeName(), ifUnused: query["if-unused"] == "true"), then: Outcome(status: 204))
    }

    // MARK: Bindings

    func listBindings(to destination: Destination) throws {
        let home = try virtualHost()
        respond(rows: home.bindings(to: destination).map(home.object))
    }

    func listOutgoingBindings() throws {
        let (home, name) = (try virtualHost(), try exchangeName())
        respond(rows: (home.exchanges[name]?.bindings ?? home.queues.keys.map(Binding.init)).map(home.object))
    }

    /// The path has virtual host, source, `q` or `e`, and destination.
    private func ends() throws -> (source: Name, destination: Destination) {
        guard ["q", "e"].contains(names[2]) else { throw ManagementProblem.missing("expected q or e before the destination") }
        guard try names[2] == "e" || virtualHost().queues[names[3]] != nil else {
            throw ManagementProblem.missing("no \(Title.queue(names[3], in: names[0]))")
        }
        return (try exchangeName(), names[2] == "q" ? .queue(names[3]) : .exchange(try exchangeName(at: 3)))
    }

    func bindingsBetweenEnds() throws -> [Binding] {
        let (source, destination) = try ends()
        return try virtualHost().bindings(to: destination).filter { $0.source == source }
    }

    /// People name a binding without arguments by its key as it is.
    func binding() throws -> Binding {
        let all = try bindingsBetweenEnds()
        guard
            let found = all.first(where: { $0.propertiesKey == names[4].description })
                ?? all.first(where: { $0.key == names[4] && $0.arguments.fields.isEmpty })
        else { throw ManagementProblem.missing("there is no binding '\(names[4])' from '\(names[1])' to '\(names[3])'") }
        return found
    }

    func bind() throws {
        let (source, destination) = try ends()
        let declaration = BindingDeclaration(
            destination: destination, source: source, key: try body.name("routing_key", else: ""),
            arguments: try body.object("arguments"))
        let location = [names[3].bytes, Array(Binding(declaration).propertiesKey.utf8)].map { Binding.encoded($0, but: "-._~") }
        try perform(.bind(declaration), then: Outcome(status: 201, location: location.joined(separator: "/")))
    }

    func unbind() throws {
        let found = try binding()
        let declaration = BindingDeclaration(
            destination: found.destination, source: found.source, key: found.key, arguments: found.arguments)
        try perform(.unbind(declaration), then: Outcome(status: 204))
    }
}

extension Binding {
    /// That of the default exchange.
    fileprivate init(toQueue name: Name) {
        self.init(BindingDeclaration(destination: .queue(name), source: "", key: name, arguments: [:]))
    }

    fileprivate static func encoded(_ bytes: [UInt8], but marks: String) -> String {
        bytes.map { byte in
            let character = Character(Unicode.Scalar(byte))
            let isPlain = character.isASCII && (character.isLetter || character.isNumber || marks.contains(character))
            return isPlain ? String(character) : (byte < 16 ? "%0" : "%") + String(byte, radix: 16, uppercase: true)
        }.joined()
    }

    /// Tells it from the others between the same ends. A part of a path has at most 255 bytes, so that a long key is in the digest.
    fileprivate var propertiesKey: String {
        let text = Binding.encoded(key.bytes, but: "-._")
        guard !arguments.fields.isEmpty || text.utf8.count > 255 else { return text.isEmpty ? "~" : text }
        return "\(text.utf8.count > 200 ? "" : text)~\(String(lastingDigest(key.bytes + arguments.text.utf8), radix: 36))"
    }
}

extension VirtualHost {
    fileprivate var defaultExchange: ExchangeDeclaration { ExchangeDeclaration(host: name, name: "", type: "direct") }

    var exchangeObjects: [FieldTable] { ([defaultExchange] + exchanges.values.map(\.declaration)).map(object) }
    var allBindings: [Binding] { queues.keys.map(Binding.init) + exchanges.values.flatMap(\.bindings) }

    fileprivate func bindings(to destination: Destination) -> [Binding] {
        guard case .queue(let name) = destination else { return Array(incoming[destination] ?? []) }
        return [Binding(toQueue: name)] + (incoming[destination] ?? [])
    }

    func object(_ exchange: ExchangeDeclaration) -> FieldTable {
        ["name": .text(exchange.name), "vhost": .text(name)] + exchange.table
            + (policy(for: exchange.name, nil).flatMap { exchange.name.isEmpty ? nil : ["policy": .text($0.name)] } ?? [:])
    }

    func object(_ binding: Binding) -> FieldTable {
        let (type, destination): (String, Name) =
            switch binding.destination {
            case .queue(let name): ("queue", name)
            case .exchange(let name): ("exchange", name)
            }
        return [
            "source": .text(binding.source), "vhost": .text(name), "destination": .text(destination),
            "destination_type": .text(type),
            "routing_key": .text(binding.key), "arguments": .table(binding.arguments),
            "properties_key": .text(binding.propertiesKey),
        ]
    }
}
