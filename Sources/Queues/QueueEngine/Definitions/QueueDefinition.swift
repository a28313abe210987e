// An AMQP queue's identity, declaration and effective settings, known to every broker. A temporary queue (exclusive, or
// auto-delete and non-durable) lives in one broker's memory. Every other queue or stream is backed by a topic.
//
// A definition is immutable. When the settings change, `DefinitionTable` replaces it with a new one of the same ID.

package import AmqpEncoding
package import Basics
import Configuration
import ShareGroups

package final class QueueDefinition: Sendable {
    /// The names of the applied policy and operator policy.
    package typealias Policies = (user: ShortString?, operatorPolicy: ShortString?)

    /// The broker incarnation that hosts a temporary queue.
    package struct Home {
        let node: NodeId
        let epoch: Int64
        /// The connection that owns an exclusive queue.
        let owner: UInt64?
    }

    /// The topic ID, if the queue has a topic. A recreated queue gets a new ID.
    package let id: Uuid
    package let declaration: QueueDeclaration
    /// Selects the queue's event loop; see `LoopEngine+Loops`.
    let placementHash: UInt64
    /// Nil for a topic-backed queue.
    package let temporaryHome: Home?
    /// Whether the queue was declared over AMQP. False for a queue created with `martlet queue create`.
    package let wasDeclaredOverAmqp: Bool
    /// The settings before policies are applied.
    package let declared: QueueSettings
    /// The effective settings, including policies.
    package let settings: QueueSettings
    package let policies: Policies

    private init?(
        _ id: Uuid, declaration: QueueDeclaration, home: Home?, topic: QueueConfiguration?,
        group: [String: String] = [:]
    ) {
        guard var declared = try? QueueSettings(declaration, isNamed: true) else { return nil }
        if let topic { declared.apply(topic) }
        declared.apply(group: group)
        self.id = id
        self.declaration = declaration
        self.temporaryHome = home
        placementHash = home == nil ? ShareLoops.placementHash(ofGroup: declaration.topic) : id.low
        wasDeclaredOverAmqp = topic?.isDeclared ?? true
        self.declared = declared
        settings = declared
        policies = (nil, nil)
    }

    /// Copies `queue` with other policies, whose merged keys and values are `definition`.
    init(_ queue: QueueDefinition, policies: Policies, definition: FieldTable) {
        var effective = queue.declared
        if policies != (nil, nil) { effective.apply(policy: definition, arguments: queue.declaration.arguments) }
        id = queue.id
        declaration = queue.declaration
        temporaryHome = queue.temporaryHome
        placementHash = queue.placementHash
        wasDeclaredOverAmqp = queue.wasDeclaredOverAmqp
        declared = queue.declared
        settings = effective
        self.policies = policies
    }

    convenience init?(temporary table: FieldTable) {
        guard let id = table.id, let node = table["home"]?.number, let epoch = table["epoch"]?.number else {
            return nil
        }
        let home = Home(
            node: NodeId(Int32(clamping: node)), epoch: Int64(epoch),
            owner: table["owner"]?.number.map { UInt64(truncatingIfNeeded: $0) })
        self.init(id, declaration: QueueDeclaration(table), home: home, topic: nil)
    }

    /// Returns nil if the topic is not a valid queue or stream. `values` are the topic's setting overrides. A stream
    /// has an AMQP declaration but not the topic's queue flag, and other queue types must have that flag.
    convenience init?(topic name: String, id: Uuid, values: [String: String], group: [String: String]) {
        let queue = QueueConfiguration(values)
        let queueName = ShortString(name.utf8.dropFirst(QueueDeclaration.topicPrefix.utf8.count))
        let declaration =
            values[QueueConfiguration.declarationKey].flatMap { FieldTable(text: $0) }.map { QueueDeclaration($0) }
            ?? QueueDeclaration(
                name: queueName, isPassive: false, isDurable: true, isExclusive: false, isAutoDelete: false,
                arguments: [:])
        // Permission to create one topic must not allow claiming another queue's name.
        guard queue.isQueue || queue.isDeclared, declaration.topic == name, !declaration.isTemporary else { return nil }
        self.init(id, declaration: declaration, home: nil, topic: queue, group: group)
        guard queue.isQueue != (declared.kind == .stream) else { return nil }
    }

    /// Whether the queue has AMQP arguments or policies, which its leader enforces even without AMQP clients.
    var hasAmqpRules: Bool { wasDeclaredOverAmqp || policies != (nil, nil) }
    package var name: ShortString { declaration.name }
    /// The metadata key under which a temporary queue is stored.
    package var key: String { DefinitionKey(.queue, host: declaration.host, name: name).text }
    var memoryBytes: Int { 2048 + declaration.arguments.memoryBytes }
    /// The queue's description in error messages.
    package var title: String { ResourceTitle.queue(name, in: declaration.host) }
}

/// Formats queue and exchange names for error messages.
package enum ResourceTitle {
    package static func queue(_ name: ShortString, in host: ShortString) -> String {
        "queue '\(name)' in vhost '\(host)'"
    }
    static func exchange(_ name: ShortString, in host: ShortString) -> String {
        "exchange '\(name)' in vhost '\(host)'"
    }
}
