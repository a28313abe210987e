// Group and client metrics subscription settings, following Kafka 4.4. See `KeyTable` for the column format. Settings
// prefixed `martlet.` are extensions, and `share.release.backoff.` comes from Kafka 4.5. DescribeConfigs returns these
// only when set, so Kafka's tools otherwise see only settings they know.

let groupKeys = """
    consumer.session.timeout.ms | int | 45000 | 1.. | c | works | The time without a heartbeat after which the coordinator removes a member.
    consumer.heartbeat.interval.ms | int | 5000 | 1.. | c | works | The time between heartbeats of a member.
    consumer.assignment.interval.ms | int | 1000 | 0.. | c | works | The least time between two assignments.
    consumer.assignor.offload.enable | bool | true | | c | pointless | Whether assignments are computed beside the coordinator.
    share.session.timeout.ms | int | 45000 | 1.. | c | works | The time without a heartbeat after which the coordinator removes a share member.
    share.heartbeat.interval.ms | int | 5000 | 1.. | c | works | The time between heartbeats of a share member.
    share.assignment.interval.ms | int | 1000 | 0.. | c | works | The least time between two assignments of a share group.
    share.assignor.offload.enable | bool | true | | c | pointless | Whether share assignments are computed beside the coordinator.
    share.record.lock.duration.ms | int | 30000 | 1000.. | c | works | How long an acquired record stays locked.
    share.delivery.count.limit | int | 5 | 2.. | c | works | Delivery attempts before a record is dropped.
    share.partition.max.record.locks | int | 2000 | 100.. | c | works | Records of a partition that may be locked at once.
    share.renew.acknowledge.enable | bool | true | | c | works | Whether a lock may be renewed.
    share.auto.offset.reset | string | latest | START | c | works | Where a share group begins: earliest, latest, by_duration:….
    share.isolation.level | string | read_uncommitted | read_committed,read_uncommitted | c | works | Which records a share group sees.
    errors.deadletterqueue.topic.name | string | "" | | c | works | The topic for dropped records.
    errors.deadletterqueue.copy.record.enable | bool | false | | c | works | Whether a dead letter carries the record itself.
    streams.session.timeout.ms | int | 45000 | 1.. | c | works | The time without a heartbeat after which the coordinator removes a streams member.
    streams.heartbeat.interval.ms | int | 5000 | 1.. | c | works | The time between heartbeats of a streams member.
    streams.assignor.name | string | sticky | sticky | c | works | The assignor of the group.
    streams.rack.aware.assignment.tags | list | "" | | c | works | Client tags that members should have: those without them are told so. As in Kafka, the sticky assignor does not use them.
    streams.acceptable.recovery.lag | long | 10000 | 0.. | c | works | How far a copy may lag and still count as caught up; members are told so.
    streams.task.offset.interval.ms | int | 60000 | 1.. | c | works | How often members report the offsets of their tasks.
    streams.num.warmup.replicas | int | 2 | 0.. | c | works | Copies that may be warmed up at once. As in Kafka, the sticky assignor makes none.
    streams.num.standby.replicas | int | 0 | 0.. | c | works | Standby copies of each task.
    streams.initial.rebalance.delay.ms | int | 3000 | 0.. | c | works | How long a new streams group waits for members.
    streams.assignment.interval.ms | int | 1000 | 0.. | c | works | The least time between two assignments of a streams group.
    martlet.paused.until.ms | long | 0 | -1.. | c | works | The end of the group's pause; -1 means until it is resumed. Members of a paused group have no partitions.
    share.release.backoff.mode | string | off | off,fixed,exponential | c | works | Whether records that come back from a member wait before their next delivery.
    share.release.backoff.ms | long | 2000 | 1.. | c | works | The delay after the first failed delivery. With exponential it doubles with each further one.
    share.release.backoff.max.ms | long | 60000 | 1.. | c | works | The longest delay of a released record.
    martlet.share.retry.delays | list | "" | D | c | works | Delays after the failed deliveries of a record, such as 10s,1m,10m; the last one counts for all further ones, and rocketmq stands for 1s,5s,10s,30s,1m and so on up to 2h. They survive a change of the leader, and up to 10,000 delayed records of a partition do not hold up new ones.
    martlet.share.key.order.enable | bool | false | | c | works | Whether records with the same key are delivered one after the other: the next one waits until the last one is done.
    martlet.share.priority.enable | bool | false | | c | works | Whether records with a higher number in their header priority (0 to 31, else 4) are delivered first.
    martlet.share.member.max.records | int | 0 | 0.. | c | works | Records of one broker that a member may have at once; 0 for no limit of its own.
    martlet.share.single.active | bool | false | | c | works | Whether one member gets all records of a partition, while the others stand by.
    streams.assignor.offload.enable | bool | true | | c | pointless | Whether streams assignments are computed beside the coordinator.
    """

let clientMetricsKeys = """
    metrics | list | "" | | c | works | Prefixes of the metrics that clients push; * for all, and none without a value.
    interval.ms | int | 300000 | 100..3600000 | c | works | The time between two pushes.
    match | list | "" | C=P | c | works | Which clients the subscription is for, such as client_id=shop-.*; all without a value.
    """

extension ConfigurationKey {
    /// Whether this topic or group setting does not exist in Kafka 4.4.
    package var isExtension: Bool {
        name.hasPrefix("martlet.") || name.hasPrefix("share.release.backoff.") || name == "durability"
    }

    /// Whether responses include this topic setting only when it is set, as Kafka does for internal settings.
    package var isListedOnlyIfSet: Bool { name.hasPrefix("internal.") || name.hasPrefix("martlet.") }
}

/// Returns the broker setting that provides a group setting's default, if any.
package func groupSynonym(of key: String) -> String? {
    if key == "streams.assignor.name" { return "group.streams.assignors" }
    let synonym = "group." + key
    return KeyTable.broker[synonym] == nil ? nil : synonym
}

/// An entry of the key `match` (KIP-714): an expression that an attribute of the client must match, such as
/// `client_id=shop-.*`.
package struct ClientMatch: Hashable, Sendable {
    package enum Attribute: String, CaseIterable, Sendable {
        case instance = "client_instance_id"
        case clientId = "client_id"
        case softwareName = "client_software_name"
        case softwareVersion = "client_software_version"
        case sourceAddress = "client_source_address"
        case sourcePort = "client_source_port"
    }

    package var attribute: Attribute
    package var expression: String

    /// Nil if `text` names no attribute, or has more than one equals sign.
    package init?(_ text: String) {
        let parts = text.split(separator: "=", omittingEmptySubsequences: false).map { trimmed($0) }
        guard parts.count == 2, let attribute = Attribute(rawValue: parts[0]), !parts[1].isEmpty else { return nil }
        self.attribute = attribute
        expression = parts[1]
    }
}
