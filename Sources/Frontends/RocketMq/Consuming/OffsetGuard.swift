// Keeps a consumer from skipping its backlog while its committed offset is unavailable. The Java 4.x client takes any error
// for "no offset", and the C++ client even a timeout. Both then ask for the end of the queue, and start there. So a query
// that cannot be answered gets no response, and for a while its address cannot look up that queue's end.

import Basics
import Environment
import Synchronization

/// Thread-safe, because the two requests may use different connections.
final class OffsetGuard: Sendable {
    fileprivate struct Key: Hashable {
        let host: String
        let topic: String
        let queue: Int32
    }

    /// An offset query in progress. Owner: its event loop.
    struct Query {
        fileprivate let key: Key
        fileprivate let timer: TimerToken
        fileprivate let frontend: LoopRocketMq

        func succeed() { frontend.loop.cancel(timer) }

        func fail() {
            frontend.loop.cancel(timer)
            frontend.server.offsetGuard.doubt(key, at: frontend.loop.now)
        }
    }

    private struct State {
        var ends: [Key: Instant] = [:]
        /// When the table overflows, all queues are in doubt until then.
        var overflowEnd = Instant(nanoseconds: .min)
    }

    /// Shorter than the timeout of any client.
    private static let slowQueryTime = Duration.seconds(2)
    private static let doubtTime = Duration.seconds(15)
    private static let maxCount = 100_000

    private let state = Mutex(State())

    /// A query that succeeds late ends no doubt, since its client may have timed out already.
    func begin(_ queue: Int32, of topic: WireTopic, from host: String, on frontend: LoopRocketMq) -> Query {
        let key = Key(host: host, topic: topic.storedName, queue: queue)
        let timer = frontend.after(OffsetGuard.slowQueryTime) { self.doubt(key, at: frontend.loop.now) }
        return Query(key: key, timer: timer, frontend: frontend)
    }

    private func doubt(_ key: Key, at now: Instant) {
        state.withLock { state in
            if state.ends.count >= OffsetGuard.maxCount {
                state.overflowEnd = max(state.overflowEnd, state.ends.values.max() ?? now)
                state.ends = [:]
            }
            state.ends[key] = now + OffsetGuard.doubtTime
        }
    }

    func isInDoubt(_ queue: Int32, of topic: WireTopic, from host: String, at now: Instant) -> Bool {
        let key = Key(host: host, topic: topic.storedName, queue: queue)
        return state.withLock { now < max($0.overflowEnd, $0.ends[key] ?? now) }
    }
}
