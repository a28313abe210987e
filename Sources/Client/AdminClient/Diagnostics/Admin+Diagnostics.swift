// Martlet-specific diagnostic queries (Docs/decisions/0006): connections, pushed client metrics, cluster events and
// authorization failures.

package import Basics
package import ClientCore
import KafkaProtocol

/// A connection from a client or another node.
package struct ConnectionInfo: Hashable, Sendable {
    package var broker: NodeId
    package var number: UInt64
    /// Empty if the client has not sent it.
    package var clientId = ""
    package var software = ""
    package var principal = ""
    package var address = ""
    package var listener = ""
    package var age: Duration = .zero
    /// Time since the last request or response.
    package var idleTime: Duration = .zero
    /// The remaining quota throttle time, or nil if the client is not throttled.
    package var throttleTime: Duration?
    /// Bytes per second that the broker receives and sends on this connection. Nil from older releases.
    package var receiveRate: Int64?
    package var sendRate: Int64?
}

/// A client that pushes metrics (KIP-714).
package struct TelemetryClientInfo: Hashable, Sendable {
    /// A metric value from the client's last push.
    package struct Metric: Hashable, Sendable {
        package var name: String
        package var labels: String
        package var value: Double
    }

    package var broker: NodeId
    package var instance: String
    package var clientId = ""
    package var software = ""
    package var address = ""
    /// The time between two pushes.
    package var interval: Duration = .zero
    /// Nil before the first push.
    package var pushedAt: Timestamp?
    /// Filled in only by `describeTelemetryClient`.
    package var metrics: [Metric] = []
}

/// A cluster change that resulted from one controller decision.
package struct ClusterEventInfo: Hashable, Sendable {
    package var time: Timestamp
    /// An identifier such as `leader-elected`.
    package var kind: String
    package var detail: String
    /// The number of changed objects. `subjects` names the first of them.
    package var count: Int
    package var subjects: String
    /// The new value of a setting. Empty if the setting is sensitive or the broker does not report the value.
    package var value: String
}

/// Requests that a broker denied because the client lacked a permission.
package struct RejectionInfo: Hashable, Sendable {
    /// The time of the most recent denial.
    package var time: Timestamp
    package var principal: String
    package var operation: String
    package var type: String
    package var name: String
    package var host: String
    package var count: Int
}

extension Admin {
    /// Requests a Martlet-specific config resource from every broker and concatenates the items that `read` extracts,
    /// in broker order. Skips unresponsive brokers and Apache Kafka brokers. Fails if the client is not authorized.
    func queryDiagnostics<Item>(
        of resource: @escaping (NodeId) -> ConfigResource, completion: @escaping ResultHandler<[Item]>,
        read: @escaping ([ConfigEntry], NodeId) -> [Item]
    ) {
        let join = { (result: Result<[(NodeId, [ConfigEntry])], ClientError>) in
            completion(
                result.map { parts in parts.sorted { $0.0 < $1.0 }.flatMap { broker, entries in read(entries, broker) }
                })
        }
        withMetadata(orFail: completion) { metadata in
            gatherAll(metadata.brokers.map(\.id), completion: join) { broker, done in
                describeConfigs(resource(broker)) { result in
                    if case .failure(let error) = result, !error.isAuthorizationFailure { return done(.success([])) }
                    done(result.map { [(broker, $0)] })
                }
            }
        }
    }

    /// Returns the connections of all brokers.
    package func listConnections(completion: @escaping ResultHandler<[ConnectionInfo]>) {
        queryDiagnostics(of: ConfigResource.connections, completion: completion) { entries, broker in
            entries.compactMap { ConnectionInfo(broker, entry: $0) }
        }
    }

    /// Closes a connection. The client may reconnect.
    package func closeConnection(_ number: UInt64, of broker: NodeId, completion: @escaping ResultHandler<Void>) {
        alterConfigs(
            .connections(broker), changes: [ConfigChange("connection.\(number)", operation: .delete, value: nil)],
            completion: completion)
    }

    /// Returns the recent rejections of all brokers, newest first.
    package func listRejections(completion: @escaping ResultHandler<[RejectionInfo]>) {
        let sort = { (result: Result<[RejectionInfo], ClientError>) in
            completion(result.map { $0.sorted { $0.time > $1.time } })
        }
        queryDiagnostics(of: ConfigResource.rejections, completion: sort) { entries, _ in
            entries.compactMap(RejectionInfo.init)
        }
    }

    /// Returns the clients that push metrics to any broker.
    package func listTelemetryClients(completion: @escaping ResultHandler<[TelemetryClientInfo]>) {
        queryDiagnostics(of: { .clientMetrics("", $0) }, completion: completion, read: TelemetryClientInfo.parse)
    }

    /// Returns a client with the metrics of its last push; nil if the broker does not know it.
    package func describeTelemetryClient(
        _ instance: String, at broker: NodeId, completion: @escaping ResultHandler<TelemetryClientInfo?>
    ) {
        describeConfigs(.clientMetrics(instance, broker)) { result in
            completion(result.map { TelemetryClientInfo.parse($0, at: broker).first })
        }
    }

    /// Returns recent cluster events, newest first. Queries only one broker, because all brokers replay the same
    /// metadata log.
    package func recentEvents(completion: @escaping ResultHandler<[ClusterEventInfo]>) {
        withMetadata(orFail: completion) { metadata in
            guard let broker = metadata.brokers.first else { return completion(.success([])) }
            describeConfigs(.events(broker.id)) { completion($0.map(ClusterEventInfo.parse)) }
        }
    }
}

extension ConfigEntry {
    /// Parses an entry named "NAME.ID" into its ID and value fields. Returns nil if the prefix is not `name` or the
    /// value has fewer than `minCount` fields.
    fileprivate func parts(of name: String, minCount: Int) -> (id: String, parts: [String])? {
        let parts = DiagnosticRpc.fields(of: value)
        guard self.name.hasPrefix("\(name)."), parts.count >= minCount else { return nil }
        return (String(self.name.dropFirst(name.count + 1)), parts)
    }
}

extension ConnectionInfo {
    fileprivate init?(_ broker: NodeId, entry: ConfigEntry) {
        guard let (id, parts) = entry.parts(of: "connection", minCount: 9), let number = UInt64(id) else { return nil }
        self.init(broker: broker, number: number)
        clientId = parts[0]
        software = parts[2].isEmpty ? parts[1] : "\(parts[1]) \(parts[2])"
        principal = parts[3]
        address = parts[4]
        listener = parts[5]
        age = .milliseconds(Int64(parts[6]) ?? 0)
        idleTime = .milliseconds(Int64(parts[7]) ?? 0)
        throttleTime = Int64(parts[8]).map { .milliseconds($0) }
        if parts.count > 10 {
            receiveRate = Int64(parts[9])
            sendRate = Int64(parts[10])
        }
    }
}

extension RejectionInfo {
    fileprivate init?(_ entry: ConfigEntry) {
        guard let (_, parts) = entry.parts(of: "rejection", minCount: 7), let time = Int64(parts[0]) else { return nil }
        self.init(
            time: Timestamp(milliseconds: time), principal: parts[1], operation: parts[2], type: parts[3],
            name: parts[4], host: parts[5], count: Int(parts[6]) ?? 1)
    }
}

extension TelemetryClientInfo {
    fileprivate static func parse(_ entries: [ConfigEntry], at broker: NodeId) -> [TelemetryClientInfo] {
        var clients = entries.compactMap { entry -> TelemetryClientInfo? in
            guard let (id, parts) = entry.parts(of: "client", minCount: 6) else { return nil }
            return TelemetryClientInfo(
                broker: broker, instance: id, clientId: parts[0], software: "\(parts[1]) \(parts[2])",
                address: parts[3], interval: .milliseconds(Int64(parts[4]) ?? 0),
                pushedAt: Int64(parts[5]).map { Timestamp(milliseconds: $0) })
        }
        let metrics = entries.compactMap { entry -> Metric? in
            guard let (_, parts) = entry.parts(of: "value", minCount: 3), let value = Double(parts[2]) else {
                return nil
            }
            return Metric(name: parts[0], labels: parts[1], value: value)
        }
        if clients.count == 1 { clients[0].metrics = metrics.sorted { ($0.name, $0.labels) < ($1.name, $1.labels) } }
        return clients
    }
}

extension ClusterEventInfo {
    fileprivate static func parse(_ entries: [ConfigEntry]) -> [ClusterEventInfo] {
        let found = entries.compactMap { entry -> (Int, ClusterEventInfo)? in
            guard let (id, parts) = entry.parts(of: "event", minCount: 5), let number = Int(id),
                let time = Int64(parts[0])
            else {
                return nil
            }
            return (
                number,
                ClusterEventInfo(
                    time: Timestamp(milliseconds: time), kind: parts[1], detail: parts[2], count: Int(parts[3]) ?? 1,
                    subjects: parts[4], value: parts.count > 5 ? parts[5] : "")
            )
        }
        return found.sorted { $0.0 < $1.0 }.map(\.1)
    }
}
