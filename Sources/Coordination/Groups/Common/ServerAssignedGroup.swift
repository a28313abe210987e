// Epoch and membership bookkeeping shared by the group types that the coordinator assigns: consumer (KIP-848), share
// (KIP-932) and streams (KIP-1071) groups.
//
// The group epoch increases when members or subscriptions change. A new target assignment is due while the target epoch
// is behind it.

import Basics
import CoordinatorKit

protocol ServerAssignedGroup {
    var epoch: Int32 { get }
    var targetEpoch: Int32 { get }
    var targetTimestamp: Int64 { get }
    var timers: MemberTimers { get set }
    var history: GroupHistory { get set }

    /// Writes the tombstones of a member.
    mutating func emitRemoval(of memberId: String, result: inout GroupResult)
    mutating func emitTargetEpoch(_ epoch: Int32, timestamp: Int64, result: inout GroupResult)
}

extension ConsumerGroup: ServerAssignedGroup {}
extension ShareGroup: ServerAssignedGroup {}
extension StreamsGroup: ServerAssignedGroup {}

extension ServerAssignedGroup {
    /// Saturates rather than overflows, whatever epoch the log contains.
    var nextEpoch: Int32 { epoch == .max ? .max : max(epoch, 0) + 1 }

    /// Whether the target assignment is outdated and the assignment interval has passed.
    func isAssignmentDue(at moment: Moment, interval: Duration) -> Bool {
        targetEpoch < epoch && moment.mayAssign(after: targetTimestamp, interval: interval)
    }

    /// Deletes a member's records, timeouts and last heartbeat time. The caller bumps the group epoch.
    mutating func removeMember(_ memberId: String, result: inout GroupResult) {
        emitRemoval(of: memberId, result: &result)
        timers.forget(memberId)
        history.forget(memberId)
    }

    /// Brings the target epoch of an empty group up to date. The timestamp 0 lets the next member get an assignment
    /// without waiting for the assignment interval.
    mutating func emitEmptyTarget(_ result: inout GroupResult) { emitTargetEpoch(epoch, timestamp: 0, result: &result) }
}
