// The encoding of AMQP definitions in the metadata log, as string keys and values. Key components are percent-encoded
// and separated by slashes. Field tables are Base64-encoded.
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
//     startup-hash                                   identifies the definitions last imported at startup
//     highest-message-mib                            written by the controller when a broker raises its message size limit
//
// Every other queue is a topic whose `martlet.amqp.declaration` setting holds its table. A binding is valid only while
// its IDs match the current source and destination, so it never outlives either.
//
// HOST is a virtual host. A temporary queue records its broker's ID (home), that broker's epoch and, if exclusive, its
// connection (owner). An auto-delete exchange gets a new stamp with each bind, which defeats a concurrent deletion.

package import AmqpEncoding
package import Basics
import Bytes
import ClusterImage
import Configuration
import Controller
import KafkaProtocol

package struct DefinitionKey {
    package enum Kind: String, CaseIterable {
        case host, exchange, queue, binding, policy, rights, user
        case operatorPolicy = "operator-policy"
        case topicRights = "topic-rights"

        var isPolicy: Bool { self == .policy || self == .operatorPolicy }
    }

    package let kind: Kind
    package let host: ShortString
    /// The components after the virtual host.
    private let parts: [[UInt8]]

    package init(_ kind: Kind, host: ShortString, name: ShortString? = nil, exchange: ShortString? = nil) {
        self.kind = kind
        self.host = host
        parts = [name, exchange].compactMap { $0?.bytes }
    }

    init(_ binding: Binding, in host: ShortString) {
        let (destinationType, name): (String, ShortString) =
            switch binding.destination {
            case .queue(let name): ("q", name)
            case .exchange(let name): ("e", name)
            }
        kind = .binding
        self.host = host
        parts = [
            binding.source.bytes, Array(destinationType.utf8), name.bytes, binding.key.bytes,
            Array(binding.arguments.text.utf8),
        ]
    }

    /// Returns nil for an unrecognized key, such as one written by a newer release.
    init?(_ text: String) {
        let components = text.utf8.split(separator: UInt8(ascii: "/"), omittingEmptySubsequences: false).map(
            DefinitionKey.unescaped)
        guard components.count >= 2, let kind = Kind(rawValue: String(decoding: components[0], as: UTF8.self)),
            components.count == (kind == .host ? 2 : kind == .binding ? 7 : kind == .topicRights ? 4 : 3)
        else { return nil }
        self.kind = kind
        host = ShortString(components[1])
        parts = Array(components[2...])
    }

    package var text: String {
        ([kind.rawValue] + ([host.bytes] + parts).map(DefinitionKey.escaped)).joined(separator: "/")
    }
    package var name: ShortString { ShortString(parts.first ?? []) }
    package var names: [ShortString] { parts.map { ShortString($0) } }

    /// The components under RabbitMQ's JSON field names. Nil for exchanges, queues and bindings.
    package var fields: FieldTable? {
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
        guard kind == .binding, let arguments = FieldTable(text: String(decoding: parts[4], as: UTF8.self)) else {
            return nil
        }
        let destination: Destination =
            parts[1] == [UInt8(ascii: "q")] ? .queue(ShortString(parts[2])) : .exchange(ShortString(parts[2]))
        return Binding(
            BindingDeclaration(destination: destination, source: name, key: ShortString(parts[3]), arguments: arguments)
        )
    }

    package static func escaped(_ bytes: [UInt8]) -> String {
        func isPlain(_ byte: UInt8) -> Bool { byte >= 0x21 && byte <= 0x7E && byte != 0x25 && byte != 0x2F }
        guard !bytes.allSatisfy(isPlain) else { return String(decoding: bytes, as: UTF8.self) }
        let digits = Array("0123456789ABCDEF".utf8)
        let text = bytes.flatMap { isPlain($0) ? [$0] : [0x25, digits[Int($0 >> 4)], digits[Int($0 & 15)]] }
        return String(decoding: text, as: UTF8.self)
    }

    package static func unescaped(_ text: Substring.UTF8View) -> [UInt8] {
        guard text.contains(0x25) else { return Array(text) }
        var bytes: [UInt8] = []
        var rest = text
        while let byte = rest.popFirst() {
            let escaped = byte == 0x25 ? UInt8(String(decoding: rest.prefix(2), as: UTF8.self), radix: 16) : nil
            bytes.append(escaped ?? byte)
            if escaped != nil { rest = rest.dropFirst(2) }
        }
        return bytes
    }
}

extension FieldTable {
    /// The stored form: the AMQP wire encoding in Base64.
    package var text: String {
        var writer = ByteWriter(capacity: 128)
        writer.write(table: self)
        return Base64.encode(writer.finishSlice().array)
    }

    init?(text: String) {
        var reader = FieldReader(ByteSlice(Base64.decode(Array(text.utf8)) ?? []))
        guard let table = try? reader.table() else { return nil }
        self = table
    }

    package var id: Uuid? { self["id"]?.string.flatMap { Uuid($0) } }
    fileprivate func isSet(_ name: ShortString) -> Bool { self[name]?.isTrue ?? false }
}

extension ExchangeDeclaration {
    init(_ key: DefinitionKey, table: FieldTable) {
        self.init(
            host: key.host, name: key.name, type: table["type"]?.shortString ?? "", isDurable: table.isSet("durable"),
            isAutoDelete: table.isSet("auto_delete"), isInternal: table.isSet("internal"),
            arguments: table["arguments"]?.table ?? [:])
    }

    package var table: FieldTable {
        [
            "type": .text(type.bytes), "durable": .bool(isDurable), "auto_delete": .bool(isAutoDelete),
            "internal": .bool(isInternal), "arguments": .table(arguments),
        ]
    }
}

extension QueueDeclaration {
    init(_ table: FieldTable) {
        self.init(
            host: table["vhost"]?.shortString ?? "/", name: table["name"]?.shortString ?? "", isPassive: false,
            isDurable: table.isSet("durable"), isExclusive: table["owner"] != nil,
            isAutoDelete: table.isSet("auto_delete"),
            arguments: table["arguments"]?.table ?? [:])
    }

    package var table: FieldTable {
        [
            "name": .text(name.bytes), "vhost": .text(host.bytes), "durable": .bool(isDurable),
            "auto_delete": .bool(isAutoDelete), "arguments": .table(arguments),
        ]
    }

    /// Whether the queue lives in the memory of the broker where it is declared.
    package var isTemporary: Bool { isExclusive || isAutoDelete && !isDurable }

    /// The queue's topic: `queue.NAME`, with a hash of the virtual host unless that is `/`. A name that is invalid for
    /// a topic is replaced by a hash.
    var topic: String {
        func digest(_ bytes: [UInt8], _ seed: UInt64) -> String {
            let digits = String(stableHash(bytes, seed: seed), radix: 16)
            return String(repeating: "0", count: 16 - digits.count) + digits
        }
        let plain =
            (host == "/" ? QueueDeclaration.topicPrefix : "queue-\(digest(host.bytes, 0).prefix(8)).")
            + name.description
        guard TopicName.validationError(for: plain) != nil else { return plain }
        let key = Array(DefinitionKey(.queue, host: host, name: name).text.utf8)
        return "queue-name." + digest(key, 1) + digest(key.reversed(), 2)
    }

    static let topicPrefix = "queue."
}

/// A set of definition changes for the controller, carried in IncrementalAlterConfigs under a private resource type.
/// There, APPEND means "set if missing" and SUBTRACT means "delete if the value matches".
package struct DefinitionChange {
    /// The topic to create, if the entries are its settings.
    private var topic = ""
    private(set) var entries: [IncrementalAlterConfigsRequest.AlterableConfig] = []
    /// The IDs of the topics that the entries delete.
    private(set) var removedTopics: [Uuid] = []
    /// Set when a client removes a binding, an exchange, a policy or permissions. A broker that missed the removal would
    /// confirm a new bind or declare without storing it, or keep expiring new messages.
    package var awaitsEveryBroker = false

    package init() {}

    var isRemoval: Bool {
        entries.allSatisfy {
            [.delete, .subtract].contains(ConfigurationChange.Operation(rawValue: $0.configOperation))
        }
    }

    /// Creates the topic of a queue.
    init(creating declaration: QueueDeclaration, settings: QueueSettings) {
        topic = declaration.topic
        set(QueueConfiguration.declarationKey, value: declaration.table.text)
        set(
            "martlet.amqp.name",
            value: [declaration.host, declaration.name].map { DefinitionKey.escaped($0.bytes) }.joined(separator: " "))
        guard settings.kind == .stream else {
            set(QueueConfiguration.queueKey, value: "true")
            return
        }
        if let age = settings.maxAge { set("retention.ms", value: "\(age)") }
        if settings.maxBytes < .max { set("retention.bytes", value: "\(settings.maxBytes)") }
    }

    package mutating func set(_ key: String, value: String) { add(.set, key: key, value: value) }
    mutating func setIfMissing(_ key: String, value: String) { add(.append, key: key, value: value) }
    /// Removes the key. If `value` is given, the stored value must match.
    package mutating func remove(_ key: String, value: String? = nil) {
        add(value == nil ? .delete : .subtract, key: key, value: value)
    }
    /// Deletes the topic. If `epoch` is given, the leader must not have changed since.
    package mutating func removeTopic(_ id: Uuid, in epoch: LeaderEpoch? = nil) {
        removedTopics.append(id)
        remove(StoredDefinitions.deleteTopicKey, value: "\(id)" + (epoch.map { " \($0.rawValue)" } ?? ""))
    }

    private mutating func add(_ operation: ConfigurationChange.Operation, key: String, value: String?) {
        entries.append(
            .init {
                $0.name = key
                $0.configOperation = operation.rawValue
                $0.value = value
            })
    }

    var request: IncrementalAlterConfigsRequest {
        IncrementalAlterConfigsRequest {
            $0.resources = [
                .init {
                    $0.resourceType = DiagnosticRpc.amqp.rawValue
                    $0.resourceName = topic
                    $0.configs = entries
                }
            ]
        }
    }
}
