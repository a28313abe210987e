// A queue as every broker knows it.

import Basics
import Configuration

final class QueueDefinition {
    /// The broker that has a temporary queue, in one of its runs.
    struct Home {
        let node: NodeId
        let epoch: Int64
        /// The connection there that an exclusive queue belongs to, and ends with.
        let owner: UInt64?
    }

    /// That of its topic, if it has one. A later queue of the same name has another.
    let id: Uuid
    let declaration: QueueDeclaration
    /// Nil for a queue that is a topic.
    let home: Home?
    /// False for a queue of `martlet queue create`.
    let wasDeclared: Bool
    /// What its arguments say.
    var declared: QueueSettings
    /// With its policy.
    var settings: QueueSettings
    /// The names of the policies that count for it.
    var policies: (usual: Name?, ofOperator: Name?)
    /// The leader epoch in which this broker has decided that the queue ends, and asks the controller for that.
    var doomedIn: LeaderEpoch?
    /// Nil until this broker has counted something as its leader.
    private(set) var knownTraffic: QueueTraffic?

    private init?(_ id: Uuid, _ declaration: QueueDeclaration, home: Home?, topic: QueueConfiguration?) {
        guard var declared = try? QueueSettings(declaration, isNamed: true) else { return nil }
        if let topic { declared.apply(topic) }
        (self.id, self.declaration, self.home, wasDeclared) = (id, declaration, home, topic?.isDeclared ?? true)
        (self.declared, settings) = (declared, declared)
    }

    convenience init?(temporary table: FieldTable) {
        guard let id = table.id, let node = table["home"]?.number, let epoch = table["epoch"]?.number else { return nil }
        let home = Home(
            node: NodeId(Int32(clamping: node)), epoch: Int64(epoch),
            owner: table["owner"]?.number.map { UInt64(truncatingIfNeeded: $0) })
        self.init(id, QueueDeclaration(table), home: home, topic: nil)
    }

    /// Nil if the topic is no queue. `values` are its own settings.
    convenience init?(topic name: String, _ id: Uuid, _ values: [String: String]) {
        let queue = QueueConfiguration(values)
        let own = Name(name.utf8.dropFirst(QueueDeclaration.topicPrefix.utf8.count))
        let declaration =
            values[QueueConfiguration.declarationKey].flatMap { FieldTable(text: $0) }.map { QueueDeclaration($0) }
            ?? QueueDeclaration(
                name: own, isPassive: false, isDurable: true, isExclusive: false, isAutoDelete: false, arguments: [:])
        // Whoever may create one topic must not take the name of another queue.
        guard queue.isQueue || queue.isDeclared, declaration.topic == name, !declaration.isTemporary else { return nil }
        self.init(id, declaration, home: nil, topic: queue)
        guard queue.isQueue != (declared.kind == .stream) else { return nil }
    }

    /// What counts at its leader. To ask for it is a use of the queue.
    func traffic(at now: Instant) -> QueueTraffic {
        let traffic = knownTraffic ?? QueueTraffic()
        (traffic.lastUse, knownTraffic) = (now, traffic)
        return traffic
    }

    var isDoomed: Bool { doomedIn != nil }
    var name: Name { declaration.name }
    var key: String { DefinitionKey(.queue, declaration.host, name).text }
    var weight: Int { 2048 + declaration.arguments.weight }
    /// As the texts of errors name it.
    var title: String { Title.queue(name, in: declaration.host) }
}

/// A queue or an exchange as the texts of errors name it.
enum Title {
    static func queue(_ name: Name, in host: Name) -> String { "queue '\(name)' in vhost '\(host)'" }
    static func exchange(_ name: Name, in host: Name) -> String { "exchange '\(name)' in vhost '\(host)'" }
}
