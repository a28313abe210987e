// Tests connection limit overrides for individual IP addresses and host names.

import Basics
import Environment
import KafkaApi
import Listeners
import Synchronization
import Testing

@Suite struct ClientLimitTests {
    /// A network stub that resolves only the host names in `names`.
    private final class StubDnsNetwork: Network {
        let names = Mutex<[String: [String]]>([:])

        func addresses(of name: String) throws(NetworkError) -> [String] {
            guard let found = names.withLock({ $0[name] }) else {
                throw NetworkError(.unknownHost, operation: "a test")
            }
            return found
        }

        func listen(
            _ address: SocketAddress, accept: @escaping @Sendable (any Transport) -> Void
        ) throws(NetworkError) -> any ListeningSocket { throw NetworkError(.other, operation: "a test") }

        func connect(
            _ address: SocketAddress, on loop: any EventLoop,
            completion: @escaping (Result<any Transport, NetworkError>) -> Void
        ) { completion(.failure(NetworkError(.other, operation: "a test"))) }
    }

    /// A pool that queues tasks until the test runs them.
    private final class DeferredPool: Pool {
        private let waiting = Mutex<[@Sendable () -> Void]>([])

        func run(_ work: @escaping @Sendable () -> Void) { waiting.withLock { $0.append(work) } }
        func forEach(_ count: Int, body: @escaping @Sendable (Int) -> Void) { (0..<count).forEach(body) }

        /// Runs the queued tasks and returns their count.
        func runPending() -> Int {
            let due = waiting.withLock { waiting in
                defer { waiting = [] }
                return waiting
            }
            due.forEach { $0() }
            return due.count
        }
    }

    private final class TestClock: Clock {
        let seconds = Mutex<Int64>(0)
        var now: Instant { Instant(nanoseconds: seconds.withLock(\.self) * 1_000_000_000) }
        var wallClock: Timestamp { Timestamp(milliseconds: seconds.withLock(\.self) * 1000) }
    }

    @Test func `a host name override applies to all its addresses and follows DNS changes`() {
        let network = StubDnsNetwork()
        let pool = DeferredPool()
        let clock = TestClock()
        let log = LogLines()
        let limits = PerAddressConnectionLimits(
            network, pool: pool, clock: clock, logger: Logger(clock: clock) { log.add($0) })
        let setting = "client:9,10.0.0.1:3,gone:5"
        network.names.withLock { $0 = ["client": ["10.0.0.7", "::1"]] }
        limits.update(setting)
        #expect(
            limits.limit(of: "10.0.0.1", setting: setting) == 3 && limits.limit(of: "10.0.0.7", setting: setting) == nil
        )
        // No second DNS lookup starts while one is pending.
        clock.seconds.withLock { $0 += 600 }
        limits.update(setting)
        #expect(pool.runPending() == 1)
        #expect(limits.limit(of: "10.0.0.7", setting: setting) == 9 && limits.limit(of: "::1", setting: setting) == 9)
        #expect(
            limits.limit(of: "10.0.0.8", setting: setting) == nil && limits.limit(of: "10.0.0.8", setting: "") == nil)
        #expect(log.containing("host=gone").count == 1 && pool.runPending() == 0)
        // Names are resolved again after a minute. If that fails, the previous addresses are kept.
        for (names, expected) in [([:], 9), (["client": ["10.0.0.8"]], nil)] as [([String: [String]], Int?)] {
            network.names.withLock { $0 = names }
            clock.seconds.withLock { $0 += 60 }
            _ = limits.limit(of: "10.0.0.7", setting: setting)
            #expect(pool.runPending() == 1 && limits.limit(of: "10.0.0.7", setting: setting) == expected)
        }
        #expect(limits.limit(of: "10.0.0.8", setting: setting) == 9)
        #expect(limits.limit(of: "10.0.0.7", setting: "10.0.0.7:1") == 1 && pool.runPending() == 0)
    }
}
