// The interfaces between a group's consumer and its membership, for both group protocols.

import Basics
import KafkaProtocol

/// The identity of a member in requests.
package struct MemberIdentity: Hashable, Sendable {
    package var memberId: String
    /// The generation of a classic group or the member epoch, or -1 for none.
    package var generation: Int32
    package var instanceId: String?
}

/// The consumer that owns the membership. All calls are inside the client's event loop.
protocol MembershipOwner: AnyObject {
    /// Revokes `partitions`. `done` is called when they are not read any more and their offsets are committed. Lost
    /// partitions may belong to other members already.
    func revoke(_ partitions: [TopicPartition], isLost: Bool, done: @escaping () -> Void)
    /// Begins to read `partitions`, which were not assigned before.
    func assign(_ partitions: [TopicPartition])
    /// The membership has ended with an error.
    func membershipFailed(_ error: ClientError)
}

/// The membership in a group by one of the protocols.
protocol Membership: AnyObject {
    var identity: MemberIdentity { get }
    /// Joins the group.
    func start()
    /// Leaves the group. A static member keeps its partitions for the session timeout.
    func leave(deadline: Instant, completion: @escaping () -> Void)
    /// Handles an error by which the coordinator has rejected the identity of the member in a request for offsets.
    func handleRejection(_ code: ErrorCode)
}
