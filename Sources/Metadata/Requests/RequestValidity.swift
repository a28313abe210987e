// Until when a client's request counts that a broker forwards.
//
// A client that has given a request up may have asked another broker since, and built on the result. So what it has given up must not
// be done any more. A broker makes no attempt after the connection of the client has ended, or after the time that the request names as
// its timeout. An attempt can be under way for long, in a broken link or in a controller that stands still. So the envelope says until
// when it counts, by the controller's own clock. A controller of Apache Kafka does not know that field. What has not reached it when
// this node looks for another controller is dropped with the connection.

import Basics
import Environment
import Synchronization
import WireProtocol

/// Whether the client of a request has given it up. Any thread may call.
package final class Withdrawal: Sendable {
    private let hasHappened = Atomic(false)

    package init() {}

    package var isDone: Bool { hasHappened.load(ordering: .relaxed) }
    package func withdraw() { hasHappened.store(true, ordering: .relaxed) }
}

/// What a broker knows of the clock of the active controller, by the responses to its heartbeats. Wall clocks may differ; this needs only
/// that the clocks of both run equally fast from one heartbeat to the next.
struct ControllerClock {
    private var leader = NodeId.none
    private var time: Int64 = -1
    private var learnedAt = Instant(nanoseconds: 0)

    /// `time` is that of a response that has just arrived.
    mutating func learn(_ time: Int64, of leader: NodeId, at now: Instant) {
        (self.leader, self.time, learnedAt) = (leader, time, now)
    }

    /// The time of `leader` at `instant`, or earlier by as much as the response was under way; nil if it is not known.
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
