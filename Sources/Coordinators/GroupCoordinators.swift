// The group coordinators of this node, as one loop asks them, and their configuration.

import Basics
import ClusterImage
import Configuration
package import Coordination
package import Environment
package import Groups
package import Log
import Metadata
package import Operations
import Peers
import Records
import Replicas
package import Transactions

/// Owner: the loop.
package final class GroupCoordinators {
    package typealias Decide<Reply: Sendable> = Question<GroupCoordinator>.Decide<Reply>

    let driver: CoordinatorDriver<GroupCoordinator>

    package init(_ context: LoopContext, among drivers: PerLoop<CoordinatorDriver<GroupCoordinator>>) {
        driver = CoordinatorDriver(.groups(context.node.configuration), context, among: drivers)
    }

    /// The groups of each coordinator of this loop.
    package var samples: [GroupSample] { driver.cores.map(\.sample) }

    package var activePartitions: [Int32] { driver.activePartitions }

    package func updateView() { driver.updateView() }

    package func close() { driver.close() }

    /// Runs `decide` on the coordinator of a group, then `then` in this loop. `CoordinatorDriver.ask` explains the other parameters.
    package func ask<Reply>(
        _ groupId: String, within delay: Duration = .zero, parking: ((@escaping () -> Void) -> Void)? = nil,
        decide: @escaping Decide<Reply>, then: @escaping (Result<Reply, CoordinatorError>) -> Void
    ) { driver.ask(groupId, Question(decide, then: then), within: delay, parking: parking) }

    package func askAll<Reply>(_ decide: @escaping Decide<Reply>, then: @escaping (Result<[Reply], CoordinatorError>) -> Void) {
        driver.askAll(decide, then: then)
    }

    /// Asks the log of a partition of offsets what a transaction needs to write there.
    package func admitTransaction(
        of producer: ProducerIdentity, in partition: Int32, isNewProtocol: Bool,
        then: @escaping (Result<TransactionAdmission, CoordinatorError>) -> Void
    ) {
        driver.visit(
            partition,
            { owner, finish in
                finish(
                    Result { () throws(CoordinatorError) in
                        try owner.activeLog(partition).admitTransaction(
                            of: producer.id, epoch: producer.epoch, sequence: nil, isNewProtocol: isNewProtocol)
                    })
            }, then: then)
    }
}

extension GroupSettings {
    /// Returns the settings with the values that can change while the node runs.
    fileprivate func current(in view: ClusterView, _ nodeId: Int32) -> GroupSettings {
        var settings = self
        if let topic = view.topic(CoordinatorTopic.groups.name) { settings.recordBytesMax = topic.configuration.messageBytesMax }
        let key = GroupSettings.assignmentIntervalKey
        if let interval = view.image.brokerSetting(key, of: nodeId).flatMap({ Int64($0) }) {
            settings.consumer.assignmentInterval = .milliseconds(interval)
        }
        if let interval = view.image.brokerSetting(StreamsGroupSettings.assignmentIntervalKey, of: nodeId).flatMap({ Int64($0) }) {
            settings.streams.assignmentInterval = .milliseconds(interval)
        }
        return settings
    }
}

extension CoordinatorKind<GroupCoordinator> {
    fileprivate static func groups(_ node: NodeConfiguration) -> CoordinatorKind {
        let (settings, nodeId) = (GroupSettings(node), node.nodeId)
        return CoordinatorKind(
            topic: .groups,
            compression: settings.compression,
            batchBytesMax: { settings.current(in: $0, nodeId).recordBytesMax },
            commitTimeout: .milliseconds(Int64(node.int("offsets.commit.timeout.ms"))),
            makeCore: { GroupCoordinator(image: $0.image, settings: settings.current(in: $0, nodeId)) },
            updateView: { core, view, moment in
                core.applyImage(view.image, changes: view.changes, settings: settings.current(in: view, nodeId), moment)
            })
    }
}
