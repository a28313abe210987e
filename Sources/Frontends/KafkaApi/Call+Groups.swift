// Helpers that submit an in-flight request (`Call`) to a group coordinator on this node. The coordinator is a state
// machine that may run on another event loop. A `decide` closure runs there, and receives the coordinator, a token to
// reply to and the current time. `postDelay` is not a timeout, but how long the handoff between loops may be deferred
// for batching.

import Authorization
import Basics
package import CoordinatorKit
package import CoordinatorRuntime
import DataPath
import Environment
import Groups
import KafkaProtocol
import MetadataService

extension Call {
    /// Returns the client's identity for a group coordinator. `isNew` also generates a member ID.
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

    /// Runs `decide` on the group's coordinator and completes on the call's loop. Set `waitsForMembers` if the result
    /// depends on other clients: the request is then canceled when the client disconnects, and does not delay shutdown.
    package func submitToCoordinator<Reply>(
        of groupId: String, waitsForMembers: Bool = false, decide: @escaping GroupCoordinators.Decide<Reply>,
        completion: @escaping (Result<Reply, CoordinatorError>) -> Void
    ) {
        func wait(_ cancel: @escaping () -> Void) {
            park { reason in
                cancel()
                if reason == .nodeStopping { completion(.failure(.notCoordinator)) }
            }
        }
        shard.groups.submit(
            groupId, within: postDelay, registerCancellation: waitsForMembers ? wait : nil, decide: decide,
            completion: completion)
    }

    /// Collects each group's description from its coordinator. If `isEnabled` is false, every group gets
    /// UNSUPPORTED_VERSION. With `includesErrorMessage`, errors generated here include a message.
    func describeGroups<Described: GroupDescription>(
        _ groupIds: [String], withOperations: Bool, isEnabled: Bool = true, includesErrorMessage: Bool = false,
        decide: @escaping @Sendable (inout GroupCoordinator, String, ReplyToken<Described>, Moment) -> GroupResult,
        completion: @escaping ([Described]) -> Void
    ) {
        let makeError = { (groupId: String, code: ErrorCode) in
            Described(groupId, code: code, message: includesErrorMessage ? code.message : nil)
        }
        let operations = withOperations ? AuthorizedOperations.group : Int32.min
        GroupResponseCollector.collect(
            groupIds, call: self, failed: makeError,
            request: { groupId, add in
                guard isEnabled else { return add(makeError(groupId, .unsupportedVersion)) }
                self.submitToCoordinator(of: groupId, decide: { decide(&$0, groupId, $1, $2) }) { outcome in
                    var described = outcome.reply { makeError(groupId, $0) }
                    if !described.errorCode.isError { described.authorizedOperations = operations }
                    add(described)
                }
            }, completion: completion)
    }
}
