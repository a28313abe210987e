// The group coordinators: their configuration, and how requests name a client.

import Authorization
import Basics
import ClusterImage
import Configuration
package import Coordination
import Environment
package import Groups
import Metadata
import Records
import Replicas
import WireProtocol

typealias GroupDriver = CoordinatorDriver<GroupCoordinator>

extension GroupCoordinator: ServedCore {
    static var topic: CoordinatorTopic { .groups }
    static func driver(of shard: Shard) -> GroupDriver { shard.groups }
}

extension GroupSettings {
    /// Returns the settings with the values that can change while the node runs.
    fileprivate func current(in view: ClusterView, _ nodeId: Int32) -> GroupSettings {
        var settings = self
        if let topic = view.topic(CoordinatorTopic.groups.name) { settings.recordBytesMax = topic.configuration.messageBytesMax }
        let key = GroupSettings.assignmentIntervalKey
        if let interval = view.image.brokerSetting(key, of: nodeId).flatMap({ Int64($0) }) {
            settings.consumerAssignmentInterval = .milliseconds(interval)
        }
        return settings
    }
}

extension CoordinatorKind<GroupCoordinator> {
    static func groups(_ node: NodeConfiguration) -> CoordinatorKind {
        let (settings, nodeId) = (GroupSettings(node), node.nodeId)
        return CoordinatorKind(
            topic: CoordinatorTopic.groups.name,
            compression: settings.compression,
            batchBytesMax: { settings.current(in: $0, nodeId).recordBytesMax },
            commitTimeout: .milliseconds(Int64(node.int("offsets.commit.timeout.ms"))),
            makeCore: { GroupCoordinator(image: $0.image, settings: settings.current(in: $0, nodeId)) },
            updateView: { core, view, moment in
                core.applyImage(view.image, settings: settings.current(in: view, nodeId), moment)
            })
    }
}

extension Call {
    /// Returns the client as group coordinators know it. `isNew` gives it a new member id.
    package func groupClient(isNew: Bool = false) -> GroupClient {
        var client = GroupClient(
            id: context.clientId ?? "", host: context.origin.groupHost, version: version, newMemberId: .zero,
            subject: access?.subject)
        if isNew {
            var random = RandomSourceGenerator(shard.node.environment.random)
            client.newMemberId = Uuid.random(using: &random)
        }
        return client
    }

    /// Runs `decide` on the coordinator of a group, then `then` on the call's loop.
    func sendToCoordinator(
        _ groupId: String, waitsForMembers: Bool = false, _ decide: @escaping GroupDriver.Decide,
        then: @escaping (GroupDriver.Outcome) -> Void
    ) { sendToCoordinator(GroupCoordinator.self, of: groupId, waitsForMembers: waitsForMembers, decide, then: then) }

    /// Asks the coordinator of a group for its recent history; nil if there is no such group.
    package func explainGroup(_ groupId: String, then: @escaping (Result<GroupExplanation?, CoordinatorError>) -> Void) {
        sendToCoordinator(groupId) { core, token, moment in
            core.explain(groupId, token, moment)
        } then: { outcome in
            switch outcome {
            case .success(.explanation(let found)): then(.success(found))
            case .success: self.failWithMismatchedResult()
            case .failure(let error): then(.failure(error))
            }
        }
    }
}
