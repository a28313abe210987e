// Validates group configurations (KIP-848). Each value must be within the broker's configured bounds, and the heartbeat
// interval must be less than the session timeout.

extension NodeConfiguration {
    /// Returns the first bounds violation in the group configuration `group`. If `group` is empty, checks the node's
    /// defaults.
    package func problem(withTimesOf group: [String: String] = [:]) -> ConfigurationProblem? {
        for setting in BoundedSetting.all {
            let (key, value) = value(of: setting, group: group)
            let isBelow = setting.minimum.map { value < self[$0] } ?? false
            let isAbove = setting.maximum.map { value > self[$0] } ?? false
            guard isBelow || isAbove else { continue }
            let range = [setting.minimum, setting.maximum].compactMap(\.self).map { "\($0.name) is \(self[$0])" }
            return ConfigurationProblem(
                key: key, reason: "\(value) is out of range: \(range.joined(separator: ", "))")
        }
        let maxDelay = self[BrokerKeys.groupShareMaxReleaseBackoffMs]
        for key in ["share.release.backoff.ms", "share.release.backoff.max.ms"] {
            guard let value = group[key].flatMap(parseInteger), value > maxDelay else { continue }
            return ConfigurationProblem(
                key: key, reason: "\(value) is out of range: group.share.max.release.backoff.ms is \(maxDelay)")
        }
        for timing in GroupTimingKeys.all {
            let heartbeat = value(of: timing.heartbeat, group: group)
            let session = value(of: timing.session, group: group)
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
        let key = GroupKeys.errorsDeadletterqueueTopicName.name
        guard let name = group[key], !name.isEmpty else { return nil }
        let prefixKey = BrokerKeys.errorsDeadletterqueueTopicNamePrefix.name
        let prefix = cluster[prefixKey] ?? self[prefixKey] ?? ""
        guard !name.hasPrefix("__") else {
            return ConfigurationProblem(
                key: key, reason: "\(name) must not begin with __, which is reserved for internal topics")
        }
        guard name.hasPrefix(prefix) else {
            return ConfigurationProblem(
                key: key, reason: "\(name) must begin with \(prefix), as required by the broker setting \(prefixKey)")
        }
        return nil
    }

    /// Returns a group setting's effective value and the name of the setting that supplied it.
    private func value(of setting: BoundedSetting, group: [String: String]) -> (key: String, value: Int) {
        if let groupValue = group[setting.group.name].flatMap(parseInteger) { return (setting.group.name, groupValue) }
        return (setting.broker.name, self[setting.broker])
    }
}
