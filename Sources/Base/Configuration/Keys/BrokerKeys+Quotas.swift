// Broker settings for quotas and replication throttles.

extension BrokerKeys {
    static let clientQuotaCallbackClass = Setting<String?>(
        "client.quota.callback.class", support: .refused,
        summary: "A class that determines client quotas.")
    package static let quotaWindowNum = Setting<Int>(
        "quota.window.num", default: "11", range: .atLeast(1),
        summary: "The number of samples retained for client quotas.")
    package static let quotaWindowSizeSeconds = Setting<Int>(
        "quota.window.size.seconds", default: "1", range: .atLeast(1),
        summary: "The duration of each sample for client quotas.")
    package static let controllerQuotaWindowNum = Setting<Int>(
        "controller.quota.window.num", default: "11", range: .atLeast(1),
        summary: "The number of samples retained for controller mutation quotas.")
    package static let controllerQuotaWindowSizeSeconds = Setting<Int>(
        "controller.quota.window.size.seconds", default: "1", range: .atLeast(1),
        summary: "The duration of each sample for controller mutation quotas.")
    package static let replicationQuotaWindowNum = Setting<Int>(
        "replication.quota.window.num", default: "11", range: .atLeast(1),
        summary: "The number of samples retained for replication quotas.")
    package static let replicationQuotaWindowSizeSeconds = Setting<Int>(
        "replication.quota.window.size.seconds", default: "1", range: .atLeast(1),
        summary: "The duration of each sample for replication quotas.")
    package static let alterLogDirsReplicationQuotaWindowNum = Setting<Int>(
        "alter.log.dirs.replication.quota.window.num", default: "11", range: .atLeast(1),
        summary: "The number of samples retained for the quota on moves between log directories.")
    package static let alterLogDirsReplicationQuotaWindowSizeSeconds = Setting<Int>(
        "alter.log.dirs.replication.quota.window.size.seconds", default: "1", range: .atLeast(1),
        summary: "The duration of each sample for the quota on moves between log directories.")
    package static let leaderReplicationThrottledRate = Setting<Int>(
        "leader.replication.throttled.rate", kind: .long, default: "9223372036854775807", range: .atLeast(0),
        mode: .clusterWide, summary: "The maximum bytes per second that leaders send to throttled replicas.")
    package static let followerReplicationThrottledRate = Setting<Int>(
        "follower.replication.throttled.rate", kind: .long, default: "9223372036854775807", range: .atLeast(0),
        mode: .clusterWide, summary: "The maximum bytes per second that throttled followers fetch.")
    package static let replicaAlterLogDirsIoMaxBytesPerSecond = Setting<Int>(
        "replica.alter.log.dirs.io.max.bytes.per.second", kind: .long, default: "9223372036854775807",
        range: .atLeast(0), mode: .clusterWide,
        summary: "The maximum bytes per second for replica moves between log directories.")

    static let quotasSection: [ConfigurationKey] = [
        clientQuotaCallbackClass.key, quotaWindowNum.key, quotaWindowSizeSeconds.key, controllerQuotaWindowNum.key,
        controllerQuotaWindowSizeSeconds.key, replicationQuotaWindowNum.key, replicationQuotaWindowSizeSeconds.key,
        alterLogDirsReplicationQuotaWindowNum.key, alterLogDirsReplicationQuotaWindowSizeSeconds.key,
        leaderReplicationThrottledRate.key, followerReplicationThrottledRate.key,
        replicaAlterLogDirsIoMaxBytesPerSecond.key,
    ]
}
