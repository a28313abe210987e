// The coordinators of the stored states of share partitions. The room `Sharing` has the handlers of the requests for them.

import Basics
import Configuration
package import Coordination
import Environment
package import Groups
import Log
import Metadata
import Records
package import Replicas
import Replication
package import Shares

typealias ShareStateDriver = CoordinatorDriver<ShareStateCoordinator>

extension ShareStateCoordinator: ServedCore {
    static var topic: CoordinatorTopic { .shares }
    static func driver(of shard: Shard) -> ShareStateDriver { shard.shares }
}

extension CoordinatorKind<ShareStateCoordinator> {
    static func shares(_ node: NodeConfiguration) -> CoordinatorKind {
        var settings = ShareStateSettings()
        settings.updatesPerSnapshot = node.int("share.coordinator.snapshot.update.records.per.snapshot")
        settings.snapshotInterval = .milliseconds(Int64(node.int("share.coordinator.cold.partition.snapshot.interval.ms")))
        settings.pruneInterval = .milliseconds(Int64(node.int("share.coordinator.state.topic.prune.interval.ms")))
        let fixed = settings
        let current = { @Sendable (view: ClusterView) in
            var settings = fixed
            let topic = view.topic(CoordinatorTopic.shares.name)
            settings.recordBytesMax = topic?.configuration.messageBytesMax ?? settings.recordBytesMax
            return settings
        }
        return CoordinatorKind(
            topic: CoordinatorTopic.shares.name,
            compression: CompressionType(rawValue: node.int("share.coordinator.state.topic.compression.codec")) ?? .none,
            batchBytesMax: { current($0).recordBytesMax },
            commitTimeout: .milliseconds(Int64(node.int("share.coordinator.write.timeout.ms"))),
            makeCore: { ShareStateCoordinator(current($0)) },
            updateView: { core, view, moment in
                core.settings = current(view)
                return core.removeTopics(moment) { view.topic($0) == nil }
            })
    }
}

extension Shard {
    /// Does what a coordinator of this loop asks for.
    func perform(_ effect: ShareStateEffect, of term: CoordinatorTerm) {
        guard case .prune(let offset) = effect, let replica = shares.replica(term) else { return }
        let logger = logger
        node.environment.pool.run {
            do throws(StorageError) {
                // The recovery point must not lie below the new log start offset.
                try replica.log.sync()
                replica.log.advanceStart(to: offset)
            } catch {
                logger.warning("coordinator", "cannot sync the log of share states to prune it", [("reason", "\(error)")])
            }
        }
    }

    // MARK: For the room `Sharing`

    /// The topic of the states; nil if there is none.
    package var shareStateTopic: TopicView? { view.topic(CoordinatorTopic.shares.name) }

    package func makeShareStateTopic(then: @escaping () -> Void) { createIfMissing(.shares, then: then) }

    /// The partition of `shareStateTopic` that has the state of `key`.
    package func statePartition(of key: SharePartitionKey) -> Int32? { coordinatorPartition(of: key.description, .shares) }

    /// Runs `decide` on the coordinator of a state.
    package func askStateCoordinator(
        _ key: SharePartitionKey,
        _ decide: @escaping @Sendable (inout ShareStateCoordinator, ReplyToken, Moment) -> ShareStateResult,
        then: @escaping (Result<ShareStateReply, CoordinatorError>) -> Void
    ) {
        guard let partition = statePartition(of: key) else { return then(.failure(.notCoordinator)) }
        runOnCoordinator(ShareStateCoordinator.self, partition, decide, then: then)
    }

    /// Runs `decide` on the coordinator of a group.
    package func askGroupCoordinator(
        _ groupId: String, _ decide: @escaping @Sendable (inout GroupCoordinator, ReplyToken, Moment) -> GroupResult,
        then: @escaping (Result<GroupReply, CoordinatorError>) -> Void
    ) {
        guard let partition = coordinatorPartition(of: groupId, .groups) else { return then(.failure(.notCoordinator)) }
        runOnCoordinator(GroupCoordinator.self, partition, decide, then: then)
    }
}
