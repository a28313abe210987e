// Which metrics clients shall push (KIP-714).

import Basics
import Environment
import WireProtocol

package struct MetricSubscription: Hashable, Sendable {
    package var name: String
    /// Prefixes of metric names, separated by commas; `*` for all.
    package var metrics: String
    package var interval: Duration
    /// Selects the clients, as in `client_id=shop-.*`; empty for all.
    package var match: String

    package init(name: String, metrics: String, interval: Duration, match: String) {
        (self.name, self.metrics, self.interval, self.match) = (name, metrics, interval, match)
    }
}

extension Admin {
    package func listSubscriptions(completion: @escaping (Result<[MetricSubscription], ClientError>) -> Void) {
        let request = ListConfigResourcesRequest { $0.resourceTypes = [ConfigResource.subscription("").type] }
        retrying(request, to: { _ in .any }, code: \.errorCode) { [self] result in
            guard case .success(let response) = result else { return completion(result.map { _ in [] }) }
            if let error = Self.error(response.errorCode, "the subscriptions", nil) { return completion(.failure(error)) }
            var missing = response.configResources.count
            var found: [MetricSubscription] = []
            guard missing > 0 else { return completion(.success([])) }
            for resource in response.configResources {
                describeConfigs(.subscription(resource.resourceName)) { result in
                    if case .success(let entries) = result { found.append(MetricSubscription(resource.resourceName, entries)) }
                    missing -= 1
                    if missing == 0 { completion(.success(found.sorted { $0.name < $1.name })) }
                }
            }
        }
    }

    /// Creates a subscription, or replaces the one with the same name.
    package func setSubscription(_ subscription: MetricSubscription, completion: @escaping (Result<Void, ClientError>) -> Void) {
        let changes = [
            ConfigChange("metrics", .set, subscription.metrics),
            ConfigChange("interval.ms", .set, "\(subscription.interval.wholeMilliseconds)"),
            subscription.match.isEmpty ? ConfigChange("match", .delete, nil) : ConfigChange("match", .set, subscription.match),
        ]
        alterConfigs(.subscription(subscription.name), changes, completion: completion)
    }

    package func deleteSubscription(_ name: String, completion: @escaping (Result<Void, ClientError>) -> Void) {
        let changes = ["metrics", "interval.ms", "match"].map { ConfigChange($0, .delete, nil) }
        alterConfigs(.subscription(name), changes, completion: completion)
    }
}

extension MetricSubscription {
    fileprivate init(_ name: String, _ entries: [ConfigEntry]) {
        func value(_ key: String) -> String { entries.first { $0.name == key }?.value ?? "" }
        self.init(
            name: name, metrics: value("metrics"), interval: .milliseconds(Int64(value("interval.ms")) ?? 0), match: value("match"))
    }
}
