// The client as a library for Swift programs: `import MartletClient`. It works with Martlet and with Apache Kafka.
//
// The client works with callbacks on one event loop, which has a thread of its own. This module offers them as `async`
// calls, which any task may make. Producing is in `ClusterProducer`, consuming in `ClusterRecords` and `GroupMember`.

import Basics
import ClientCore
import Environment
import KafkaConnection
import KafkaProtocol
import Reactor
import Security

/// Why an operation failed.
public struct ClusterError: Error, Hashable, Sendable, CustomStringConvertible {
    /// A human-readable message.
    public let description: String
    /// The protocol's error code if a broker returned one: 3 for an unknown topic, 36 for a topic that exists already.
    public let code: Int?

    init(_ error: ClientError) {
        description = "\(error)"
        if case .refused(let refusal, _) = error { code = Int(refusal.rawValue) } else { code = nil }
    }

    init(_ description: String) {
        self.description = description
        code = nil
    }
}

/// A topic as the cluster describes it.
public struct TopicDescription: Hashable, Sendable {
    public let name: String
    public let partitionCount: Int
    public let replicationFactor: Int
}

/// A connection to a cluster. It closes when its last reference is released.
public final class Cluster: Sendable {
    private let real: RealEnvironment
    let loop: any EventLoop
    let client: Confined<ClusterClient>
    private let timeout: Duration

    /// Makes a client of the cluster that `bootstrap` names: a list of `host:port`, separated by commas. The client
    /// connects with the first request. Throws if the list is invalid, or if the system has no threads or file
    /// descriptors left.
    ///
    /// - Parameter timeout: limit of each administrative operation and metadata request.
    /// - Parameter security: properties of Kafka's clients or of librdkafka, such as `["security.protocol": "SSL",
    ///   "ssl.ca.location": "ca.pem"]`.
    public init(
        bootstrap: String, clientId: String = "martlet", timeout: Duration = .seconds(10),
        security: [String: String] = [:]
    ) async throws(ClusterError) {
        do {
            var settings = ClientSettings(bootstrap: try ClientSettings.addresses(bootstrap))
            settings.channel.clientId = clientId
            real = try RealEnvironment.make(loopCount: 1, poolThreads: 1)
            client = Confined(
                try SecurityProperties.secured(real.environment, properties: security), settings: settings)
        } catch {
            throw ClusterError("\(error)")
        }
        real.start()
        loop = real.environment.loops[0]
        self.timeout = timeout
    }

    deinit { real.stop() }

    /// Closes all connections. Requests in flight fail.
    public func close() { client.close() }

    /// Runs `body` inside the event loop and returns the result that `body` passes to its last argument.
    func request<Value: Sendable>(
        _ body: @escaping @Sendable (Admin, @escaping ResultHandler<Value>) -> Void
    ) async throws(ClusterError) -> Value {
        try await loop.result { [client, timeout] done in body(Admin(client.value, timeout: timeout), done) }
    }

    /// Makes a producer on this connection.
    func makeProducer(_ settings: ProducerSettings) async -> Confined<Producer> {
        await loop.value { [client] done in
            done(Confined(Producer(client.value, settings: settings), to: client.confinement))
        }
    }

    // MARK: Topics

    /// All topics, sorted by name.
    public func topics() async throws(ClusterError) -> [TopicDescription] {
        let found: [TopicInfo] = try await request { $0.listTopics(completion: $1) }
        return found.map { topic in
            TopicDescription(
                name: topic.name, partitionCount: topic.partitions.count,
                replicationFactor: topic.partitions.first?.replicas.count ?? 0)
        }
    }

    /// Creates a topic. The broker's defaults replace a count that is nil. If the topic exists already, the call throws
    /// code 36, or changes nothing if `ifNotExists` is true.
    public func createTopic(
        _ name: String, partitions: Int? = nil, replicationFactor: Int? = nil, configuration: [String: String] = [:],
        ifNotExists: Bool = false
    ) async throws(ClusterError) {
        let outcomes: [Admin.Outcome] = try await request { admin, done in
            var topic = NewTopic(name)
            topic.partitions = partitions.map { Int32(clamping: $0) } ?? -1
            topic.replicationFactor = replicationFactor.map { Int16(clamping: $0) } ?? -1
            topic.configs = configuration.sorted { $0.key < $1.key }.map { ($0.key, $0.value) }
            admin.createTopics([topic], completion: done)
        }
        guard let error = outcomes.first?.error else { return }
        if case .refused(.topicAlreadyExists, _) = error, ifNotExists { return }
        throw ClusterError(error)
    }

    /// Deletes a topic with all its records. Throws code 3 if there is no such topic.
    public func deleteTopic(_ name: String) async throws(ClusterError) {
        let outcomes: [Admin.Outcome] = try await request { $0.deleteTopics([name], completion: $1) }
        if let error = outcomes.first?.error { throw ClusterError(error) }
    }
}

extension Confinement {
    /// Runs `body` inside the event loop, and returns what it passes to its argument, which it must call once.
    func value<Value: Sendable>(_ body: @escaping @Sendable (@escaping (Value) -> Void) -> Void) async -> Value {
        await withCheckedContinuation { continuation in post { body { continuation.resume(returning: $0) } } }
    }

    /// Runs an operation inside the event loop, and returns its value or throws its error.
    func result<Value: Sendable>(
        _ body: @escaping @Sendable (@escaping ResultHandler<Value>) -> Void
    ) async throws(ClusterError) -> Value { try await value(body).mapError(ClusterError.init).get() }
}
