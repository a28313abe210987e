// Waits until the members of a paused group have revoked their partitions, so that none of them can overwrite an
// offset.
//
// A classic group's rebalance waits for every member, and no member consumes in the meantime. A member that does not
// revoke its partitions in time is therefore removed, as the coordinator would do after max.poll.interval.ms. If the
// member is alive, it rejoins.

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

    /// Recorded in the group's history.
    package static let removalReason = "it did not revoke its partitions in time for a change of offsets"
    /// The shorter revocation timeout for members in `stalledMembers`.
    private static let stalledMemberTimeout: Duration = .seconds(5)
    /// Additional time for the group to become idle after late members are removed.
    private static let gracePeriod: Duration = .seconds(10)

    /// How long members have to revoke their partitions.
    package var revocationTimeout: Duration
    /// Members that have not committed for a long time despite pending records.
    private let stalledMembers: Set<String>
    package var isInterrupted: () -> Bool = { false }

    package init(revocationTimeout: Duration, stalls: [GroupStall]) {
        self.revocationTimeout = revocationTimeout
        stalledMembers = Set(stalls.compactMap(\.member?.id))
    }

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
            let elapsed = client.now - begin
            guard elapsed < revocationTimeout + GroupFence.gracePeriod else { return .busy }
            let awaited = history.members.filter(\.value.isAwaited).keys.sorted()
            let late =
                elapsed >= revocationTimeout
                ? awaited : elapsed >= GroupFence.stalledMemberTimeout ? awaited.filter(stalledMembers.contains) : []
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
    /// Removes members from a group. Live members rejoin. Members that have already left are ignored.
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
