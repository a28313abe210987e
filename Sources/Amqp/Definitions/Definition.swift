// Definitions as the metadata log has them: a key and a value, both texts. The parts of a key have slashes between them, and %XX for each byte
// that is no plain letter. A table is in Base64.
//
//     host/HOST                                      a table: description, tags, default_queue_type
//     user//NAME                                     a table: tags, password_hash, hashing_algorithm
//     exchange/HOST/NAME                             a table: id, type, durable, auto_delete, internal, arguments, stamp
//     queue/HOST/NAME                                a table: id, home, epoch, owner, auto_delete, arguments (a temporary queue)
//     binding/HOST/SOURCE/q or e/DESTINATION/KEY/ARGUMENTS    the ids of source and destination
//     policy/HOST/NAME                               a table: pattern, apply-to, priority, definition
//     operator-policy/HOST/NAME                      the same
//     rights/HOST/USER                               a table: configure, write, read
//     topic-rights/HOST/USER/EXCHANGE                a table: write, read
//     guest-policy                                   written by the controller, see `GuestPolicy`
//
// Any other queue is a topic, whose key `martlet.amqp.declaration` has its table. A binding counts only while both ids are those of its ends,
// so that it never outlives one of them.

import Basics
import Bytes
import ClusterImage
import Configuration
import Controller
import WireProtocol

struct DefinitionKey {
    enum Kind: String, CaseIterable {
        case host, exchange, queue, binding, policy, rights, user
        case operatorPolicy = "operator-policy"
        case topicRights = "topic-rights"
    }

    let kind: Kind
    let host: Name
    /// What follows the virtual host.
    private let parts: [[UInt8]]

    init(_ kind: Kind, _ host: Name, _ name: Name? = nil, _ exchange: Name? = nil) {
        (self.kind, self.host, parts) = (kind, host, [name, exchange].compactMap { $0?.bytes })
    }

    init(_ binding: Binding, in host: Name) {
        let (letter, name): (String, Name) =
            switch binding.destination {
            case .queue(let name): ("q", name)
            case .exchange(let name): ("e", name)
            }
        (kind, self.host) = (.binding, host)
        parts = [binding.source.bytes, Array(letter.utf8), name.bytes, binding.key.bytes, Array(binding.arguments.text.utf8)]
    }

    /// Nil for a key of a later release.
    init?(_ text: String) {
        let all = text.utf8.split(separator: UInt8(ascii: "/"), omittingEmptySubsequences: false).map(DefinitionKey.unescaped)
        guard all.count >= 2, let kind = Kind(rawValue: String(decoding: all[0], as: UTF8.self)),
            all.count == (kind == .host ? 2 : kind == .binding ? 7 : kind == .topicRights ? 4 : 3)
        else { return nil }
        (self.kind, host, parts) = (kind, Name(all[1]), Array(all[2...]))
    }

    var text: String { ([kind.rawValue] + ([host.bytes] + parts).map(DefinitionKey.escaped)).joined(separator: "/") }
    var name: Name { Name(parts.first ?? []) }
    var names: [Name] { parts.map { Name($0) } }

    /// Its parts as RabbitMQ's JSON names them; nil for what channels make.
    var fields: FieldTable? {
        switch kind {
        case .host: ["name": .text(host)]
        case .user: ["name": .text(name)]
        case .policy, .operatorPolicy: ["vhost": .text(host), "name": .text(name)]
        case .rights: ["user": .text(name), "vhost": .text(host)]
        case .topicRights: ["user": .text(name), "vhost": .text(host), "exchange": .text(parts[1])]
        case .exchange, .queue, .binding: nil
        }
    }

    var binding: Binding? {
        guard kind == .binding, let arguments = FieldTable(text: String(decoding: parts[4], as: UTF8.self)) else { return nil }
        let destination: Destination = parts[1] == [UInt8(ascii: "q")] ? .queue(Name(parts[2])) : .exchange(Name(parts[2]))
        return Binding(BindingDeclaration(destination: destination, source: name, key: Name(parts[3]), arguments: arguments))
    }

    static func escaped(_ bytes: [UInt8]) -> String {
        let digits = Array("0123456789ABCDEF".utf8)
        let text = bytes.flatMap { byte in
            (0x21...0x7E).contains(byte) && byte != 0x25 && byte != 0x2F
                ? [byte] : [0x25, digits[Int(byte >> 4)], digits[Int(byte & 15)]]
        }
        return String(decoding: text, as: UTF8.self)
    }

    static func unescaped(_ text: Substring.UTF8View) -> [UInt8] {
        var (bytes, rest) = ([UInt8](), text)
        while let byte = rest.popFirst() {
            let escaped = byte == 0x25 ? UInt8(String(decoding: rest.prefix(2), as: UTF8.self), radix: 16) : nil
            bytes.append(escaped ?? byte)
            if escaped != nil { rest = rest.dropFirst(2) }
        }
        return bytes
    }
}

extension FieldTable {
    var text: String {
        var writer = ByteWriter(capacity: 128)
        writer.write(table: self)
        return Base64.encode(writer.finishSlice().array)
    }

    init?(text: String) {
        var reader = FieldReader(ByteSlice(Base64.decode(Array(text.utf8)) ?? []))
        guard let table = try? reader.table() else { return nil }
        self = table
    }

    var id: Uuid? { self["id"]?.string.flatMap { Uuid($0) } }
    fileprivate func has(_ name: Name) -> Bool { self[name]?.isTrue ?? false }
}

extension ExchangeDeclaration {
    init(_ key: DefinitionKey, _ table: FieldTable) {
        self.init(
            host: key.host, name: key.name, type: table["type"]?.name ?? "", isDurable: table.has("durable"),
            isAutoDelete: table.has("auto_delete"), isInternal: table.has("internal"), arguments: table["arguments"]?.table ?? [:])
    }

    var table: FieldTable {
        [
            "type": .text(type.bytes), "durable": .bool(isDurable), "auto_delete": .bool(isAutoDelete),
            "internal": .bool(isInternal),
            "arguments": .table(arguments),
        ]
    }
}

extension QueueDeclaration {
    init(_ table: FieldTable) {
        self.init(
            host: table["vhost"]?.name ?? "/", name: table["name"]?.name ?? "", isPassive: false, isDurable: table.has("durable"),
            isExclusive: table["owner"] != nil, isAutoDelete: table.has("auto_delete"), arguments: table["arguments"]?.table ?? [:])
    }

    var table: FieldTable {
        [
            "name": .text(name.bytes), "vhost": .text(host.bytes), "durable": .bool(isDurable), "auto_delete": .bool(isAutoDelete),
            "arguments": .table(arguments),
        ]
    }

    /// Whether the queue lives in the memory of the broker where it is declared.
    var isTemporary: Bool { isExclusive || isAutoDelete && !isDurable }

    /// The topic of the queue: `queue.NAME`, in other virtual hosts than `/` with a digest of the host. A name that no topic can have
    /// is replaced by a digest.
    var topic: String {
        func digest(_ bytes: [UInt8], _ seed: UInt64) -> String {
            let digits = String(lastingDigest(bytes, seed: seed), radix: 16)
            return String(repeating: "0", count: 16 - digits.count) + digits
        }
        let plain = (host == "/" ? QueueDeclaration.topicPrefix : "queue-\(digest(host.bytes, 0).prefix(8)).") + name.description
        guard TopicName.validationError(for: plain) != nil else { return plain }
        let key = Array(DefinitionKey(.queue, host, name).text.utf8)
        return "queue-name." + digest(key, 1) + digest(key.reversed(), 2)
    }

    static let topicPrefix = "queue."
}

/// What a broker asks of the controller (`Controller+Amqp`).
struct DefinitionChange {
    /// The topic to create, if the entries are its settings.
    private var topic = ""
    private(set) var entries: [IncrementalAlterConfigsRequest.AlterableConfig] = []

    init() {}

    var isRemoval: Bool {
        entries.allSatisfy { [.delete, .subtract].contains(ConfigurationChange.Operation(rawValue: $0.configOperation)) }
    }

    /// Creates the topic of a queue.
    init(creating declaration: QueueDeclaration, _ settings: QueueSettings) {
        topic = declaration.topic
        set(QueueConfiguration.declarationKey, declaration.table.text)
        set(
            "martlet.amqp.name",
            [declaration.host, declaration.name].map { DefinitionKey.escaped($0.bytes) }.joined(separator: " "))
        guard settings.kind == .stream else {
            set(QueueConfiguration.queueKey, "true")
            return
        }
        if let age = settings.ageMax { set("retention.ms", "\(age)") }
        if settings.bytesMax < .max { set("retention.bytes", "\(settings.bytesMax)") }
    }

    mutating func set(_ key: String, _ value: String) { add(.set, key, value) }
    mutating func setIfMissing(_ key: String, _ value: String) { add(.append, key, value) }
    /// With a value, only if the key still has it.
    mutating func remove(_ key: String, _ value: String? = nil) { add(value == nil ? .delete : .subtract, key, value) }
    /// With an epoch, only if the topic has had no other leader since.
    mutating func removeTopic(_ id: Uuid, in epoch: LeaderEpoch? = nil) {
        remove(DefinitionShard.topicKey, "\(id)" + (epoch.map { " \($0.rawValue)" } ?? ""))
    }

    private mutating func add(_ operation: ConfigurationChange.Operation, _ key: String, _ value: String?) {
        entries.append(.init { ($0.name, $0.configOperation, $0.value) = (key, operation.rawValue, value) })
    }

    var request: IncrementalAlterConfigsRequest {
        IncrementalAlterConfigsRequest {
            $0.resources = [
                .init { ($0.resourceType, $0.resourceName, $0.configs) = (DescribeConfigsRequest.amqpType, topic, entries) }
            ]
        }
    }
}
