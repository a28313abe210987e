// Client metrics subscriptions from the cluster metadata (KIP-714): which metrics to push, and how often. All
// subscriptions that match a client are combined.

import Basics
import Bytes
import ClusterImage
import Configuration
import Patterns

package struct TelemetrySubscriptions: Sendable {
    private struct Subscription: Hashable, Sendable {
        var metrics: [String]
        var interval: Int32
        var matches: [ClientMatch]
    }

    /// In milliseconds. Also the longest push interval that a client is given.
    private static let defaultInterval: Int32 = 300_000
    private static let wildcard = "*"

    private var subscriptions: [Subscription] = []
    /// The compiled regexes of all subscriptions, by source text. Invalid ones are omitted.
    private var patterns: [String: NamePattern] = [:]
    /// The last image's configurations, kept to detect changes cheaply.
    private var configurations = SharedDictionary<ConfigurationResource, [String: String]>()

    package init() {}

    /// Loads the subscriptions from `image` and returns whether they changed.
    mutating func update(_ image: ClusterImage) -> Bool {
        defer { configurations = image.configurations }
        guard image.configurations.changedKeys(since: configurations).contains(where: { $0.kind == .clientMetrics })
        else {
            return false
        }
        let matching = image.configurations.filter { $0.key.kind == .clientMetrics }.sorted { $0.key < $1.key }
        let newest = matching.map { _, settings in
            Subscription(
                metrics: splitList(settings["metrics"] ?? ""),
                interval: settings["interval.ms"].flatMap { Int32($0) } ?? TelemetrySubscriptions.defaultInterval,
                matches: splitList(settings["match"] ?? "").compactMap { ClientMatch($0) })
        }
        guard newest != subscriptions else { return false }
        let texts = Set(newest.flatMap(\.matches).map(\.expression))
        patterns = texts.reduce(into: [:]) { [patterns] found, text in
            found[text] = patterns[text] ?? (try? NamePattern(text))
        }
        subscriptions = newest
        return true
    }

    package var isEmpty: Bool { subscriptions.isEmpty }

    /// Validates the regexes in a `match` setting. Returns an error message, or nil if they are valid.
    package static func problem(withMatch text: String) -> String? {
        for entry in splitList(text) {
            guard let match = ClientMatch(entry) else { continue }
            do throws(PatternError) {
                _ = try NamePattern(match.expression)
            } catch {
                return """
                    '\(match.expression)' is not a valid regular expression: \(error.reason). Use \
                    ATTRIBUTE=EXPRESSION, such as client_id=shop-.*
                    """
            }
        }
        return nil
    }

    /// Combines the subscriptions that match `client`: the union of their metrics, and the shortest of their intervals
    /// and `defaultInterval`.
    func subscription(for client: TelemetryClient) -> ClientSubscription {
        // An invalid regex matches no client.
        let matching = subscriptions.filter { subscription in
            subscription.matches.allSatisfy {
                patterns[$0.expression]?.matches(client.value(of: $0.attribute)) ?? false
            }
        }
        let wanted = Set(matching.flatMap(\.metrics))
        let interval = matching.map(\.interval).reduce(TelemetrySubscriptions.defaultInterval, min)
        return ClientSubscription(
            metrics: wanted.contains(TelemetrySubscriptions.wildcard)
                ? [TelemetrySubscriptions.wildcard] : wanted.sorted(),
            interval: interval, client: client)
    }
}

/// The metrics that one client should push, and the interval.
struct ClientSubscription: Hashable, Sendable {
    /// Metric name prefixes. `*` matches all metrics.
    var metrics: [String]
    /// In milliseconds.
    var interval: Int32
    /// Changes with the metrics and the interval, and differs between clients.
    var id: Int32

    init(metrics: [String], interval: Int32, client: TelemetryClient) {
        self.metrics = metrics
        self.interval = interval
        let checksum = ByteSlice("\(metrics)\(interval)".utf8).crc32c()
        let instance = client.instance.high ^ client.instance.low
        id = Int32(truncatingIfNeeded: UInt64(checksum) ^ instance >> 32 ^ instance)
    }
}
