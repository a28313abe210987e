// Tests quota throttle times and long-term rates, and connection limits.

import Basics
import ClusterImage
import KafkaProtocol
import Quotas
import Testing

private let window = QuotaWindow(count: 11, length: .seconds(1))
private func at(_ seconds: Double) -> Instant { Instant(nanoseconds: Int64(seconds * 1e9)) }

private func rules(_ kind: QuotaKind, _ limit: Double, user: String? = nil) -> QuotaRules {
    var rules = QuotaRules()
    rules.apply(
        ClientQuotaRecord {
            $0.entity = [
                ClientQuotaRecord.EntityData {
                    $0.entityType = "user"
                    $0.entityName = user
                }
            ]
            $0.key = kind.rawValue
            $0.value = limit
        })
    return rules
}

@Suite struct ClientQuotaTests {
    private let alice = QuotaClient(user: "alice", clientId: "x")

    private func quota(_ kind: QuotaKind, _ limit: Double) -> ClientQuota<SampledRate> {
        var quota = ClientQuota<SampledRate>(kind, window: window)
        quota.setRules(rules(kind, limit))
        return quota
    }

    @Test func `a burst of ten seconds of quota is allowed and the excess is throttled`() {
        var quota = quota(.produce, 100)
        #expect(quota.record(1000, of: alice, at: at(5)) == .zero)
        #expect(quota.record(500, of: alice, at: at(5)) == .seconds(5))
        #expect(quota.record(0, of: QuotaClient(user: "alice", clientId: "y"), at: at(6)) == .seconds(5))
        #expect(quota.record(0, of: QuotaClient(user: "bob", clientId: "x"), at: at(6)) == .zero)
        // As in Kafka, a sample counts in full until it expires.
        #expect(quota.record(0, of: alice, at: at(15)) == .seconds(5))
        #expect(quota.record(0, of: alice, at: at(16)) == .zero)
    }

    @Test(arguments: [1.0, 50, 300, 1000]) func `a client that honors throttle times converges on its quota`(
        _ amount: Double
    ) {
        var quota = quota(.produce, 100)
        var now = 0.0
        var sum = 0.0
        while now < 1000 {
            sum += amount
            let delay = quota.record(amount, of: alice, at: at(now))
            now += max(0.001, delay / .seconds(1))
        }
        // Usage expires in whole samples, as in Kafka, so up to eleven seconds of quota can pass in ten.
        #expect(sum / now > 95 && sum / now < 111, "\(sum / now)")
    }

    @Test func `a refused amount is not counted, and the first one is never refused`() {
        var quota = quota(.fetch, 100)
        #expect(quota.burst(of: alice) == 1000)
        var result = quota.recordOrRefuse(3000, of: alice, at: at(0))
        #expect(!result.isRefused && result.delay == .seconds(20))
        result = quota.recordOrRefuse(3000, of: alice, at: at(1))
        #expect(result.isRefused && result.delay == .seconds(50))
        result = quota.recordOrRefuse(0, of: alice, at: at(1))
        #expect(result.delay == .seconds(20))
        // Once all samples have expired, a large amount is accepted as the first again.
        #expect(!quota.recordOrRefuse(3000, of: alice, at: at(12)).isRefused)
    }

    @Test func `a changed limit applies immediately and keeps past usage`() {
        var quota = quota(.produce, 100)
        #expect(quota.record(1500, of: alice, at: at(0)) == .seconds(5))
        quota.setRules(rules(.produce, 1000))
        #expect(quota.record(0, of: alice, at: at(0)) == .zero)
        quota.setRules(rules(.produce, 10))
        #expect(quota.record(0, of: alice, at: at(0)) == .seconds(140))
        quota.setRules(QuotaRules())
        #expect(quota.record(1e9, of: alice, at: at(0)) == .zero)
        #expect(quota.burst(of: alice) == nil)
    }

    @Test func `the mutation token bucket drains and refills`() {
        var quota = ClientQuota<TokenBucket>(.mutation, window: window)
        quota.setRules(rules(.mutation, 2))
        func take(_ amount: Double, _ second: Double, strict: Bool) -> (delay: Duration, isRefused: Bool) {
            quota.consume(amount, of: alice, at: at(second), isStrict: strict)
        }
        // The last accepted request may overdraw the bucket.
        #expect(take(30, 0, strict: true) == (.zero, false))
        #expect(take(1, 0, strict: true) == (.seconds(4), true))
        #expect(take(2, 0, strict: false) == (.seconds(5), false))
        #expect(take(1, 4, strict: true) == (.seconds(1), true))
        #expect(take(1, 5, strict: true) == (.zero, false))
    }

    @Test func `the meter table is bounded and evicts idle clients`() {
        var table = MeterTable<Int, SampledRate>(max: 4000)
        for number in 0..<20_000 {
            table.withMeter(number, limit: 1, at: at(0), window: window) { $0.record(5, at: at(0), window: window) }
            #expect(table.count <= 4000)
        }
        #expect(table.count > 1000)
        for number in 0..<4000 {
            table.withMeter(-number, limit: 1, at: at(30), window: window) { $0.record(5, at: at(30), window: window) }
        }
        #expect(table.count == 4000)
        let delay = table.withMeter(-3999, limit: 1, at: at(30), window: window) { meter in
            meter.record(6, at: at(30), window: window)
            return meter.delay(limit: 1, at: at(30), window: window)
        }
        #expect(delay == .seconds(1))
    }
}

@Suite struct ConnectionGateTests {
    private var gate = ConnectionGate(window)

    @Test mutating func `connections are limited per node, listener and address, with priority for nodes`() {
        func limits(_ node: Int, _ listener: Int = .max, _ host: Int = .max, isForNodes: Bool = false)
            -> ConnectionLimits
        {
            ConnectionLimits(maxCount: node, maxListenerCount: listener, maxHostCount: host, isInterNode: isForNodes)
        }
        let refused = ConnectionGate.AdmissionDecision.closed(after: .zero, beyond: .count)
        #expect(gate.admit(from: "a", on: "L", limits: limits(3), at: at(0)) == .admitted(after: .zero))
        #expect(
            gate.admit(from: "a", on: "L", limits: limits(3, .max, 1), at: at(0))
                == .closed(after: .zero, beyond: .countOfAddress))
        #expect(gate.admit(from: "b", on: "L", limits: limits(3, 1), at: at(0)) == refused)
        #expect(gate.admit(from: "b", on: "M", limits: limits(3, 1, 1), at: at(0)) == .admitted(after: .zero))
        #expect(gate.admit(from: "c", on: "M", limits: limits(2), at: at(0)) == refused)
        #expect(
            gate.admit(from: "c", on: "N", limits: limits(2, isForNodes: true), at: at(0))
                == .admittedInPlaceOfOther(after: .zero))
        gate.release(host: "a", listener: "L")
        gate.release(host: "b", listener: "M")
        #expect(gate.admit(from: "a", on: "L", limits: limits(2, 1, 1), at: at(0)) == .admitted(after: .zero))
    }

    @Test mutating func `new connections are rate limited after a burst`() {
        let limits = ConnectionLimits(rate: 2)
        for _ in 0..<22 {
            #expect(gate.admit(from: "a", on: "L", limits: limits, at: at(0)) == .admitted(after: .zero))
        }
        #expect(gate.admit(from: "a", on: "L", limits: limits, at: at(0)) == .admitted(after: .milliseconds(500)))
        #expect(gate.admit(from: "a", on: "L", limits: limits, at: at(0)) == .admitted(after: .seconds(1)))
        #expect(
            gate.admit(from: "a", on: "L", limits: ConnectionLimits(rate: 2, isInterNode: true), at: at(0))
                == .admitted(after: .zero))
        #expect(
            gate.admit(from: "a", on: "L", limits: ConnectionLimits(listenerRate: 0), at: at(9))
                == .closed(after: .zero, beyond: .rate))
    }

    @Test mutating func `a connection rejected because too many are waiting consumes no quota`() {
        let limits = ConnectionLimits(rate: 200, listenerRate: 400, hostRate: 1_000)
        for _ in 0..<2200 {
            #expect(gate.admit(from: "a", on: "L", limits: limits, at: at(0)) == .admitted(after: .zero))
        }
        for number in 1...1000 {
            #expect(
                gate.admit(from: "a", on: "L", limits: limits, at: at(0))
                    == .admitted(after: .milliseconds(Int64(number * 5))))
        }
        for _ in 0..<12_000 {
            #expect(gate.admit(from: "b", on: "L", limits: limits, at: at(0)) == .closed(after: .zero, beyond: .rate))
        }
        gate.endWait()
        #expect(gate.admit(from: "b", on: "L", limits: limits, at: at(0)) == .admitted(after: .milliseconds(5005)))
        for _ in 0..<1000 { gate.endWait() }
        #expect(
            gate.admit(from: "b", on: "M", limits: ConnectionLimits(hostRate: 1000), at: at(0))
                == .admitted(after: .zero))
    }

    @Test mutating func `a connection that would wait too long is rejected and consumes no quota`() {
        let limits = ConnectionLimits(listenerRate: 1)
        for _ in 0..<11 {
            #expect(gate.admit(from: "a", on: "L", limits: limits, at: at(0)) == .admitted(after: .zero))
        }
        for second in 1...10 {
            #expect(
                gate.admit(from: "a", on: "L", limits: limits, at: at(0)) == .admitted(after: .seconds(Int64(second))))
        }
        for _ in 0..<100 {
            #expect(gate.admit(from: "a", on: "L", limits: limits, at: at(0)) == .closed(after: .zero, beyond: .rate))
        }
        #expect(gate.admit(from: "a", on: "L", limits: limits, at: at(1)) == .admitted(after: .seconds(10)))
    }

    @Test mutating func `an address over its rate is delayed and closed without affecting others`() {
        let limits = ConnectionLimits(hostRate: 1)
        for _ in 0..<10 {
            #expect(gate.admit(from: "a", on: "L", limits: limits, at: at(0)) == .admitted(after: .zero))
        }
        for _ in 0..<1000 {
            #expect(
                gate.admit(from: "a", on: "L", limits: limits, at: at(0))
                    == .closed(after: .seconds(1), beyond: .quotaOfAddress))
        }
        // No more than a thousand wait.
        #expect(
            gate.admit(from: "a", on: "L", limits: limits, at: at(0)) == .closed(after: .zero, beyond: .quotaOfAddress))
        gate.endWait()
        #expect(
            gate.admit(from: "a", on: "L", limits: limits, at: at(0))
                == .closed(after: .seconds(1), beyond: .quotaOfAddress))
        #expect(gate.admit(from: "b", on: "L", limits: limits, at: at(0)) == .admitted(after: .zero))
        #expect(gate.admit(from: "a", on: "L", limits: limits, at: at(12)) == .admitted(after: .zero))
    }
}
