// A node's Kafka protocol server: its listeners, client quotas, and one `Shard` of broker state per event loop.

import Basics
import Bytes
package import ClientTelemetry
import ClusterImage
import Configuration
import CoordinatorRuntime
import DelayedDelivery
package import Environment
import Groups
package import KafkaProtocol
package import Listeners
package import MetadataService
import Mirroring
import Monitoring
package import Quotas
package import ReplicaManagement
package import Security
package import ShareGroups
package import Synchronization
import Transactions

/// Thread-safe.
package final class Server: Sendable {
    package let node: NodeContext
    package let replicas: ReplicaService
    /// The object store for tiered storage.
    package let bucket: any Bucket
    let apis: ApiTable
    /// The SASL configuration by listener name.
    let saslSettings: [String: SaslListenerSettings]
    let sampleHistory = SampleHistory()
    package let history = HistoryRecorder()
    /// The metrics that clients push.
    package let telemetry = Mutex(TelemetryTable())
    package let listeners: Listeners
    let groupDrivers: PerLoop<CoordinatorDriver<GroupCoordinator>>
    let transactionDrivers: PerLoop<CoordinatorDriver<TransactionCoordinator>>
    package let shareLoops: ShareLoops
    let delayLoops: PerLoop<LoopDelays>
    let mirrorThrottles = MirrorThrottles()
    package let quotas: SharedQuotas
    /// The maximum throttle time under the request quota.
    let maxRequestDelay: Duration
    private let shards: PerLoop<Shard>
    private let openAddresses = Mutex([SocketAddress]())

    package init(
        _ replicas: ReplicaService, listeners: Listeners, apis: ApiTable, saslSettings: [String: SaslListenerSettings],
        bucket: any Bucket
    ) {
        self.bucket = bucket
        node = replicas.node
        self.replicas = replicas
        self.listeners = listeners
        self.apis = apis
        self.saslSettings = saslSettings
        let count = node.environment.loops.count
        shards = PerLoop(count: count)
        shareLoops = ShareLoops(count: count)
        delayLoops = PerLoop(count: count)
        groupDrivers = PerLoop(count: count)
        transactionDrivers = PerLoop(count: count)
        quotas = SharedQuotas(node.configuration.quotaWindow)
        maxRequestDelay = .seconds(node.configuration[BrokerKeys.quotaWindowSizeSeconds])
    }

    /// Creates each loop's shard, then runs `completion` on the controller's loop. `configureLoop` runs on each loop.
    package func makeShards(
        configureLoop: @escaping @Sendable (Shard) -> Void,
        completion: @escaping @Sendable () -> Void
    ) {
        let loops = node.environment.loops
        let limits = Limits(node.configuration, memory: node.environment.memoryBytes)
        let remaining = SharedCounter(loops.count)
        for loop in loops {
            loop.post {
                let shard = Shard(loop: loop, server: self, limits: limits)
                self.shards.set(shard, in: loop)
                configureLoop(shard)
                self.replicas.addViewObserver(Confined(shard.updateView, to: loop))
                if remaining.decrement() == 0 { self.node.controllerLoop.post(completion) }
            }
        }
    }

    // MARK: Listening

    /// Opens all listeners and returns the advertised endpoints of those for clients.
    package func listen() throws(StartFailure) -> [RegisterBrokerRecord.BrokerEndpoint] {
        let configuration = node.configuration
        for listener in configuration.listeners where configuration.controllerListenerNames.contains(listener.name) {
            _ = try open(listener)
        }
        var endpoints: [RegisterBrokerRecord.BrokerEndpoint] = []
        for listener in configuration.brokerListeners {
            let port = try open(listener)
            let advertised = configuration.brokerEndpoints.first { $0.name == listener.name } ?? listener
            endpoints.append(
                RegisterBrokerRecord.BrokerEndpoint(
                    name: listener.name, host: advertised.isWildcard ? "localhost" : advertised.host,
                    port: advertised.port == 0 ? port : advertised.port, securityProtocol: listener.protocolId))
        }
        return endpoints
    }

    /// Opens the listener and returns its port.
    private func open(_ listener: Listener) throws(StartFailure) -> UInt16 {
        let name = listener.name
        let configuration = node.configuration
        let kind: ListenerKinds = configuration.controllerListenerNames.contains(name) ? .controller : .broker
        let isForBrokers = configuration.interBrokerListener == name && configuration.brokerListeners.count > 1
        let descriptor = ListenerDescriptor(
            name, for: kind == .controller ? .controllers : isForBrokers ? .brokers : .clients,
            closesIdleConnections: true,
            explainQuorumWait: { $0.start(QuorumWaitResponder($0, shard: self.shards[$0.loop.index].value)) }
        ) {
            KafkaSession($0, shard: self.shards[$0.owner.loop.index].value, kind: kind)
        }
        let address = try listeners.open(
            descriptor, as: kind == .controller ? .controller : .kafka, for: listener,
            at: configuration.address(of: listener), on: node.network(of: name))
        openAddresses.withLock { $0.append(address) }
        return address.port
    }

    /// The addresses of the open listeners, with the ports actually bound.
    package var addresses: [SocketAddress] { openAddresses.withLock { $0 } }

    /// Runs `query` on each event loop, then `completion` on one of them with all results.
    package func queryShards<Value: Sendable>(
        _ query: @escaping @Sendable (Shard) -> Value, completion: @escaping @Sendable ([Value]) -> Void
    ) {
        let shards = shards.all
        let results = ResultCollector<Value>(count: shards.count)
        for (index, shard) in shards.enumerated() {
            shard.confinement.post {
                if let all = results.set(query(shard.value), at: index) { completion(all) }
            }
        }
    }

    /// Runs `work` on the first event loop.
    package func runOnFirstShard(_ work: @escaping @Sendable (Shard) -> Void) {
        let shard = shards[0]
        shard.confinement.post { work(shard.value) }
    }

    // MARK: Shutdown

    /// Responds to all requests in flight and closes all connections; `completion` runs inside the controller's loop.
    package func close(_ completion: @escaping @Sendable () -> Void) {
        listeners.close()
        runOnAllShards { shard, done in
            shard.drain(done)
        } completion: {
            self.runOnAllShards({ $0.closeServices($1) }, completion: completion)
        }
    }

    private func runOnAllShards(
        _ step: @escaping @Sendable (Shard, @escaping () -> Void) -> Void, completion: @escaping @Sendable () -> Void
    ) {
        let shards = shards.all
        let remaining = SharedCounter(shards.count)
        for shard in shards {
            shard.confinement.post {
                step(shard.value) {
                    if remaining.decrement() == 0 { self.node.controllerLoop.post(completion) }
                }
            }
        }
    }
}
