// Draws the log settings of topics, and the broker defaults that topics inherit. Time limits are short enough to pass
// several times in one run.

import ClientCore

struct LogSetting {
    let name: String
    let brokerName: String
    /// The value if neither the topic nor the broker sets one.
    let fallback: String
    let values: [String]

    static let policy = LogSetting(
        name: "cleanup.policy", brokerName: "log.cleanup.policy", fallback: "delete",
        values: ["delete", "compact", "compact,delete"])
    static let retention = LogSetting(
        name: "retention.ms", brokerName: "log.retention.ms", fallback: "604800000",
        values: ["-1", "4000", "12000", "25000", "3600000"])
    static let retentionBytes = LogSetting(
        name: "retention.bytes", brokerName: "log.retention.bytes", fallback: "-1", values: ["-1", "-1", "-1", "5000"])
    static let tombstoneRetention = LogSetting(
        name: "delete.retention.ms", brokerName: "log.cleaner.delete.retention.ms", fallback: "86400000",
        values: ["2000", "8000", "20000", "600000"])
    static let compactionLag = LogSetting(
        name: "min.compaction.lag.ms", brokerName: "log.cleaner.min.compaction.lag.ms", fallback: "0",
        values: ["0", "0", "5000"])

    static let all: [LogSetting] = [
        policy, retention, retentionBytes, tombstoneRetention, compactionLag,
        LogSetting(
            name: "min.cleanable.dirty.ratio", brokerName: "log.cleaner.min.cleanable.ratio", fallback: "0.5",
            values: ["0.01", "0.2"]),
        LogSetting(name: "segment.ms", brokerName: "log.roll.ms", fallback: "604800000", values: ["3000", "600000"]),
        LogSetting(
            name: "message.timestamp.type", brokerName: "log.message.timestamp.type", fallback: "CreateTime",
            values: ["CreateTime", "CreateTime", "LogAppendTime"]),
        LogSetting(
            name: "compression.type", brokerName: "compression.type", fallback: "producer",
            values: ["producer", "producer", "producer", "snappy"]),
    ]
}

extension ClusterPlan {
    /// Draws the broker defaults, and whether the cluster has tiered storage.
    mutating func drawDefaults(_ random: RandomStream) {
        for setting in LogSetting.all where random.chance(25) {
            overrides[setting.brokerName] = random.pick(setting.values)
        }
        overrides["replica.high.watermark.checkpoint.interval.ms"] = random.pick(["1000", "5000"])
        overrides["replica.fetch.max.bytes"] = random.pick(["600", "1048576", "1048576"])
        overrides["num.replica.fetchers"] = random.pick(["1", "1", "2"])
        overrides["log.cleaner.backoff.ms"] = random.pick(["1000", "1000", "1000", "8000", "15000"])
        overrides["log.cleaner.dedupe.buffer.size"] = random.pick(["2000", "100000"])
        for name in ["offsets.topic.segment.bytes", "transaction.state.log.segment.bytes"] where random.chance(25) {
            overrides[name] = "3000"
        }
        overrides["martlet.disk.stall.timeout.ms"] = "3000"
        // Clients keep their requests and positions through a time leap, so their state must not expire in it.
        overrides["producer.id.expiration.ms"] = "\(Int32.max)"
        overrides["offsets.retention.minutes"] = "100000"
        guard random.chance(30) else { return }
        overrides["remote.log.storage.system.enable"] = "true"
        overrides["rsm.config.storage.s3.bucket.name"] = "segments"
        overrides["martlet.remote.roll.ms"] = random.pick(["3000", "3600000"])
        overrides["martlet.remote.piece.bytes"] = "1000"
        overrides["martlet.remote.purge.delay.ms"] = "2000"
        overrides["remote.log.manager.task.retry.backoff.max.ms"] = "1000"
        overrides["follower.fetch.last.tiered.offset.enable"] = "\(random.chance(30))"
    }

    var hasBucket: Bool { overrides["remote.log.storage.system.enable"] != nil }

    /// Draws a topic, which inherits some of its settings from the brokers.
    func drawTopic(_ name: String, partitions: Int, random: RandomStream) -> NewTopic {
        var settings: [String: String] = [
            "min.insync.replicas": "\(minInSync)",
            "internal.segment.bytes": random.pick(["1200", "1200", "3000", "3000", "300000"]),
            "index.interval.bytes": random.pick(["0", "200", "200", "4096"]),
        ]
        for setting in LogSetting.all where random.chance(70) { settings[setting.name] = random.pick(setting.values) }
        if !usesFsync, random.chance(60) {
            let (name, value) = random.pick([
                ("durability", "fsync"), ("durability", "fsync"), ("durability", "fsync"), ("flush.ms", "500"),
                ("flush.messages", "10"),
            ])
            settings[name] = value
        }
        if hasBucket, random.chance(60) {
            settings[LogSetting.policy.name] = "delete"
            settings["remote.storage.enable"] = "true"
            settings["local.retention.ms"] = random.pick(["1", "3000"])
        }
        var topic = topic(name, partitions: partitions)
        topic.configs = settings.sorted { $0.key < $1.key }.map { ($0.key, $0.value) }
        return topic
    }
}
