// Estimates how many records a retention change would delete, by age or size, from one topic or from all topics that
// inherit the broker defaults.

package import Basics
package import ClientCore
import KafkaProtocol

/// The records that a retention change would delete.
package struct RetentionLoss: Hashable, Sendable {
    /// An upper bound on the deleted records: logs delete only whole segments, and compaction may already have removed
    /// some.
    package var records: Int64 = 0
    /// The total number of records in the affected topics.
    package var totalRecords: Int64 = 0
    /// The cutoff for records deleted by age.
    package var cutoff: Timestamp?
    /// The topics that lose records.
    package var topics: Set<String> = []
    /// Partitions whose offsets, or whose size in tiered storage, could not be determined.
    var unknownCount = 0

    /// Describes the loss as a phrase that follows "deletes".
    package var text: String {
        guard unknownCount > 0 else { return knownText }
        let unknown =
            """
            an unknown number of records in \(counted(unknownCount, singular: "partition")) that cannot be \
            measured now
            """
        return records > 0 ? "\(knownText), and \(unknown)," : unknown
    }

    private var knownText: String {
        let place = topics.count == 1 ? topics.first.map { " in \($0.printable)" } ?? "" : " in \(topics.count) topics"
        guard records < totalRecords else {
            return (totalRecords == 1 ? "the only record" : "all \(totalRecords) records") + place
        }
        let age = cutoff.map { " (older than \(TimeExpression.text($0)))" } ?? ""
        return "up to \(records) of \(totalRecords) records\(age)\(place)"
    }

    static func += (left: inout RetentionLoss, right: RetentionLoss) {
        left.records += right.records
        left.totalRecords += right.totalRecords
        left.unknownCount += right.unknownCount
        left.cutoff = [left.cutoff, right.cutoff].compactMap(\.self).max()
        left.topics.formUnion(right.topics)
    }
}

extension BlockingClient {
    /// Returns the records that `changes` to a topic or broker configuration would delete, or nil if there are none.
    /// Broker errors are ignored, since the change itself will report them.
    package func retentionLoss(
        of resource: ConfigResource, by changes: [ConfigChange], now: Timestamp
    ) throws(ClientError) -> RetentionLoss? {
        do throws(ClientError) {
            var loss = RetentionLoss()
            for (retention, topics) in try topicsWithReducedRetention(resource, by: changes) {
                loss += try self.loss(of: topics, by: retention, now: now)
            }
            return loss.records > 0 || loss.unknownCount > 0 ? loss : nil
        } catch {
            if case .refused = error { return nil }
            throw error
        }
    }

    /// The topics whose retention time or size would shrink, grouped by their new retention.
    private func topicsWithReducedRetention(_ resource: ConfigResource, by changes: [ConfigChange]) throws(ClientError)
        -> [Retention:
        [String]]
    {
        switch resource {
        case .topic(let topic):
            guard changes.contains(where: { Retention.keys.contains($0.name) }) else { return [:] }
            let current = try values(of: resource)
            let next = Retention(current.merging(try newValues(changes, after: current)) { _, new in new })
            return next.isShorter(than: Retention(current)) ? [next: [topic]] : [:]
        case .broker(let node):
            guard changes.contains(where: { change in Retention.keys.contains { change.name == "log.\($0)" } }) else {
                return [:]
            }
            return try topicsWithReducedRetention(by: changes, of: node)
        default: return [:]
        }
    }

    /// The topics whose retention would shrink because they inherit the changed broker settings.
    private func topicsWithReducedRetention(by changes: [ConfigChange], of node: NodeId?) throws(ClientError)
        -> [Retention: [String]]
    {
        guard let described = node == nil ? try firstBroker : node else { return [:] }
        let entries: [ConfigEntry] = try perform { $0.describeConfigs(.broker(described), completion: $1) }
        // Config sources by precedence: per-broker (2), cluster-wide (3), then the static file and the default.
        let source: Int8 = node == nil ? 3 : 2
        var current: [String: String] = [:]
        var next: [String: String] = [:]
        for entry in entries {
            var layers = entry.valuesBySource.filter { $0.key >= source }
            current[entry.name] = layers.min { $0.key < $1.key }?.value
            for change in changes where change.name == entry.name {
                layers[source] = change.value(after: current[entry.name])
            }
            next[entry.name] = layers.min { $0.key < $1.key }?.value
        }
        let topics: [TopicInfo] = try perform { $0.listTopics(completion: $1) }
        var found: [Retention: [String]] = [:]
        for chunk in Admin.chunks(of: topics.map { ConfigResource.topic($0.name) }) {
            let settings: [String: [ConfigEntry]] = try perform {
                $0.configs(chunk, keys: Retention.keys.sorted(), completion: $1)
            }
            for (topic, entries) in settings {
                let overrides = entries.filter { $0.sourceName == "topic" }.values
                let retention = Retention(overrides, defaults: next)
                if retention.isShorter(than: Retention(overrides, defaults: current)) {
                    found[retention, default: []].append(topic)
                }
            }
        }
        return found
    }

    private var firstBroker: NodeId? {
        get throws(ClientError) {
            let cluster: ClusterDescription = try perform { $0.describeCluster(completion: $1) }
            return cluster.brokers.map(\.id).min()
        }
    }

    private func values(of resource: ConfigResource) throws(ClientError) -> [String: String] {
        try perform { $0.describeConfigs(resource, completion: $1) }.values
    }

    /// The values after the changes. A deleted setting falls back to the broker's value.
    private func newValues(_ changes: [ConfigChange], after current: [String: String]) throws(ClientError) -> [String:
        String]
    {
        var values: [String: String] = [:]
        for change in changes where Retention.keys.contains(change.name) {
            values[change.name] = change.value(after: current[change.name])
        }
        let removed = changes.filter { $0.operation == .delete && Retention.keys.contains($0.name) }.map(\.name)
        guard !removed.isEmpty, let broker = try firstBroker else { return values }
        let defaults = try self.values(of: .broker(broker))
        for key in removed { values[key] = Retention.brokerValue(of: key, in: defaults) }
        return values
    }

    private func loss(of topics: [String], by retention: Retention, now: Timestamp) throws(ClientError) -> RetentionLoss
    {
        let described: [TopicInfo] = try perform { $0.describeTopics(topics, completion: $1) }
        let partitions = described.flatMap(\.topicPartitions)
        // By default, brokers check retention every five minutes. Include records that will have expired by then.
        let nextCheck = now.milliseconds + 300_000
        let oldest = retention.time.map { Timestamp(milliseconds: max(0, nextCheck - $0)) }
        var found = try offsets(partitions.with([.start, .end]))
        // A timestamp lookup may wait for tiered storage, and old brokers do not support the local start offset.
        // Neither failure may block the change.
        let others: [OffsetSpec] = (oldest.map { [.time($0)] } ?? []) + (retention.bytes == nil ? [] : [.localStart])
        for spec in others {
            let result = call(within: .seconds(10)) {
                $0.listOffsets(partitions.with([spec]), readsCommitted: false, completion: $1)
            }
            found += (try? result.get()) ?? []
        }
        let sizes: [ReplicaSize] =
            retention.bytes == nil ? [] : call(within: .seconds(5)) { $0.sizes(of: described, completion: $1) }
        let offsets = Dictionary(grouping: found.filter { $0.error == nil }, by: \.partition)
        let bytes = Dictionary(sizes.map { ($0.partition, $0.bytes) }) { first, _ in first }
        var loss = RetentionLoss()
        for partition in partitions {
            func offset(_ spec: OffsetSpec) -> Int64? { offsets[partition]?.first { $0.spec == spec }?.offset.rawValue }
            guard let start = offset(.start), let end = offset(.end) else {
                loss.unknownCount += 1
                continue
            }
            guard end > start else { continue }
            loss.totalRecords += end - start
            let firstKept = oldest.map { offset(.time($0)) } ?? start
            // The reported size covers only the local disk, not tiered storage.
            guard let firstKept, offset(.localStart) ?? start <= start else {
                loss.unknownCount += 1
                continue
            }
            // A negative offset means that all records are older than the cutoff.
            let old = (firstKept < 0 ? end : firstKept) - start
            if old > 0 { loss.cutoff = oldest }
            let lost = max(old, retention.excess(of: bytes[partition] ?? 0, count: end - start))
            loss.records += lost
            if lost > 0 { loss.topics.insert(partition.topic) }
        }
        return loss
    }
}

extension ConfigChange {
    /// The result of applying this change to `current`, or nil if it deletes the setting.
    fileprivate func value(after current: String?) -> String? {
        let old = (current ?? "").split(separator: ",")
        let operands = (value ?? "").split(separator: ",")
        switch operation {
        case .set: return value
        case .delete: return nil
        case .append: return (old + operands).joined(separator: ",")
        case .subtract: return old.filter { !operands.contains($0) }.joined(separator: ",")
        }
    }
}

/// A topic's effective retention limits.
private struct Retention: Hashable {
    static let keys: Set<String> = ["cleanup.policy", "retention.ms", "retention.bytes"]

    /// The retention time in milliseconds and the retention size per partition. Nil means unlimited.
    let time: Int64?
    let bytes: Int64?

    init(_ values: [String: String]) {
        let deletes = values["cleanup.policy"]?.contains("delete") ?? true
        func limit(_ key: String) -> Int64? {
            deletes ? values[key].flatMap { Int64($0) }.flatMap { $0 < 0 ? nil : $0 } : nil
        }
        time = limit("retention.ms")
        bytes = limit("retention.bytes")
    }

    /// Combines a topic's overrides with the broker defaults.
    init(_ overrides: [String: String], defaults: [String: String]) {
        let inherited = Retention.keys.filter { overrides[$0] == nil }
        self.init(
            inherited.reduce(into: overrides) { values, key in
                values[key] = Retention.brokerValue(of: key, in: defaults)
            })
    }

    func isShorter(than other: Retention) -> Bool {
        time ?? .max < other.time ?? .max || bytes ?? .max < other.bytes ?? .max
    }

    /// Estimates how many of a partition's `count` records exceed the size limit.
    func excess(of size: Int64, count: Int64) -> Int64 {
        guard let bytes, size > bytes, size > 0 else { return 0 }
        return Int64((Double(count) * Double(size - bytes) / Double(size)).rounded(.up))
    }

    /// Returns the broker-level default for a topic setting.
    static func brokerValue(of key: String, in values: [String: String]) -> String? {
        let names = ["log.\(key)"] + (key == "retention.ms" ? ["log.retention.minutes", "log.retention.hours"] : [])
        let found = names.first { values[$0] != nil }
        guard let found, let value = values[found] else { return nil }
        let factor: Int64 = found.hasSuffix(".hours") ? 3_600_000 : found.hasSuffix(".minutes") ? 60_000 : 1
        guard factor > 1, let number = Int64(value), number >= 0 else { return value }
        return "\(number.multipliedReportingOverflow(by: factor).partialValue)"
    }
}
