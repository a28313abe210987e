// Manages client metrics subscriptions, which select the metrics that clients push (KIP-714).

import Basics
package import ClientCore
import KafkaProtocol

package struct MetricSubscription: Hashable, Sendable {
    package var name: String
    /// Prefixes of metric names, separated by commas; `*` for all.
    package var metrics: String
    package var interval: Duration
    /// Selects the clients, as in `client_id=shop-.*`; empty for all.
    package var match: String

    package init(name: String, metrics: String, interval: Duration, match: String) {
        self.name = name
        self.metrics = metrics
        self.interval = interval
        self.match = match
    }
}

extension Admin {
    package func listSubscriptions(completion: @escaping ResultHandler<[MetricSubscription]>) {
        let request = ListConfigResourcesRequest { $0.resourceTypes = [ConfigResource.subscription("").type] }
        let describe = { (listed: Result<[String], ClientError>) in
            guard case .success(let names) = listed else { return completion(listed.map { _ in [] }) }
            gatherAll(names, completion: sorting(by: \.name, completion: completion)) { name, done in
                describeConfigs(.subscription(name)) { result in
                    guard case .success(let entries) = result else { return done(.success([])) }
                    done(.success([MetricSubscription(name, entries: entries)]))
                }
            }
        }
        send(request, to: .any, retrying: \.errorCode, completion: describe) { response throws(ClientError) in
            try response.errorCode.check("the subscriptions")
            return response.configResources.map(\.resourceName)
        }
    }

    /// Creates a subscription, or replaces the one with the same name.
    package func setSubscription(_ subscription: MetricSubscription, completion: @escaping ResultHandler<Void>) {
        let changes = [
            ConfigChange("metrics", operation: .set, value: subscription.metrics),
            ConfigChange("interval.ms", operation: .set, value: "\(subscription.interval.wholeMilliseconds)"),
            subscription.match.isEmpty
                ? ConfigChange("match", operation: .delete, value: nil)
                : ConfigChange("match", operation: .set, value: subscription.match),
        ]
        alterConfigs(.subscription(subscription.name), changes: changes, completion: completion)
    }

    package func deleteSubscription(_ name: String, completion: @escaping ResultHandler<Void>) {
        let changes = ["metrics", "interval.ms", "match"].map { ConfigChange($0, operation: .delete, value: nil) }
        alterConfigs(.subscription(name), changes: changes, completion: completion)
    }
}

extension MetricSubscription {
    fileprivate init(_ name: String, entries: [ConfigEntry]) {
        func value(_ key: String) -> String { entries[key] ?? "" }
        self.init(
            name: name, metrics: value("metrics"), interval: .milliseconds(Int64(value("interval.ms")) ?? 0),
            match: value("match"))
    }
}
