// Waits until the members of a paused group have revoked their partitions, so that none of them can overwrite an
// offset.
//
// Rule: a classic group waits in a rebalance for each of its members, and none of them reads meanwhile. So a member
// that does not revoke its partitions in time is removed from the group, as its coordinator would do after
// max.poll.interval.ms. If it is alive, it joins again.

package import Basics
package import ClientCore
import Environment
import KafkaProtocol

package struct GroupFence {
    package enum Outcome: Sendable {
        /// No member owns a partition. The listed members were removed to achieve that.
        case idle(removed: [String])
        case interrupted
        /// Members still own partitions after the timeout.
        case busy
    }

    /// Written into the history of the group.
    package static let removalReason = "it did not revoke its partitions in time for a change of offsets"
    /// The shorter revocation timeout for members in `hanging`.
    private static let hangingLimit: Duration = .seconds(5)
    /// Additional time for the group to become idle after late members are removed.
    private static let extraTime: Duration = .seconds(10)

    /// How long members have to revoke their partitions.
    package var waitLimit: Duration
    /// Members that have not committed for a long time despite pending records.
    package var hanging: Set<String> = []
    package var isInterrupted: () -> Bool = { false }

    package init(waitLimit: Duration) { self.waitLimit = waitLimit }

    package func awaitIdle(_ client: some BlockingClient, coordinator: Confined<CoordinatorClient>) throws(ClientError)
        -> Outcome
    {
        let begin = client.now
        var removed: [String] = []
        while true {
            let history: GroupHistory
            do throws(ClientError) {
                history = try client.perform { $0.groupHistory(coordinator.value, completion: $1) }
            } catch .refused(.groupIdNotFound, _) {
                // A group that does not exist has no members.
                return .idle(removed: removed)
            }
            if history.isIdle { return .idle(removed: removed) }
            if isInterrupted() { return .interrupted }
            let time = client.now - begin
            guard time < waitLimit + GroupFence.extraTime else { return .busy }
            let awaited = history.members.filter(\.value.isAwaited).keys.sorted()
            let late =
                time >= waitLimit ? awaited : time >= GroupFence.hangingLimit ? awaited.filter(hanging.contains) : []
            if !late.isEmpty {
                try client.perform {
                    $0.removeMembers(coordinator.value, members: late, reason: GroupFence.removalReason, completion: $1)
                }
                removed += late
            }
            client.call { client, done in
                _ = client.loop.schedule(at: client.loop.now + .milliseconds(100)) { done(()) }
            }
        }
    }
}

extension BlockingClient {
    fileprivate var now: Instant { call { client, done in done(client.loop.now) } }
}

extension Admin {
    /// Removes members from a group. Those that are alive join again. It is no error if a member has left meanwhile.
    func removeMembers(
        _ coordinator: CoordinatorClient, members: [String], reason: String, completion: @escaping ResultHandler<Void>
    ) {
        let request = LeaveGroupRequest {
            $0.groupId = coordinator.key
            $0.members = members.map { member in
                LeaveGroupRequest.MemberIdentity {
                    $0.memberId = member
                    $0.reason = reason
                }
            }
        }
        send(request, over: coordinator, code: \.errorCode, completion: completion) { response throws(ClientError) in
            try response.errorCode.check("group '\(coordinator.key)'")
        }
    }
}
