// Tests how the active controller tracks broker liveness.

import Basics
import Controller
import Testing

@Suite struct BrokerSessionsTests {
    private static func at(_ seconds: Int64) -> Instant { Instant(nanoseconds: seconds * 1_000_000_000) }
    private let one = NodeId(1)
    private let two = NodeId(2)

    @Test func `broker sessions time out, except on the controller's own node`() {
        var sessions = BrokerSessions(timeout: .seconds(9), local: one)
        sessions.begin([one, two], at: .none, now: Self.at(0))
        #expect(sessions.deadline == Self.at(9) && sessions.expiredBrokers(at: Self.at(8)).isEmpty)
        #expect(sessions.expiredBrokers(at: Self.at(9)) == [two])
        sessions.recordHeartbeat(two, isStopping: false, appliedOffset: .zero, now: Self.at(8))
        #expect(sessions.expiredBrokers(at: Self.at(16)).isEmpty && sessions.expiredBrokers(at: Self.at(17)) == [two])
        sessions.removeSession(two)
        #expect(sessions.deadline == .distantFuture)
    }

    @Test func `the session of a broker that could not be fenced expires again later`() {
        var sessions = BrokerSessions(timeout: .seconds(9), local: one)
        sessions.begin([two], at: .none, now: Self.at(0))
        sessions.removeSession(two)
        sessions.extendSession(two, now: Self.at(9))
        #expect(sessions.expiredBrokers(at: Self.at(17)).isEmpty && sessions.expiredBrokers(at: Self.at(18)) == [two])
        #expect(!sessions.isAlive(two, now: Self.at(10)))
    }

    @Test func `a disconnected broker is probed, and a refused connection marks it dead`() {
        var sessions = BrokerSessions(timeout: .seconds(9), local: one)
        sessions.begin([one, two], at: .none, now: Self.at(0))
        #expect(sessions.startDueProbes(at: Self.at(0)) == [two], "the former controller may have died with it")
        sessions.recordHeartbeat(two, isStopping: false, appliedOffset: .zero, now: Self.at(1))
        #expect(sessions.nextProbe == .distantFuture)
        #expect(sessions.completeProbe(two, isRefused: true, now: Self.at(1)) == false, "it was heard meanwhile")
        sessions.connectionClosed(two, now: Self.at(2))
        #expect(sessions.startDueProbes(at: Self.at(2)) == [two])
        sessions.connectionClosed(two, now: Self.at(3))
        #expect(sessions.startDueProbes(at: Self.at(8)).isEmpty, "one attempt at a time")
        #expect(sessions.completeProbe(two, isRefused: false, now: Self.at(4)) == false)
        #expect(sessions.startDueProbes(at: Self.at(4)).isEmpty && sessions.startDueProbes(at: Self.at(5)) == [two])
        #expect(sessions.completeProbe(two, isRefused: true, now: Self.at(5)) == true)
    }

    @Test func `probes of many disconnected brokers are spread over iterations`() {
        var sessions = BrokerSessions(timeout: .seconds(9), local: one)
        let brokers = (2...100).map { NodeId($0) }
        sessions.begin(brokers, at: .none, now: Self.at(0))
        var probed: [NodeId] = []
        while sessions.nextProbe <= Self.at(0) {
            let next = sessions.startDueProbes(at: Self.at(0))
            #expect((1...20).contains(next.count))
            probed += next
        }
        #expect(probed == brokers)
    }

    @Test func `a disconnected broker's id is reusable only if it does not reconnect`() {
        var sessions = BrokerSessions(timeout: .seconds(9), local: one)
        sessions.recordHeartbeat(two, isStopping: false, appliedOffset: .zero, now: Self.at(0))
        sessions.connectionClosed(two, now: Self.at(1))
        #expect(sessions.isAlive(two, now: Self.at(2)) && !sessions.isAlive(two, now: Self.at(3)))
        sessions.recordHeartbeat(two, isStopping: false, appliedOffset: .zero, now: Self.at(2))
        #expect(sessions.isAlive(two, now: Self.at(10)))
    }

    @Test func `liveness requires a heartbeat, so a restart after failover need not wait`() {
        var sessions = BrokerSessions(timeout: .seconds(9), local: one)
        sessions.begin([two], at: .none, now: Self.at(0))
        #expect(!sessions.isAlive(two, now: Self.at(1)))
        sessions.recordHeartbeat(two, isStopping: false, appliedOffset: .zero, now: Self.at(1))
        #expect(sessions.isAlive(two, now: Self.at(2)) && !sessions.isAlive(two, now: Self.at(11)))
        sessions.recordHeartbeat(two, isStopping: true, appliedOffset: .zero, now: Self.at(2))
        #expect(!sessions.isAlive(two, now: Self.at(3)))
    }

    @Test func `controlled shutdown waits for all remote brokers to see the handover`() {
        let three = NodeId(3)
        var sessions = BrokerSessions(timeout: .seconds(9), local: one)
        sessions.begin([one, two, three], at: Offset(10), now: Self.at(0))
        sessions.recordHeartbeat(three, isStopping: true, appliedOffset: Offset(20), now: Self.at(1))
        sessions.recordControlledShutdown(three, at: Offset(25), now: Self.at(1))
        #expect(
            !sessions.haveAppliedShutdown(of: three, others: [one, two], now: Self.at(2)),
            "who was not heard has seen nothing")
        sessions.recordHeartbeat(two, isStopping: false, appliedOffset: Offset(24), now: Self.at(1))
        #expect(!sessions.haveAppliedShutdown(of: three, others: [one, two], now: Self.at(2)))
        sessions.recordHeartbeat(three, isStopping: true, appliedOffset: Offset(26), now: Self.at(2))
        sessions.recordHeartbeat(two, isStopping: false, appliedOffset: Offset(25), now: Self.at(2))
        #expect(sessions.haveAppliedShutdown(of: three, others: [one, two], now: Self.at(2)))
    }

    @Test func `controlled shutdown waits one session timeout for a broker with stalled metadata`() {
        let three = NodeId(3)
        var sessions = BrokerSessions(timeout: .seconds(9), local: one)
        sessions.begin([one, two, three], at: Offset(10), now: Self.at(0))
        sessions.recordHeartbeat(three, isStopping: true, appliedOffset: Offset(20), now: Self.at(100))
        sessions.recordControlledShutdown(three, at: Offset(25), now: Self.at(100))
        sessions.recordHeartbeat(two, isStopping: false, appliedOffset: Offset(24), now: Self.at(108))
        #expect(!sessions.haveAppliedShutdown(of: three, others: [one, two], now: Self.at(108)))
        #expect(sessions.haveAppliedShutdown(of: three, others: [one, two], now: Self.at(109)))
    }

    @Test func `a broker's replica capacity applies until its session ends`() {
        var sessions = BrokerSessions(timeout: .seconds(9), local: one)
        sessions.begin([one, two], at: .none, now: Self.at(0))
        sessions.recordHeartbeat(one, isStopping: false, appliedOffset: .zero, now: Self.at(1))
        sessions.recordHeartbeat(two, isStopping: false, appliedOffset: .zero, replicaLimit: 40, now: Self.at(1))
        #expect(sessions.replicaLimits == [two: 40])
        sessions.removeSession(two)
        #expect(sessions.replicaLimits.isEmpty)
    }

    @Test
    func `after failover, shutdown waits for brokers to see the old controller's records`() {
        var sessions = BrokerSessions(timeout: .seconds(9), local: one)
        sessions.begin([one, two], at: Offset(10), now: Self.at(0))
        sessions.recordHeartbeat(two, isStopping: false, appliedOffset: Offset(9), now: Self.at(1))
        #expect(!sessions.haveAppliedShutdown(of: NodeId(3), others: [two], now: Self.at(2)))
        sessions.recordHeartbeat(two, isStopping: false, appliedOffset: Offset(10), now: Self.at(2))
        #expect(sessions.haveAppliedShutdown(of: NodeId(3), others: [two], now: Self.at(2)))
    }
}
