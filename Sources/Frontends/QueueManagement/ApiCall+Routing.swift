// Management API handlers for exchanges and bindings. The first two path parameters are the virtual host and the
// exchange. The default exchange is `amq.default` in a path, and has an implicit binding to each queue. Changes run as
// AMQP methods with the caller's permissions (`perform`).

import AmqpEncoding
import Basics
import ClusterImage
import QueueEngine

extension ApiCall {
    private func exchangeName(at index: Int) throws -> ShortString {
        let name = pathParameters[index] == "amq.default" ? "" : pathParameters[index]
        return name.isEmpty ? name : try virtualHost().exchange(name).name
    }

    /// The exchange named in the path. Throws if it does not exist.
    func exchangeName() throws -> ShortString { try exchangeName(at: 1) }

    func listExchanges() throws {
        let hosts = try virtualHosts()
        respond(definitions: { .exchanges(in: hosts) { [$0.defaultExchange] + $0.exchanges.values.map(\.declaration) } }
        )
    }

    func showExchange() throws {
        let vhost = try virtualHost()
        let name = try exchangeName()
        respond(vhost.object(vhost.exchanges[name]?.declaration ?? vhost.defaultExchange))
    }

    static func exchangeDeclaration(_ name: ShortString, in host: ShortString, object: FieldTable) throws
        -> ExchangeDeclaration
    {
        ExchangeDeclaration(
            host: host, name: name, type: try object.shortString("type", else: "direct"),
            isDurable: try object.flag("durable", else: true),
            isAutoDelete: try object.flag("auto_delete", else: false),
            isInternal: try object.flag("internal", else: false),
            arguments: try object.object("arguments"))
    }

    func declareExchange() throws {
        let isNew = try virtualHost().exchanges[pathParameters[1]] == nil
        try perform(
            .declareExchange(ApiCall.exchangeDeclaration(pathParameters[1], in: pathParameters[0], object: body)),
            outcome: Outcome(status: isNew ? 201 : 204))
    }

    func deleteExchange() throws {
        try perform(
            .deleteExchange(exchangeName(), ifUnused: query["if-unused"] == "true"), outcome: Outcome(status: 204))
    }

    // MARK: Bindings

    func listBindings() throws {
        let hosts = try virtualHosts()
        respond(definitions: { .bindings(in: hosts, select: \.allBindings) })
    }

    /// Lists the bindings to `destination`, from `source` or from all exchanges.
    func listBindings(to destination: Destination, from source: ShortString? = nil) throws {
        let vhost = try virtualHost()
        reserve((vhost.bindingsByDestination[destination]?.count ?? 0) * ApiCall.bytesPerStoredRow) {
            try ListResponse(self).send(
                .bindings(in: [vhost]) { $0.bindings(to: destination).filter { source == nil || $0.source == source } })
        }
    }

    func listOutgoingBindings() throws {
        let vhost = try virtualHost()
        let name = try exchangeName()
        respond(definitions: {
            .bindings(in: [vhost]) {
                name.isEmpty ? $0.queues.keys.map(Binding.init) : $0.exchanges[name]?.bindings ?? []
            }
        })
    }

    func listBindingsBetweenEndpoints() throws {
        let (source, destination) = try endpoints()
        try listBindings(to: destination, from: source)
    }

    /// Parses the path parameters: virtual host, source, destination type (`q` or `e`) and destination.
    private func endpoints() throws -> (source: ShortString, destination: Destination) {
        guard ["q", "e"].contains(pathParameters[2]) else {
            throw ManagementError.notFound("the destination type in the path must be q (queue) or e (exchange)")
        }
        guard try pathParameters[2] == "e" || virtualHost().queues[pathParameters[3]] != nil else {
            throw ManagementError.notFound("no \(ResourceTitle.queue(pathParameters[3], in: pathParameters[0]))")
        }
        return (
            try exchangeName(),
            pathParameters[2] == "q" ? .queue(pathParameters[3]) : .exchange(try exchangeName(at: 3))
        )
    }

    private func bindingsBetweenEndpoints() throws -> [Binding] {
        let (source, destination) = try endpoints()
        return try virtualHost().bindings(to: destination).filter { $0.source == source }
    }

    /// Finds a binding by its properties key or, if it has no arguments, by its plain routing key.
    func binding() throws -> Binding {
        let all = try bindingsBetweenEndpoints()
        guard
            let found = all.first(where: { $0.propertiesKey == pathParameters[4].description })
                ?? all.first(where: { $0.key == pathParameters[4] && $0.arguments.fields.isEmpty })
        else {
            throw ManagementError.notFound(
                "binding '\(pathParameters[4])' from '\(pathParameters[1])' to '\(pathParameters[3])' does not exist")
        }
        return found
    }

    func bind() throws {
        let (source, destination) = try endpoints()
        let declaration = BindingDeclaration(
            destination: destination, source: source, key: try body.shortString("routing_key", else: ""),
            arguments: try body.object("arguments"))
        let location = [pathParameters[3].bytes, Array(Binding(declaration).propertiesKey.utf8)].map {
            Binding.percentEncoded($0, except: "-._~")
        }
        try perform(.bind(declaration), outcome: Outcome(status: 201, location: location.joined(separator: "/")))
    }

    func unbind() throws {
        let found = try binding()
        let declaration = BindingDeclaration(
            destination: found.destination, source: found.source, key: found.key, arguments: found.arguments)
        try perform(.unbind(declaration), outcome: Outcome(status: 204))
    }
}

extension RowSource {
    static func exchanges(in hosts: [VirtualHost], select: (VirtualHost) -> [ExchangeDeclaration]) -> RowSource {
        let items = hosts.flatMap { vhost in select(vhost).map { (vhost: vhost, exchange: $0) } }
        return RowSource(
            items, key: { RowKey(vhost: $0.vhost.name, name: $0.exchange.name) }, row: { $0.vhost.object($0.exchange) })
    }

    static func bindings(in hosts: [VirtualHost], select: (VirtualHost) -> [Binding]) -> RowSource {
        let items = hosts.flatMap { vhost in select(vhost).map { (vhost: vhost, binding: $0) } }
        return RowSource(items, key: { $0.binding.rowKey(in: $0.vhost.name) }, row: { $0.vhost.object($0.binding) })
    }
}

extension Binding {
    /// Includes the arguments and the destination type, so that all brokers divide a list into the same pages.
    fileprivate func rowKey(in vhost: ShortString) -> RowKey {
        let hash = arguments.fields.isEmpty ? 0 : Int(clamping: stableHash(Array(arguments.text.utf8)) >> 2)
        switch destination {
        case .queue(let name): return RowKey(vhost: vhost, otherNames: [source, name, key], serial: hash)
        case .exchange(let name): return RowKey(vhost: vhost, otherNames: [source, name, key], serial: ~hash)
        }
    }

    /// A queue's implicit binding to the default exchange.
    fileprivate init(toQueue name: ShortString) {
        self.init(BindingDeclaration(destination: .queue(name), source: "", key: name, arguments: [:]))
    }

    fileprivate static func percentEncoded(_ bytes: [UInt8], except unreserved: String) -> String {
        bytes.map { byte in
            let character = Character(Unicode.Scalar(byte))
            let isPlain =
                character.isASCII && (character.isLetter || character.isNumber || unreserved.contains(character))
            return isPlain ? String(character) : (byte < 16 ? "%0" : "%") + String(byte, radix: 16, uppercase: true)
        }.joined()
    }

    /// Distinguishes bindings with the same source and destination. Long keys are hashed, because a path segment has at
    /// most 255 bytes.
    fileprivate var propertiesKey: String {
        let text = Binding.percentEncoded(key.bytes, except: "-._")
        guard !arguments.fields.isEmpty || text.utf8.count > 255 else { return text.isEmpty ? "~" : text }
        return "\(text.utf8.count > 200 ? "" : text)~\(String(stableHash(key.bytes + arguments.text.utf8), radix: 36))"
    }
}

extension VirtualHost {
    fileprivate var defaultExchange: ExchangeDeclaration { ExchangeDeclaration(host: name, name: "", type: "direct") }

    fileprivate var allBindings: [Binding] { queues.keys.map(Binding.init) + exchanges.values.flatMap(\.bindings) }

    fileprivate func bindings(to destination: Destination) -> [Binding] {
        guard case .queue(let name) = destination else { return storedBindings(to: destination) }
        return [Binding(toQueue: name)] + storedBindings(to: destination)
    }

    func object(_ exchange: ExchangeDeclaration) -> FieldTable {
        ["name": .text(exchange.name), "vhost": .text(name)] + exchange.table
            + (exchanges[exchange.name]?.policy.map { ["policy": .text($0)] } ?? [:])
    }

    func object(_ binding: Binding) -> FieldTable {
        let (type, destination): (String, ShortString) =
            switch binding.destination {
            case .queue(let name): ("queue", name)
            case .exchange(let name): ("exchange", name)
            }
        return [
            "source": .text(binding.source), "vhost": .text(name), "destination": .text(destination),
            "destination_type": .text(type), "routing_key": .text(binding.key), "arguments": .table(binding.arguments),
            "properties_key": .text(binding.propertiesKey),
        ]
    }
}
