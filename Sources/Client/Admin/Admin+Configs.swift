// Configurations of topics, brokers and groups.

package import Basics
import WireProtocol

/// The owner of a configuration. `type` is the number in the protocol.
package enum ConfigResource: Hashable, Sendable {
    case topic(String)
    /// Nil means the default of all brokers.
    case broker(NodeId?)
    case group(String)
    /// The metrics of a Martlet broker.
    case metrics(NodeId)
    /// The unfinished records of a share group in the partitions that a Martlet broker leads.
    case shareRecords(String, NodeId)
    /// The clients that push metrics to a Martlet broker, or the metrics of one by its instance id.
    case clientMetrics(String, NodeId)
    /// The connections of a Martlet broker.
    case connections(NodeId)
    /// The recent changes of the cluster, from a Martlet broker.
    case events(NodeId)
    /// The recent requests that a Martlet broker rejected since a client lacked a right.
    case rejections(NodeId)
    /// The open ports of a Martlet broker.
    case ports(NodeId)
    /// Which metrics clients shall push, by the name of the subscription.
    case subscription(String)
    /// A request of the management API of AMQP, by its method and target.
    case amqp(String)
    /// A list or a description in the bucket, from any Martlet broker.
    case bucket(String)
    /// The plan of the balance, from a Martlet broker.
    case balance(NodeId)

    package var type: Int8 {
        switch self {
        case .topic: 2
        case .broker: 4
        case .group: 32
        case .metrics: DescribeConfigsRequest.metricsType
        case .shareRecords: DescribeConfigsRequest.shareRecordsType
        case .clientMetrics: DescribeConfigsRequest.clientMetricsType
        case .connections: DescribeConfigsRequest.connectionsType
        case .events: DescribeConfigsRequest.eventsType
        case .rejections: DescribeConfigsRequest.rejectionsType
        case .ports: DescribeConfigsRequest.portsType
        case .subscription: 16
        case .amqp: DescribeConfigsRequest.amqpType
        case .bucket: DescribeConfigsRequest.bucketType
        case .balance: DescribeConfigsRequest.balanceType
        }
    }

    package var name: String {
        switch self {
        case .topic(let name), .group(let name), .shareRecords(let name, _), .clientMetrics(let name, _), .subscription(let name),
            .amqp(let name), .bucket(let name):
            name
        case .broker(let id): id.map { "\($0)" } ?? ""
        case .metrics(let id), .connections(let id), .events(let id), .rejections(let id), .ports(let id): "\(id)"
        case .balance: ""
        }
    }

    /// The name in messages.
    package var title: String {
        switch self {
        case .topic(let name): "topic '\(name)'"
        case .group(let name), .shareRecords(let name, _): "group '\(name)'"
        case .broker(nil): "the default of all brokers"
        case .broker(let id?), .metrics(let id), .clientMetrics(_, let id), .connections(let id), .events(let id),
            .rejections(let id), .ports(let id):
            "broker \(id)"
        case .subscription(let name): "subscription '\(name)'"
        case .amqp: "the definitions of AMQP"
        case .bucket: "the bucket"
        case .balance: "the balance of the cluster"
        }
    }

    /// The broker that must handle the request: for its own configuration that broker, else any.
    var destination: Destination {
        switch self {
        case .broker(let id?), .metrics(let id), .shareRecords(_, let id), .clientMetrics(_, let id), .connections(let id),
            .events(let id), .rejections(let id), .ports(let id), .balance(let id):
            .node(id)
        case .topic, .group, .broker, .subscription, .amqp, .bucket: .any
        }
    }
}

/// An entry of a configuration.
package struct ConfigEntry: Hashable, Sendable {
    package var name: String
    /// Nil for passwords and for keys without a value.
    package var value: String?
    package var isReadOnly: Bool
    package var isSensitive: Bool
    /// The source in the protocol, which `sourceName` explains; -1 if unknown.
    package var source: Int8
    /// The values that the key has in each source, also those that another one hides.
    package var layers: [Int8: String] = [:]

    /// The source as a word.
    package var sourceName: String {
        switch source {
        case 1: "topic"
        case 2: "broker"
        case 3: "cluster"
        case 4: "static"
        case 5: "default"
        case 6: "logger"
        case 7: "client-metrics"
        case 8: "group"
        default: "unknown"
        }
    }
}

extension [ConfigEntry] {
    /// The value of a key; nil if it has none.
    package subscript(key: String) -> String? { first { $0.name == key }?.value }

    /// The values by their keys. Keys without a value are left out.
    package var values: [String: String] {
        Dictionary(compactMap { entry in entry.value.map { (entry.name, $0) } }) { first, _ in first }
    }
}

/// A change of a configuration entry.
package struct ConfigChange: Hashable, Sendable {
    package enum Operation: Int8, Sendable {
        case set = 0
        case delete = 1
        case append = 2
        case subtract = 3
    }

    package var name: String
    package var operation: Operation
    package var value: String?

    package init(_ name: String, _ operation: Operation, _ value: String?) {
        self.name = name
        self.operation = operation
        self.value = value
    }
}

extension Admin {
    /// Splits the owners of configurations into parts that one request may name.
    package static func parts<Owner>(of owners: [Owner]) -> [[Owner]] {
        stride(from: 0, to: owners.count, by: 500).map { Array(owners[$0...].prefix(500)) }
    }

    /// Returns the entry `key` of several topics or groups by their names. Those without a value are left out.
    package func configs(_ owners: [ConfigResource], key: String, completion: @escaping ResultHandler<[String: String]>) {
        configs(owners, keys: [key]) { result in
            completion(result.map { found in found.compactMapValues { $0.first?.value } })
        }
    }

    /// Returns the entries `keys` of several topics or groups by their names; all entries without `keys`. All owners must be of one broker.
    package func configs(
        _ owners: [ConfigResource], keys: [String]?, completion: @escaping ResultHandler<[String: [ConfigEntry]]>
    ) {
        guard !owners.isEmpty else { return completion(.success([:])) }
        let request = DescribeConfigsRequest(owners.map { ($0.type, $0.name) }, keys: keys)
        send(request, to: owners[0].destination, retrying: \.results.first?.errorCode, completion: completion) { response in
            Dictionary(response.results.map { ($0.resourceName, Self.entries($0)) }) { first, _ in first }
        }
    }

    /// Returns the entries of a resource, sorted by name.
    package func describeConfigs(_ resource: ConfigResource, completion: @escaping ResultHandler<[ConfigEntry]>) {
        guard DescribeConfigsRequest.martletTypes.contains(resource.type), case .node(let node) = resource.destination else {
            return requestConfigs(resource, completion: completion)
        }
        runsKafka(node) { result in
            switch result {
            case .failure(let error): completion(.failure(error))
            case .success(true): completion(.failure(.refused(.invalidRequest, "broker \(node) runs Apache Kafka")))
            case .success(false): requestConfigs(resource, completion: completion)
            }
        }
    }

    private func requestConfigs(_ resource: ConfigResource, completion: @escaping ResultHandler<[ConfigEntry]>) {
        var request = DescribeConfigsRequest([(resource.type, resource.name)])
        request.includeSynonyms = true
        let code = { (response: DescribeConfigsResponse) in
            Self.retriable(response.results.prefix(1).map(\.errorCode), but: .unknownTopicOrPartition)
        }
        send(request, to: resource.destination, retrying: code, completion: completion) { response throws(ClientError) in
            guard let item = response.results.first else { return [] }
            try item.errorCode.check(resource.title, item.errorMessage)
            return Self.entries(item)
        }
    }

    private static func entries(_ item: DescribeConfigsResponse.DescribeConfigsResult) -> [ConfigEntry] {
        item.configs.map { config in
            var entry = ConfigEntry(
                name: config.name, value: config.value, isReadOnly: config.readOnly, isSensitive: config.isSensitive,
                source: config.configSource)
            for layer in config.synonyms where layer.name == config.name { entry.layers[layer.source] = layer.value }
            return entry
        }.sorted { $0.name < $1.name }
    }

    /// Changes entries of a resource. The request goes to the broker that owns the resource, unless `destination` names another.
    package func alterConfigs(
        _ resource: ConfigResource, _ changes: [ConfigChange], validateOnly: Bool = false,
        by destination: Destination? = nil,
        completion: @escaping ResultHandler<Void>
    ) {
        let request = IncrementalAlterConfigsRequest {
            $0.validateOnly = validateOnly
            $0.resources = [
                IncrementalAlterConfigsRequest.AlterConfigsResource {
                    $0.resourceType = resource.type
                    $0.resourceName = resource.name
                    $0.configs = changes.map { change in
                        IncrementalAlterConfigsRequest.AlterableConfig {
                            $0.name = change.name
                            $0.configOperation = change.operation.rawValue
                            $0.value = change.value
                        }
                    }
                }
            ]
        }
        let code = { (response: IncrementalAlterConfigsResponse) in
            Self.retriable(response.responses.prefix(1).map(\.errorCode), but: .unknownTopicOrPartition)
        }
        send(request, to: destination ?? resource.destination, retrying: code, completion: completion) {
            response throws(ClientError) in
            let item = response.responses.first
            try (item?.errorCode ?? .unknownServerError).check(resource.title, item?.errorMessage)
        }
    }
}

extension DescribeConfigsRequest {
    /// Asks for `keys` of each resource; for all entries without them.
    package init(_ resources: [(type: Int8, name: String)], keys: [String]? = nil) {
        self.init()
        self.resources = resources.map { type, name in
            DescribeConfigsResource { ($0.resourceType, $0.resourceName, $0.configurationKeys) = (type, name, keys) }
        }
    }
}
