// How the handlers of groups ask a coordinator, and name the client to it.

import Authorization
import Basics
package import Coordination
package import Coordinators
import Environment
import Groups
import Metadata
import Operations
import WireProtocol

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

    /// Asks the coordinator of each group for its description. If the node does not serve such groups, each has UNSUPPORTED_VERSION.
    /// With `isExplained` an error of this node has its text.
    func describeGroups<Described: GroupDescription>(
        _ groupIds: [String], withOperations: Bool, isServed: Bool = true, isExplained: Bool = false,
        decide: @escaping @Sendable (inout GroupCoordinator, String, ReplyToken<Described>, Moment) -> GroupResult,
        done: @escaping ([Described]) -> Void
    ) {
        let failed = { (groupId: String, code: ErrorCode) in Described(groupId, code, isExplained ? code.message : nil) }
        let operations = withOperations ? AuthorizedOperations.group : Int32.min
        GroupResponseCollector.collect(
            groupIds, self, failed: failed,
            request: { groupId, add in
                guard isServed else { return add(failed(groupId, .unsupportedVersion)) }
                self.askCoordinator(of: groupId, { decide(&$0, groupId, $1, $2) }) { outcome in
                    var described = outcome.reply { failed(groupId, $0) }
                    if !described.errorCode.isError { described.authorizedOperations = operations }
                    add(described)
                }
            }, done: done)
    }
}
