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
    private let hasHappened = Atomic(false)

    package init() {}

    package var isCanceled: Bool { hasHappened.load(ordering: .relaxed) }
    package func cancel() { hasHappened.store(true, ordering: .relaxed) }
}

/// A broker's estimate of the active controller's clock, from heartbeat responses. It tolerates wall-clock skew and
/// requires only equal clock rates between heartbeats.
struct ControllerClock {
    private var leader = NodeId.none
    private var time: Int64 = -1
    private var learnedAt = Instant(nanoseconds: 0)

    /// `time` is that of a response that has just arrived.
    mutating func learn(_ time: Int64, of leader: NodeId, at now: Instant) {
        self.leader = leader
        self.time = time
        learnedAt = now
    }

    /// The time on `leader` at `instant`, underestimated by the response's transit time; nil if unknown.
    func time(of leader: NodeId, at instant: Instant) -> Int64? {
        guard self.leader == leader, time >= 0 else { return nil }
        return time + (instant - learnedAt).wholeMilliseconds
    }
}

extension MetadataDriver {
    /// The time by which envelopes expire, in milliseconds.
    var controllerTime: Int64 { loop.now.nanoseconds / 1_000_000 }
}

/// A request that says how long its client waits.
protocol RequestWithTimeout: ControllerRequest {
    var timeoutMs: Int32 { get }
}

extension RequestWithTimeout {
    /// Some clients send 0 or -1, and wait nevertheless.
    package var clientTimeout: Duration? { timeoutMs > 0 ? .milliseconds(Int64(timeoutMs)) : nil }
}

extension CreateTopicsRequest: RequestWithTimeout {}
extension DeleteTopicsRequest: RequestWithTimeout {}
extension CreatePartitionsRequest: RequestWithTimeout {}
extension ElectLeadersRequest: RequestWithTimeout {}
extension AlterPartitionReassignmentsRequest: RequestWithTimeout {}
extension UpdateFeaturesRequest: RequestWithTimeout {}
extension AddRaftVoterRequest: RequestWithTimeout {}
