// The interfaces between `GroupConsumer` and the two group protocol implementations.

import Basics
import KafkaProtocol

/// The identity of a member in requests.
package struct MemberIdentity: Hashable, Sendable {
    package var memberId: String
    /// The generation of a classic group or the member epoch, or -1 for none.
    package var generation: Int32
    package var instanceId: String?
}

/// The local consumer (`GroupConsumer`), which starts and stops fetching as the membership directs. All methods are
/// called on the client's event loop.
protocol MembershipDelegate: AnyObject {
    /// Revokes `partitions`, and calls `done` once consumption has stopped and the offsets are committed. Lost
    /// partitions may already belong to other members.
    func revoke(_ partitions: [TopicPartition], isLost: Bool, done: @escaping () -> Void)
    /// Starts consuming newly assigned partitions.
    func assign(_ partitions: [TopicPartition])
    /// The membership has ended with an error.
    func membershipFailed(_ error: ClientError)
}

/// The member side of a group protocol, either `classic` or `consumer`.
protocol Membership: AnyObject {
    var identity: MemberIdentity { get }
    /// Joins the group.
    func start()
    /// Leaves the group. A static member keeps its partitions for the session timeout.
    func leave(deadline: Instant, completion: @escaping () -> Void)
    /// Handles a fencing error returned by an offset fetch or commit.
    func handleFencingError(_ code: ErrorCode)
}
