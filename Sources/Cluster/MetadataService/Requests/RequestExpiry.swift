// Expiry of forwarded client requests.
//
// A client that abandons a request may retry through another broker and build on the result, so the abandoned request
// must not execute later. The broker stops retrying when the client disconnects or the request times out. Because a
// broken link or a stalled controller can delay an attempt, the envelope also carries a deadline on the controller's
// clock. Apache Kafka controllers ignore that field; undelivered requests are dropped with the connection when this
// node switches controllers.

import Basics
import Environment
import KafkaProtocol
import Synchronization

/// A thread-safe flag that is set when the client abandons its request.
package final class RequestCancellation: Sendable {
    private let canceled = Atomic(false)

    package init() {}

    package var isCanceled: Bool { canceled.load(ordering: .relaxed) }
    package func cancel() { canceled.store(true, ordering: .relaxed) }
}

/// A broker's estimate of the active controller's clock, from heartbeat responses. It tolerates wall-clock skew and
/// requires only equal clock rates between heartbeats.
struct ControllerClock {
    private var leader = NodeId.none
    private var time: Int64 = -1
    private var updatedAt = Instant(nanoseconds: 0)

    /// Records the controller's `time` from a response that has just arrived.
    mutating func update(_ time: Int64, of leader: NodeId, at now: Instant) {
        self.leader = leader
        self.time = time
        updatedAt = now
    }

    /// The time on `leader` at `instant`, underestimated by the response's transit time; nil if unknown.
    func time(of leader: NodeId, at instant: Instant) -> Int64? {
        guard self.leader == leader, time >= 0 else { return nil }
        return time + (instant - updatedAt).wholeMilliseconds
    }
}

extension MetadataDriver {
    /// This controller's monotonic clock in milliseconds, against which envelope deadlines are checked.
    var controllerTime: Int64 { loop.now.nanoseconds / 1_000_000 }
}

/// A request with a client timeout field.
protocol RequestWithTimeout: ControllerRequest {
    var timeoutMs: Int32 { get }
}

extension RequestWithTimeout {
    /// Some clients send 0 or -1 but still wait for the response, so those values mean no timeout.
    package var clientTimeout: Duration? { timeoutMs > 0 ? .milliseconds(Int64(timeoutMs)) : nil }
}

extension CreateTopicsRequest: RequestWithTimeout {}
extension DeleteTopicsRequest: RequestWithTimeout {}
extension CreatePartitionsRequest: RequestWithTimeout {}
extension ElectLeadersRequest: RequestWithTimeout {}
extension AlterPartitionReassignmentsRequest: RequestWithTimeout {}
extension UpdateFeaturesRequest: RequestWithTimeout {}
extension AddRaftVoterRequest: RequestWithTimeout {}
