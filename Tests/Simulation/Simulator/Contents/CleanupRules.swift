// The deletions that a topic's settings allow, derived from the metadata and not from the broker's reading of it.

import Basics
import ClusterImage

struct CleanupRules {
    private(set) var isCompacted: Bool
    /// `Int64.max` without a limit.
    private(set) var retentionMs: Int64
    private(set) var retentionBytes: Int64
    private(set) var tombstoneRetentionMs: Int64

    init(of topic: String, in image: ClusterImage, plan: ClusterPlan) {
        let settings = image.configuration(.topic, name: topic)
        func value(_ setting: LogSetting) -> String {
            settings[setting.name] ?? plan.overrides[setting.brokerName] ?? setting.fallback
        }
        func limit(_ setting: LogSetting) -> Int64 { Int64(value(setting)).flatMap { $0 < 0 ? nil : $0 } ?? .max }
        // No broker default may expire the state of a coordinator.
        let policy = topic.hasPrefix("__") ? ["compact"] : value(.policy).split(separator: ",")
        isCompacted = policy.contains("compact")
        retentionMs = policy.contains("delete") ? limit(.retention) : .max
        retentionBytes = policy.contains("delete") ? limit(.retentionBytes) : .max
        tombstoneRetentionMs = limit(.tombstoneRetention)
    }

    var hasRetention: Bool { retentionMs < .max || retentionBytes < .max }

    /// Also allows the deletions of `other`. A node that is cut off keeps applying old settings.
    mutating func loosen(to other: CleanupRules) {
        isCompacted = isCompacted || other.isCompacted
        retentionMs = min(retentionMs, other.retentionMs)
        retentionBytes = min(retentionBytes, other.retentionBytes)
        tombstoneRetentionMs = min(tombstoneRetentionMs, other.tombstoneRetentionMs)
    }
}
