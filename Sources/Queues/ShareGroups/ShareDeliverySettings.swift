// A share group's effective settings: its overrides, else the broker's defaults, clamped to the broker's limits.

import Basics
import ClusterImage
import Configuration
import MetadataService
import ReplicaManagement

struct ShareDeliverySettings: Sendable {
    var window = ShareSettings()
    /// Whether members see only records of committed transactions.
    var isCommittedOnly = false
    var start = ShareStart.latest
    /// Empty if the group has no dead-letter topic.
    var deadLetterTopic = ""
    /// Whether a dead letter has the content of its record.
    var copiesRecords = false
    /// The prefetch limit: records that one member may have acquired. Nil means no limit.
    var maxRecordsPerMember: Int?
    /// Whether one member gets all records of a partition.
    var hasSingleActive = false

    /// `maxStateBytes` is the size limit of a stored state.
    init(_ groupId: String, replicas: ReplicaService, maxStateBytes: Int?) {
        let overrides = replicas.image.configuration(.group, name: groupId)
        /// Reads a setting that has a broker minimum and maximum.
        func bounded(_ name: String) -> Int {
            let value = overrides["share." + name].flatMap(parseInteger) ?? replicas.dynamicInt("group.share." + name)
            return min(
                max(value, replicas.dynamicInt("group.share.min." + name)),
                replicas.dynamicInt("group.share.max." + name))
        }
        func text(_ key: String) -> String { overrides[key] ?? KeyTable.group[key]?.defaultValue ?? "" }
        window.lockDuration = .milliseconds(bounded("record.lock.duration.ms"))
        window.deliveryCountLimit = Int16(clamping: bounded("delivery.count.limit"))
        window.maxInFlight = bounded("partition.max.record.locks")
        var states = ShareStateSettings()
        states.maxRecordBytes = maxStateBytes ?? states.maxRecordBytes
        window.maxUnfinished = states.maxUnfinished
        window.allowsRenewal = isTrue(text("share.renew.acknowledge.enable"))
        isCommittedOnly = text("share.isolation.level") == "read_committed"
        // An earlier release accepted any text, and treated unknown values as `latest`.
        start = ShareStart(text("share.auto.offset.reset")) ?? .latest
        // Brokers at share.version 1 do not know the archiving state.
        if replicas.image.level(of: "share.version") >= 2 { deadLetterTopic = text(DeadLetterWriter.topicSetting) }
        window.hasDeadLetters = !deadLetterTopic.isEmpty
        window.retry = ShareRetryPolicy(text, longest: replicas.dynamicInt("group.share.max.release.backoff.ms"))
        window.isOrderedByKey = isTrue(text("martlet.share.key.order.enable"))
        window.hasPriorities = isTrue(text("martlet.share.priority.enable"))
        maxRecordsPerMember = parseInteger(text("martlet.share.member.max.records")).flatMap { $0 > 0 ? $0 : nil }
        hasSingleActive = isTrue(text(QueueConfiguration.singleActiveKey))
        copiesRecords = isTrue(text("errors.deadletterqueue.copy.record.enable"))
    }

    var lockMilliseconds: Int32 { Int32(clamping: window.lockDuration.wholeMilliseconds) }
}

extension ShareRetryPolicy {
    /// `text` looks up a setting. Martlet's delay list takes precedence over Kafka's backoff settings.
    fileprivate init(_ text: (String) -> String, longest: Int) {
        func delay(_ key: String) -> Duration { .milliseconds(min(parseInteger(text(key)) ?? 0, longest)) }
        let levels = parseDelayList(text("martlet.share.retry.delays")) ?? []
        guard levels.isEmpty else {
            self = .levels(levels)
            return
        }
        let maximum = delay("share.release.backoff.max.ms")
        switch text("share.release.backoff.mode") {
        case "fixed": self = .fixed(min(delay("share.release.backoff.ms"), maximum))
        case "exponential": self = .exponential(delay("share.release.backoff.ms"), max: maximum)
        default: self = .atOnce
        }
    }
}
