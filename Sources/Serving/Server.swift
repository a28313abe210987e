// What a node has for Kafka's protocol: its listeners, the quotas of clients, and one `Shard` per event loop.

package import Basics
import ClusterImage
import Configuration
import Coordinators
package import Delays
package import Environment
import Groups
package import Listeners
package import Metadata
import Monitoring
import Quotas
package import Replicas
package import Security
package import Shares
package import Synchronization
package import Telemetry
import Transactions
package import WireProtocol

/// Any thread may call.
package final class Server: Sendable {
    package let node: NodeContext
    package let replicas: ReplicaService
    package let bucket: any Bucket
    let apis: ApiTable
    /// The logins of the listeners that have them, by name.
    let logins: [String: LoginRules]
    let sampleHistory = SampleHistory()
    /// The metrics that clients push.
    package let telemetry = Mutex(TelemetryTable())
    package let listeners: Listeners
    let groupDrivers: PerLoop<CoordinatorDriver<GroupCoordinator>>
    let transactionDrivers: PerLoop<CoordinatorDriver<TransactionCoordinator>>
    let shareLoops: ShareLoops
    let delayLoops: PerLoop<LoopDelays>
    let quotas: SharedQuotas
    /// The longest time that the quota of requests makes a client wait.
    let requestDelayMax: Duration
    private let shards: PerLoop<Shard>
    private let openAddresses = Mutex([SocketAddress]())

    package init(
        _ replicas: ReplicaService, _ listeners: Listeners, apis: ApiTable, logins: [String: LoginRules], bucket: any Bucket
    ) {
        self.bucket = bucket
        (node, self.replicas, self.listeners, self.apis, self.logins) = (replicas.node, replicas, listeners, apis, logins)
        let count = node.environment.loops.count
        (shards, shareLoops, delayLoops) = (PerLoop(count: count), ShareLoops(count: count), PerLoop(count: count))
        (groupDrivers, transactionDrivers) = (PerLoop(count: count), PerLoop(count: count))
        quotas = SharedQuotas(node.configuration.quotaWindow)
        requestDelayMax = .seconds(Int64(node.configuration.int("quota.window.size.seconds")))
    }

    /// Creates the shard of each loop; `completion` runs inside the controller's loop when all exist. `equip` gets the share groups
    /// and the delayed records of the loop of the queues.
    package func makeShards(
        equip: @escaping @Sendable (LocalShareGroups, LoopDelays) -> Void, _ completion: @escaping @Sendable () -> Void
    ) {
        let loops = node.environment.loops
        let limits = Limits(node.configuration, memory: node.environment.memoryBytes)
        let remaining = SharedCounter(loops.count)
        for loop in loops {
            loop.post {
                let shard = Shard(loop: loop, server: self, limits: limits)
                self.shards.set(shard, in: loop)
                if loop.index == loops.count - 1 { equip(shard.shares, shard.delays) }
                self.replicas.addViewer(Confined(shard.updateView, to: loop))
                if remaining.decrement() == 0 { self.node.controllerLoop.post(completion) }
            }
        }
    }

    /// The share groups in the loop of the queues.
    package var queueGroups: Confined<LocalShareGroups> { shareLoops.ofQueues }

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
                    name: listener.name, host: advertised.isEverywhere ? "localhost" : advertised.host,
                    port: advertised.port == 0 ? port : advertised.port, securityProtocol: listener.protocolId))
        }
        return endpoints
    }

    /// Opens the listener and returns its port.
    private func open(_ listener: Listener) throws(StartFailure) -> UInt16 {
        let (name, configuration) = (listener.name, node.configuration)
        let kind: ListenerKinds = configuration.controllerListenerNames.contains(name) ? .controller : .broker
        let isForBrokers = configuration.interBrokerListener == name && configuration.brokerListeners.count > 1
        let entrance = Entrance(
            name, for: kind == .controller ? .controllers : isForBrokers ? .brokers : .clients, closesIdleConnections: true
        ) {
            KafkaSession($0, self.shards[$0.owner.loop.index].value, kind)
        }
        let address = try listeners.open(
            entrance, as: kind == .controller ? .controller : .kafka, for: listener, at: configuration.address(of: listener),
            on: node.network(of: name))
        openAddresses.withLock { $0.append(address) }
        return address.port
    }

    /// Addresses of the open listeners, with their real ports.
    package var addresses: [SocketAddress] { openAddresses.withLock { $0 } }

    /// Calls `ask` inside each event loop, then `completion` inside one of them with all results, in any order.
    package func askShards<Value: Sendable>(
        _ ask: @escaping @Sendable (Shard) -> Value, _ completion: @escaping @Sendable ([Value]) -> Void
    ) {
        let shards = shards.all
        let results = ResultCollector<Value>(count: shards.count)
        for (index, shard) in shards.enumerated() {
            shard.confinement.post {
                if let all = results.set(ask(shard.value), at: index) { completion(all) }
            }
        }
    }

    // MARK: Stop

    /// Responds to all requests in flight and closes all connections; `completion` runs inside the controller's loop.
    package func close(_ completion: @escaping @Sendable () -> Void) {
        listeners.close()
        let shards = shards.all
        let remaining = SharedCounter(shards.count)
        for shard in shards {
            shard.confinement.post {
                shard.value.drain {
                    if remaining.decrement() == 0 { self.node.controllerLoop.post(completion) }
                }
            }
        }
    }
}
