// Broker heartbeat sessions on the active controller (KIP-631). A broker is fenced after a session timeout without a
// heartbeat. A new controller grants every broker a full timeout.
//
// A broker counts as alive only after a heartbeat to this controller. So a broker that restarts after a change of the
// controller need not wait for the session of its former incarnation.
//
// When a broker disconnects, the controller probes its port. A refused connection means the process has exited, so
// there is no need to wait for the timeout. A partitioned or slow broker keeps its session, because the probe succeeds
// or gets no response. Meanwhile no other process can take the ID: a live broker reconnects within its heartbeat
// interval.
//
// A broker in controlled shutdown may stop when all other brokers know the new leaders: each heartbeat has the metadata
// offset that its broker has applied. The controller waits at most a session timeout for them, since a broker may be
// alive and not apply metadata, for example because its disk is full.

package import Basics

package struct BrokerSessions: Sendable {
    private struct Session: Sendable {
        /// When the session ends without another heartbeat.
        var deadline: Instant
        /// The time of the last heartbeat; nil without one.
        var lastHeartbeatAt: Instant?
        var isStopping = false
        /// The offset of the last metadata record that the broker has applied.
        var appliedOffset = Offset.none
        /// The replica capacity under the broker's open-file limit; nil if not reported.
        var replicaLimit: Int?
        /// When the controller tries to connect to the broker, which has no connection to it: `distantFuture` during an
        /// attempt, nil while the broker has a connection.
        var probeAt: Instant?
        /// Set when this controller has moved the leaders away from the broker.
        var controlledShutdown: ControlledShutdown?
    }

    private struct ControlledShutdown: Sendable {
        /// The offset of the last record that moves leaders.
        var end: Offset
        var madeAt: Instant
    }

    /// Time between two attempts to connect to a broker.
    private static let probeInterval: Duration = .milliseconds(500)
    /// The maximum number of probes started per event-loop iteration.
    private static let maxProbes = 20

    private let timeout: Duration
    /// The broker in the controller's own process. It has no session: it is alive as long as the controller is.
    private let local: NodeId
    private var sessions: [NodeId: Session] = [:]
    /// Stands for controlled shutdowns that former controllers began.
    private var former = ControlledShutdown(end: .none, madeAt: .distantFuture)

    package init(timeout: Duration, local: NodeId) {
        self.timeout = timeout
        self.local = local
    }

    /// Starts a session for each broker that is registered and not fenced. `offset` is the end of the metadata at which
    /// this controller became active.
    package mutating func begin(_ brokers: [NodeId], at offset: Offset, now: Instant) {
        sessions = [:]
        former = ControlledShutdown(end: offset, madeAt: now)
        // The former controller may have ended together with a broker.
        for broker in brokers { sessions[broker] = Session(deadline: now + timeout, probeAt: now) }
    }

    /// Records a heartbeat. `appliedOffset` is the offset of the last metadata record that the broker has applied, and
    /// `replicaLimit` the number of replicas that it has files for.
    package mutating func recordHeartbeat(
        _ broker: NodeId, isStopping: Bool, appliedOffset: Offset, replicaLimit: Int? = nil, now: Instant
    ) {
        sessions[broker] = Session(
            deadline: now + timeout, lastHeartbeatAt: now, isStopping: isStopping, appliedOffset: appliedOffset,
            replicaLimit: replicaLimit,
            controlledShutdown: sessions[broker]?.controlledShutdown)
    }

    /// Records that the metadata records up to `offset` move the leaders away from the broker.
    package mutating func recordControlledShutdown(_ broker: NodeId, at offset: Offset, now: Instant) {
        sessions[broker]?.controlledShutdown = ControlledShutdown(end: offset, madeAt: now)
    }

    /// Whether `others` know the new leaders of the partitions that `broker` led, or have had a session timeout to
    /// learn them. `locallyApplied` is the offset that the controller's own broker has applied, which sends no
    /// heartbeats.
    package func haveAppliedShutdown(
        of broker: NodeId, others: [NodeId], locallyApplied: Offset = Offset(.max), now: Instant
    ) -> Bool {
        let shutdown = sessions[broker]?.controlledShutdown ?? former
        return shutdown.madeAt + timeout <= now
            || others.allSatisfy {
                ($0 == local ? locallyApplied : sessions[$0]?.appliedOffset ?? .none) >= shutdown.end
            }
    }

    /// The controller could not fence the broker: gives it another session timeout.
    package mutating func postpone(_ broker: NodeId, now: Instant) {
        sessions[broker] = Session(deadline: now + timeout)
    }

    package mutating func forget(_ broker: NodeId) { sessions[broker] = nil }

    // MARK: Detecting exited brokers

    /// A connection that brought heartbeats of the broker has ended.
    package mutating func connectionEnded(_ broker: NodeId, now: Instant) {
        if sessions[broker]?.probeAt == nil { sessions[broker]?.probeAt = now }
    }

    /// The brokers to which the controller must try to connect now, sorted by id. Others may follow in the next turn of
    /// the loop.
    package mutating func takeProbes(at now: Instant) -> [NodeId] {
        let due = sessions.filter { $0.key != local && $0.value.probeAt ?? .distantFuture <= now }.keys.sorted()
            .prefix(BrokerSessions.maxProbes)
        for broker in due { sessions[broker]?.probeAt = .distantFuture }
        return Array(due)
    }

    /// Completes a probe and returns whether the broker's process has exited. `isRefused` means the host refused the
    /// connection.
    package mutating func endProbe(_ broker: NodeId, isRefused: Bool, now: Instant) -> Bool {
        // A heartbeat received during the probe takes precedence.
        guard sessions[broker]?.probeAt != nil else { return false }
        sessions[broker]?.probeAt = now + BrokerSessions.probeInterval
        return isRefused
    }

    /// Whether another incarnation of `broker` may be alive.
    package func isAlive(_ broker: NodeId, now: Instant) -> Bool {
        guard let session = sessions[broker], let lastHeartbeatAt = session.lastHeartbeatAt, !session.isStopping else {
            return false
        }
        // A living broker without a connection opens one for its next heartbeat, which is due within a third of the
        // timeout.
        let isConnected = session.probeAt == nil
        return now < (isConnected ? session.deadline : lastHeartbeatAt + timeout / 3)
    }

    /// Brokers whose session has ended, sorted by id.
    package func overdue(at now: Instant) -> [NodeId] {
        sessions.filter { $0.key != local && $0.value.deadline <= now }.keys.sorted()
    }

    /// The replica capacities reported in heartbeats. Omits Apache Kafka brokers and brokers that have not yet sent
    /// this controller a heartbeat.
    package var replicaLimits: [NodeId: Int] { sessions.compactMapValues(\.replicaLimit) }

    /// When the next session ends.
    package var deadline: Instant { earliest(\.deadline) }

    /// When the controller must try to connect to a broker again.
    package var nextProbe: Instant { earliest { $0.probeAt ?? .distantFuture } }

    private func earliest(_ instant: (Session) -> Instant) -> Instant {
        sessions.filter { $0.key != local }.values.map(instant).min() ?? .distantFuture
    }
}
