// Definitions in the JSON that `rabbitmqctl export_definitions` writes: for `martlet amqp`, which reads all of them, and changes virtual hosts,
// rights and policies.
//
// Any thread may call.

import Basics
import Bytes
import ClusterImage
import Configuration
import Controller
import Patterns
package import Replicas
package import WireProtocol

package enum DefinitionDocument {
    package struct Problem: Error {
        package let text: String
    }

    // MARK: Reading

    /// All that outlives a restart, as objects with the name of their list. It takes as long as there are definitions.
    package static func entries(_ view: ClusterView, _ replicas: ReplicaService) -> [(list: String, object: String)] {
        let table = DefinitionTable()
        _ = table.apply(view)
        var (entries, names) = ([(list: String, object: Json)](), Set(["/", Accounts(replicas).defaultHost]))
        for (key, value) in definitions(view.image) {
            let fields = FieldTable(text: value)?.fields.map { ($0.name.description, $0.value.json) } ?? []
            switch key.kind {
            case .host: names.insert(key.host)
            case .rights: entries.append(("permissions", .object([("user", key.name.json), ("vhost", key.host.json)] + fields)))
            case .policy: entries.append(("policies", .object([("vhost", key.host.json), ("name", key.name.json)] + fields)))
            case .exchange, .queue, .binding: break
            }
        }
        for name in names { entries += [("vhosts", .object([("name", name.json)]))] + routing(table.host(name)) }
        return entries.map { ($0.list, $0.object.text) }.sorted(by: <)
    }

    private static func definitions(_ image: ClusterImage) -> [(key: DefinitionKey, value: String)] {
        image.definitionShards.flatMap { shard in
            image.configuration(.group, shard).sorted(by: <).compactMap { key, value in DefinitionKey(key).map { ($0, value) } }
        }
    }

    private static func routing(_ host: VirtualHost) -> [(list: String, object: Json)] {
        var entries = host.queues.values.filter { $0.home == nil }.map { ("queues", FieldValue.table($0.declaration.table).json) }
        for exchange in host.exchanges.values {
            var table = exchange.declaration.table
            (table["name"], table["vhost"]) = (.text(exchange.name.bytes), .text(host.name.bytes))
            if exchange.id != .zero { entries.append(("exchanges", FieldValue.table(table).json)) }
            for binding in exchange.bindings {
                let (type, name): (String, Name) =
                    switch binding.destination {
                    case .queue(let name): ("queue", name)
                    case .exchange(let name): ("exchange", name)
                    }
                guard type != "queue" || host.queues[name]?.home == nil else { continue }
                let fields: [(String, Json)] = [
                    ("source", binding.source.json), ("vhost", host.name.json), ("destination", name.json),
                    ("destination_type", .string(type)), ("routing_key", binding.key.json),
                    ("arguments", FieldValue.table(binding.arguments).json),
                ]
                entries.append(("bindings", .object(fields)))
            }
        }
        return entries
    }

    // MARK: Changing

    /// Returns the request for the controller. Each entry has the name of a list and an object, which it sets, or with another operation removes.
    package static func request(
        _ entries: [IncrementalAlterConfigsRequest.AlterableConfig], _ view: ClusterView, _ replicas: ReplicaService
    ) throws(Problem) -> IncrementalAlterConfigsRequest {
        var change = DefinitionChange()
        for entry in entries {
            guard let object = (try? JsonReader.read(ByteSlice(Array((entry.value ?? "").utf8))))?.field.table else {
                throw Problem(text: "expected an object of JSON")
            }
            let isSet = entry.configOperation == ConfigurationChange.Operation.set.rawValue
            let key = try key(object, in: entry.name)
            guard isSet || view.image.amqpDefinition(key.text) != nil else {
                let what = key.kind == .host ? "added virtual host" : "\(key.kind) for '\(key.name)' in the virtual host"
                throw Problem(text: "found no \(what) '\(key.host)'")
            }
            guard key.kind == .host || !isSet || Accounts(replicas).exists(host: key.host) else {
                throw Problem(text: "there is no virtual host '\(key.host)'; martlet amqp vhost add makes it")
            }
            if isSet { change.set(key.text, try value(object, key.kind)) } else { remove(key, view, in: &change) }
        }
        return change.request
    }

    private static func key(_ object: FieldTable, in list: String) throws(Problem) -> DefinitionKey {
        func name(_ field: Name) throws(Problem) -> Name {
            guard let name = object[field]?.name, !name.isEmpty else { throw Problem(text: "\(field) must have 1 to 255 bytes") }
            return name
        }
        switch list {
        case "vhosts": return DefinitionKey(.host, try name("name"))
        case "permissions": return DefinitionKey(.rights, try name("vhost"), try name("user"))
        case "policies": return DefinitionKey(.policy, try name("vhost"), try name("name"))
        default: throw Problem(text: "expected vhosts, permissions or policies")
        }
    }

    private static func value(_ object: FieldTable, _ kind: DefinitionKey.Kind) throws(Problem) -> String {
        guard kind != .host else { return "1" }
        let table = FieldTable(object.fields.filter { !["vhost", "name", "user"].contains($0.name) })
        do throws(NamePatternProblem) {
            if kind == .rights { _ = try Rights(table) } else { _ = try Policy(table) }
        } catch {
            throw Problem(text: error.reason)
        }
        if kind == .policy, let text = Policy.problem(with: table) { throw Problem(text: text) }
        return table.text
    }

    /// A virtual host goes with all that is in it.
    private static func remove(_ key: DefinitionKey, _ view: ClusterView, in change: inout DefinitionChange) {
        guard key.kind == .host else { return change.remove(key.text) }
        // Bindings become garbage.
        for (other, _) in definitions(view.image) where other.host == key.host && other.kind != .binding {
            change.remove(other.text)
        }
        let table = DefinitionTable()
        _ = table.apply(view)
        for id in table.host(key.host).queues.values.filter({ $0.home == nil }).map(\.id).sorted() { change.removeTopic(id) }
    }
}

extension Name {
    fileprivate var json: Json { .string(description) }
}

extension FieldValue {
    fileprivate var json: Json {
        switch self {
        case .bool(let value): .bool(value)
        case .integer(let number, _): .int(number)
        case .text(let bytes): .string(String(decoding: bytes, as: UTF8.self))
        case .void: .null
        case .array(let values): .array(values.map(\.json))
        case .table(let table): .object(table.fields.map { ($0.name.description, $0.value.json) })
        case .opaque(let bytes, let letter): FieldValue.json(bytes, Unicode.Scalar(letter))
        }
    }

    private static func json(_ bytes: [UInt8], _ letter: Unicode.Scalar) -> Json {
        let bits = bytes.suffix(8).reduce(UInt64(0)) { $0 << 8 | UInt64($1) }
        switch letter {
        case "T": return .int(bits)
        case "D": return .number("\(UInt32(truncatingIfNeeded: bits))e-\(bits >> 32)")
        case "d", "f":
            let number = letter == "d" ? Double(bitPattern: bits) : Double(Float(bitPattern: UInt32(truncatingIfNeeded: bits)))
            return number.isFinite ? .number("\(number)") : .null
        default: return .string(String(decoding: bytes, as: UTF8.self))
        }
    }
}

extension JsonValue {
    fileprivate var field: FieldValue {
        switch self {
        case .null: .void
        case .bool(let value): .bool(value)
        case .number(let text): Int(text).map(FieldValue.long) ?? .text(text)
        case .string(let bytes): .text(bytes)
        case .array(let values): .array(values.map(\.field))
        case .object(let fields):
            .table(FieldTable(fields.map { FieldTable.Field(name: Name(cutting: $0.name), value: $0.value.field) }))
        }
    }
}
