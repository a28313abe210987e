// The pulls of one connection. They take turns to read, and only while the client reads its responses, so that many pulls
// that wake together do not fill the memory.
//
// Owner: the connection's event loop.

import Basics
import Environment
import Listeners
import Remoting

final class PendingPulls {
    private static let maxCount = 4096
    /// A waiting pull holds the request memory of its frame.
    private static let maxBytes = 8 << 20
    /// The limit while request memory is exhausted.
    private static let guaranteedBytes = 256 << 10
    private static let maxConcurrentReads = 16

    private unowned let session: RemotingSession
    private var pulls = SortedDictionary<Int, Pull>()
    private var byteCount = 0
    private var lastNumber = 0
    /// May list pulls that have expired since.
    private var queue: Deque<Pull> = []
    private var readCount = 0
    /// When the client's fetch quota allows more messages.
    private var pauseEnd: Instant?
    private var isResuming = false

    init(_ session: RemotingSession) { self.session = session }

    /// Returns the number with which to remove the pull.
    func add(_ pull: Pull) throws(Refusal) -> Int {
        guard pulls.count < PendingPulls.maxCount else {
            throw Refusal(
                .unavailable, reason: "a connection may have at most \(PendingPulls.maxCount) pulls in progress")
        }
        let limit = session.connection.memory.hasCapacity ? PendingPulls.maxBytes : PendingPulls.guaranteedBytes
        guard byteCount + pull.byteCount <= limit else {
            throw Refusal(.unavailable, reason: "the connection's pulls would hold more than \(limit) bytes")
        }
        byteCount += pull.byteCount
        lastNumber += 1
        pulls[lastNumber] = pull
        return lastNumber
    }

    func remove(_ number: Int) {
        byteCount -= exchange(&pulls[number], with: nil)?.byteCount ?? 0
        while queue.first?.isQueued == false { queue.removeFirst() }
        if queue.count > 2 * PendingPulls.maxCount { queue.removeAll { !$0.isQueued } }
    }

    func enqueue(_ pull: Pull) {
        queue.append(pull)
        resume()
    }

    func resume() {
        guard !isResuming else { return }
        isResuming = true
        defer { isResuming = false }
        while pauseEnd == nil, readCount < PendingPulls.maxConcurrentReads, !queue.isEmpty, session.acceptsMessages {
            guard let pull = queue.popFirst(), pull.isQueued else { continue }
            readCount += 1
            pull.read { [self, session] in
                withExtendedLifetime(session) {
                    readCount -= 1
                    resume()
                }
            }
        }
    }

    func pause(for delay: Duration) {
        let end = session.loop.now + delay
        guard pauseEnd.map({ $0 < end }) ?? true else { return }
        pauseEnd = end
        session.frontend.after(delay) { [weak session] in
            guard let pulls = session?.pulls, pulls.pauseEnd == end else { return }
            pulls.pauseEnd = nil
            pulls.resume()
        }
    }

    func handleHeartbeat() { for (_, pull) in pulls { pull.handleHeartbeat() } }

    func expireAll() { for (_, pull) in pulls { pull.expire() } }
}
