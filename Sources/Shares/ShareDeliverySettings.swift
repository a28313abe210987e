// What the configuration says of a share group: its own values, else those of the broker, within the limits of the broker.

import Basics
import ClusterImage
import Configuration
import Metadata
import Replicas

struct ShareDeliverySettings: Sendable {
    var window = ShareSettings()
    /// Whether members see only records of committed transactions.
    var isCommittedOnly = false
    var start = ShareStart.latest
    /// The topic for records that are given up; empty for none.
    var deadLetterTopic = ""
    /// Whether a dead letter has the content of its record.
    var copiesRecords = false
    /// Records that one member may have; nil for no limit.
    var memberMax: Int?
    /// Whether one member gets all records of a partition.
    var hasSingleActive = false

    /// `stateBytesMax` is the size of a stored state, at most.
    init(_ groupId: String, _ replicas: ReplicaService, stateBytesMax: Int?) {
        let own = replicas.image.configuration(.group, groupId)
        /// The value of a key that the broker bounds.
        func bounded(_ name: String) -> Int {
            let value = own["share." + name].flatMap(wholeNumber) ?? replicas.dynamicInt("group.share." + name)
            return min(max(value, replicas.dynamicInt("group.share.min." + name)), replicas.dynamicInt("group.share.max." + name))
        }
        func text(_ key: String) -> String { own[key] ?? KeyTable.group[key]?.defaultValue ?? "" }
        window.lockDuration = .milliseconds(bounded("record.lock.duration.ms"))
        window.deliveryCountLimit = Int16(clamping: bounded("delivery.count.limit"))
        window.windowMax = bounded("partition.max.record.locks")
        var states = ShareStateSettings()
        states.recordBytesMax = stateBytesMax ?? states.recordBytesMax
        window.unfinishedMax = states.unfinishedMax
        window.allowsRenewal = isTrue(text("share.renew.acknowledge.enable"))
        isCommittedOnly = text("share.isolation.level") == "read_committed"
        // An earlier version took any text, and `latest` for most of it.
        start = ShareStart(text("share.auto.offset.reset")) ?? .latest
        // Brokers at the first level of the feature know no record that waits for its dead letter.
        if replicas.image.level(of: "share.version") >= 2 { deadLetterTopic = text(DeadLetters.nameKey) }
        window.hasDeadLetters = !deadLetterTopic.isEmpty
        window.retry = ShareRetryPolicy(text, longest: replicas.dynamicInt("group.share.max.release.backoff.ms"))
        window.isOrderedByKey = isTrue(text("martlet.share.key.order.enable"))
        window.hasPriorities = isTrue(text("martlet.share.priority.enable"))
        memberMax = wholeNumber(text("martlet.share.member.max.records")).flatMap { $0 > 0 ? $0 : nil }
        hasSingleActive = isTrue(text(QueueConfiguration.singleActiveKey))
        copiesRecords = isTrue(text("errors.deadletterqueue.copy.record.enable"))
    }

    var lockMilliseconds: Int32 { Int32(clamping: window.lockDuration.wholeMilliseconds) }
}

extension ShareRetryPolicy {
    /// `text` gives the value of a key. A list of delays counts before the keys of Kafka.
    fileprivate init(_ text: (String) -> String, longest: Int) {
        func delay(_ key: String) -> Duration { .milliseconds(min(wholeNumber(text(key)) ?? 0, longest)) }
        let levels = delayList(text("martlet.share.retry.delays")) ?? []
        guard levels.isEmpty else {
            self = .levels(levels)
            return
        }
        let most = delay("share.release.backoff.max.ms")
        switch text("share.release.backoff.mode") {
        case "fixed": self = .fixed(min(delay("share.release.backoff.ms"), most))
        case "exponential": self = .exponential(delay("share.release.backoff.ms"), max: most)
        default: self = .atOnce
        }
    }
}
