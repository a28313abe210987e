// The replicas of a running node: applies each committed image to them, and runs their background work. `LocalReplicas`
// has the logs and their directories.
//
// A committed image is applied to the replicas on the pool, then every loop gets the view with them. One image is
// applied at a time.

package import Basics
package import ClusterImage
package import Configuration
import Environment
import Log
package import MetadataService
import Partitions
package import Peers
import Synchronization

/// Any thread may call, unless said otherwise.
package final class ReplicaService: Sendable {
    package let node: NodeContext
    package let local: LocalReplicas
    package let quotas: ReplicationQuotas
    /// Time that a follower may lag and stay in sync.
    package let maxReplicaLag: Duration
    package let inSyncChanges = InSyncChanges()
    let state: Mutex<State>

    struct State: Sendable {
        /// The newest view. All loops have it or get it soon.
        var view: ClusterView
        /// Each gets every view, in order.
        var viewers: [Confined<(ClusterView) -> Void>] = []
        var isApplying = false
        /// Images that arrived while another one was applied. They are applied together. Nil unless `isApplying`.
        var pendingView: PendingView?
        /// Sends changes of in-sync sets to the controller.
        var alterPartitionSender: Confined<AlterPartitionSender>?
        /// Checks whether other replicas have records that logs of this node lack.
        var incompleteLeaders: Confined<IncompleteLeaders>?
        /// Moves replicas between log directories.
        var moves: Confined<DirectoryMoves>?
        var peers: Confined<BrokerPeers>?
    }

    /// An image that waits until the earlier one is applied.
    struct PendingView: Sendable {
        /// Nil stands for the present image.
        var image: ClusterImage?
        var changedTopics = MetadataDriver.ChangedTopics()
        var completions: [Confined<() -> Void>] = []
    }

    package init(node: NodeContext, local: LocalReplicas, image: ClusterImage) {
        self.node = node
        self.local = local
        quotas = ReplicationQuotas(node.configuration)
        maxReplicaLag = .milliseconds(node.configuration[BrokerKeys.replicaLagTimeMaxMs])
        state = Mutex(State(view: ClusterView(image: image)))
    }

    package var view: ClusterView { state.withLock { $0.view } }
    /// The newest committed image. All loops have it or get it soon.
    package var image: ClusterImage { view.image }

    /// Calls `viewer` with each view from the next one on.
    package func addViewer(_ viewer: Confined<(ClusterView) -> Void>) { state.withLock { $0.viewers.append(viewer) } }

    /// Starts the parts that send requests to the controller. Inside its loop.
    package func connect(_ controller: ControllerClient) {
        let loop = node.controllerLoop
        let alterPartitionSender = Confined(
            AlterPartitionSender(controllerClient: controller, loop: loop, service: self), to: loop)
        let peers = node.makePeers(on: loop, clientId: "node-\(node.nodeId)") { [unowned self] in image }
        let incomplete = IncompleteLeaders(service: self, loop: loop, controllerClient: controller, peers: peers)
        let incompleteLeaders = Confined(incomplete, to: loop)
        let moves = Confined(DirectoryMoves(service: self, loop: loop), to: loop)
        let confinedPeers = Confined(peers, to: loop)
        state.withLock { state in
            state.peers = confinedPeers
            state.alterPartitionSender = alterPartitionSender
            state.incompleteLeaders = incompleteLeaders
            state.moves = moves
        }
    }

    /// Starts the background work. Inside the controller's loop, once the node serves.
    package func start() {
        sendDirectoryAssignments()
        let configuration = node.configuration
        node.every(.milliseconds(configuration[BrokerKeys.replicaHighWatermarkCheckpointIntervalMs])) {
            self.node.environment.pool.run { self.local.tryWritingCheckpoints() }
        }
        node.every(.milliseconds(configuration[BrokerKeys.producerIdExpirationCheckIntervalMs])) {
            self.expireProducers()
        }
        node.every(maxReplicaLag / 2) { self.proposeInSyncChanges() }
        node.every(.seconds(1)) { self.state.withLock { $0.incompleteLeaders }?.value.checkWaiting() }
        startDiskSpaceChecks()
        startMaintenance()
        startPendingDirectoryMoves()
    }

    private func expireProducers() {
        let limit = Duration.milliseconds(setting(BrokerKeys.producerIdExpirationMs))
        let now = local.maintenance.time()
        for replica in local.all() { replica.partition.log.expireProducers(at: now, after: limit) }
    }

    /// Connections to the other brokers for background work, in the controller's loop; nil before `connect`.
    package var peers: Confined<BrokerPeers>? { state.withLock { $0.peers } }

    /// Sends no further requests to other nodes. Inside the controller's loop.
    package func close() {
        state.withLock { $0.alterPartitionSender }?.value.close()
        peers?.value.close()
    }

    // MARK: Configuration

    /// The current value of a broker setting: this broker's dynamic value, else the cluster's, else the static one.
    package func setting<Value>(_ setting: Setting<Value>) -> Value {
        setting.parse(image.brokerSetting(setting.name, of: node.configuration.nodeId)) ?? node.configuration[setting]
    }

    // MARK: Metadata

    /// Applies a committed image. `completion` runs inside the controller's loop when all loops have its view. A newer
    /// image replaces one that still waits.
    package func publish(_ image: ClusterImage, touched: MetadataDriver.ChangedTopics, completion: @escaping () -> Void)
    {
        enqueueImage(
            PendingView(
                image: image, changedTopics: touched, completions: [Confined(completion, to: node.controllerLoop)]))
    }

    /// Applies the present image again, such as after a failure.
    package func reapplyImage() { enqueueImage(PendingView()) }

    private func enqueueImage(_ next: PendingView) {
        let isFirst = state.withLock { state in
            guard state.isApplying else {
                state.isApplying = true
                return true
            }
            var pending = state.pendingView ?? PendingView()
            pending.image = next.image ?? pending.image
            pending.changedTopics.formUnion(next.changedTopics)
            pending.completions += next.completions
            state.pendingView = pending
            return false
        }
        if isFirst { applyOnPool(next) }
    }

    private func applyOnPool(_ next: PendingView) {
        node.environment.pool.run {
            let before = self.view
            let view = self.local.apply(next.image ?? before.image, touched: next.changedTopics, before: before)
            let viewers = self.state.withLock { state in
                precondition(state.isApplying && state.view === before, "one image is applied at a time")
                state.view = view
                return state.viewers
            }
            // A change of brokers can change the in-sync sets of all partitions.
            let affected = before.image.brokers == view.image.brokers ? view.changed : nil
            let shared = SharedCounter(viewers.count)
            let loop = self.node.controllerLoop
            for viewer in viewers {
                viewer.confinement.post {
                    viewer.value(view)
                    guard shared.decrement() == 0 else { return }
                    loop.post { self.applied(affected, completions: next.completions) }
                }
            }
            if viewers.isEmpty { loop.post { self.applied(affected, completions: next.completions) } }
        }
    }

    private func applied(_ affected: Set<Uuid>?, completions: [Confined<() -> Void>]) {
        let next = state.withLock { state in
            precondition(state.isApplying, "the application of an image ends once")
            defer { state.pendingView = nil }
            state.isApplying = state.pendingView != nil
            return state.pendingView
        }
        if let next { applyOnPool(next) }
        sendDirectoryAssignments()
        proposeInSyncChanges(affected)
        for completion in completions { completion.value() }
    }

    /// Returns the inter-broker endpoint of `id`; nil if it is not registered or has none.
    func interBrokerEndpoint(of id: NodeId) -> BrokerImage.Endpoint? {
        image.brokers[id]?.endpoint(node.configuration.interBrokerListener)
    }
}
