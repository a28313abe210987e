// Broker settings that no longer exist in Kafka 4, and their replacements.

struct ObsoleteKey: Sendable {
    /// Migration advice, printed after the setting's name.
    let replacement: String
    /// Whether the setting can be ignored. False if it implies that the node belongs to a ZooKeeper cluster.
    let isHarmless: Bool

    /// Returns nil unless `name` is an obsolete setting.
    init?(name: String) {
        if let replacement = ObsoleteKey.replacements[name] {
            self.init(replacement, isHarmless: name != "zookeeper.connect")
        } else if name.hasPrefix("zookeeper.") || name.hasPrefix("password.encoder.") {
            self.init("has no effect without ZooKeeper; remove it", isHarmless: true)
        } else {
            return nil
        }
    }

    private init(_ replacement: String, isHarmless: Bool) {
        self.replacement = replacement
        self.isHarmless = isHarmless
    }

    private static let replacements: [String: String] = {
        let lines = table.split(separator: "\n").map { $0.split(separator: "|").map(trimmed) }
        return Dictionary(lines.map { ($0[0], $0[1]) }) { first, _ in first }
    }()

    private static let table = """
        zookeeper.connect | is not used since Kafka 4: controllers store the metadata. Remove it, and set controller.quorum.bootstrap.servers if this node is not a controller itself
        zookeeper.metadata.migration.enable | is not used since Kafka 4: migrate with Kafka 3.9 first
        inter.broker.protocol.version | has no effect since Kafka 4: the feature metadata.version replaced it; remove it
        log.message.format.version | has no effect since Kafka 4: record batches have one format; remove it
        message.format.version | has no effect since Kafka 4: record batches have one format; remove it
        log.message.downconversion.enable | has no effect since Kafka 4: brokers do not send old formats; remove it
        log.message.timestamp.difference.max.ms | has no effect since Kafka 4: log.message.timestamp.before.max.ms and log.message.timestamp.after.max.ms replaced it
        port | has no effect since Kafka 3: listeners replaced it, such as listeners=PLAINTEXT://:9092
        host.name | has no effect since Kafka 3: listeners replaced it, such as listeners=PLAINTEXT://:9092
        advertised.port | has no effect since Kafka 3: advertised.listeners replaced it
        advertised.host.name | has no effect since Kafka 3: advertised.listeners replaced it
        broker.id.generation.enable | has no effect since Kafka 4: node.id identifies each node; remove it
        reserved.broker.max.id | has no effect since Kafka 4: node.id identifies each node; remove it
        control.plane.listener.name | has no effect since Kafka 4: controller.listener.names replaced it
        delegation.token.master.key | has no effect since Kafka 4: delegation.token.secret.key replaced it
        offsets.commit.required.acks | has no effect since Kafka 4: offsets are committed with acks=all; remove it
        group.coordinator.new.enable | has no effect since Kafka 4: group.coordinator.rebalance.protocols replaced it
        quota.producer.default | has no effect since Kafka 3: quotas are set with kafka-configs --entity-type clients
        quota.consumer.default | has no effect since Kafka 3: quotas are set with kafka-configs --entity-type clients
        unstable.metadata.versions.enable | has no effect since Kafka 4: unstable.feature.versions.enable replaced it
        replica.lag.max.messages | has no effect since Kafka 0.9: replica.lag.time.max.ms replaced it
        """
}
