// Limits of group configurations (KIP-848). Each value must be in the range that the node configures, and the heartbeat
// interval must be below the session timeout.

/// A group setting and the broker settings that define its bounds.
private struct BoundedSetting {
    /// The group setting's name. Its default comes from the broker setting with the added prefix `group.`.
    var key: String
    var minSetting: String?
    var maxSetting: String?
}

extension NodeConfiguration {
    /// Returns the first bounds violation in the group configuration `group`. If `group` is empty, checks the node's
    /// defaults.
    package func problem(withTimesOf group: [String: String] = [:]) -> ConfigurationProblem? {
        for setting in NodeConfiguration.boundedSettings {
            let (key, value) = value(of: setting.key, group: group)
            let isBelow = setting.minSetting.map { value < int($0) } ?? false
            let isAbove = setting.maxSetting.map { value > int($0) } ?? false
            guard isBelow || isAbove else { continue }
            let range = [setting.minSetting, setting.maxSetting].compactMap(\.self).map { "\($0) is \(int($0))" }
            return ConfigurationProblem(
                key: key, reason: "\(value) is out of range: \(range.joined(separator: ", "))")
        }
        let maxDelay = int("group.share.max.release.backoff.ms")
        for key in ["share.release.backoff.ms", "share.release.backoff.max.ms"] {
            guard let value = group[key].flatMap(parseInteger), value > maxDelay else { continue }
            return ConfigurationProblem(
                key: key, reason: "\(value) is out of range: group.share.max.release.backoff.ms is \(maxDelay)")
        }
        for family in ["consumer", "share", "streams"] {
            let heartbeat = value(of: "\(family).heartbeat.interval.ms", group: group)
            let session = value(of: "\(family).session.timeout.ms", group: group)
            guard heartbeat.value < session.value else {
                return ConfigurationProblem(
                    key: heartbeat.key,
                    reason: "\(heartbeat.value) must be less than \(session.key), which is \(session.value)")
            }
        }
        return nil
    }

    /// Validates the group's dead-letter topic name. `cluster` is the cluster-wide dynamic configuration.
    package func problem(withDeadLettersOf group: [String: String], cluster: [String: String]) -> ConfigurationProblem?
    {
        let key = "errors.deadletterqueue.topic.name"
        guard let name = group[key], !name.isEmpty else { return nil }
        let prefixKey = "errors.deadletterqueue.topic.name.prefix"
        let prefix = cluster[prefixKey] ?? self[prefixKey] ?? ""
        guard !name.hasPrefix("__") else {
            return ConfigurationProblem(key: key, reason: "\(name) must not begin with __, as topics of brokers do")
        }
        guard name.hasPrefix(prefix) else {
            return ConfigurationProblem(
                key: key, reason: "\(name) must begin with \(prefix), as \(prefixKey) of the brokers asks")
        }
        return nil
    }

    /// Returns a group setting's effective value and the name of the setting that supplied it.
    private func value(of key: String, group: [String: String]) -> (key: String, value: Int) {
        if let own = group[key].flatMap(parseInteger) { return (key, own) }
        return ("group." + key, int("group." + key))
    }

    private static let boundedSettings: [BoundedSetting] = {
        var settings = ["consumer", "share", "streams"].flatMap { family in
            ["heartbeat.interval.ms", "session.timeout.ms", "assignment.interval.ms"].map { bounded(family, name: $0) }
        }
        settings += ["delivery.count.limit", "record.lock.duration.ms", "partition.max.record.locks"].map {
            bounded("share", name: $0)
        }
        settings += [
            BoundedSetting(key: "streams.num.warmup.replicas", maxSetting: "group.streams.max.warmup.replicas"),
            BoundedSetting(key: "streams.num.standby.replicas", maxSetting: "group.streams.max.standby.replicas"),
            BoundedSetting(
                key: "streams.task.offset.interval.ms", minSetting: "group.streams.min.task.offset.interval.ms"),
        ]
        return settings
    }()

    private static func bounded(_ family: String, name: String) -> BoundedSetting {
        BoundedSetting(
            key: "\(family).\(name)", minSetting: "group.\(family).min.\(name)",
            maxSetting: "group.\(family).max.\(name)")
    }
}
