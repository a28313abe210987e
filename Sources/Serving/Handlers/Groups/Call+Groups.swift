// How the handlers of groups ask a coordinator, and name the client to it.

import Authorization
import Basics
package import Coordination
package import Coordinators
import Environment
import Groups
import Metadata
import Operations

extension Call {
    /// Returns the client as group coordinators know it. `isNew` gives it a new member id.
    func groupClient(isNew: Bool = false) -> GroupClient {
        var client = GroupClient(
            id: context.clientId ?? "", host: context.origin.groupHost, version: version, newMemberId: .zero,
            subject: access?.subject)
        if isNew {
            var random = RandomSourceGenerator(shard.node.environment.random)
            client.newMemberId = Uuid.random(using: &random)
        }
        return client
    }

    /// Runs `decide` on the coordinator of a group, then `then` on the call's loop. With `waitsForMembers` the result depends on other
    /// clients: the coordinator forgets the request when the client disconnects, and a stopping node does not wait for it.
    package func askCoordinator<Reply>(
        of groupId: String, waitsForMembers: Bool = false, _ decide: @escaping GroupCoordinators.Decide<Reply>,
        then: @escaping (Result<Reply, CoordinatorError>) -> Void
    ) {
        func wait(_ cancel: @escaping () -> Void) {
            park { reason in
                cancel()
                if reason == .nodeStopping { then(.failure(.notCoordinator)) }
            }
        }
        shard.groups.ask(groupId, within: postDelay, parking: waitsForMembers ? wait : nil, decide: decide, then: then)
    }
}
