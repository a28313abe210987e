// Gives the dead letters' share of a full disk's reserve to one queue at a time. A queue frees a segment only when all of
// the segment's dead letters are stored, so queues that shared the space could use it up before any of them freed one.

package import Basics
import Synchronization

/// Thread-safe.
package final class DeadLetterTurn: Sendable {
    /// How often a waiting queue should ask again.
    package static let pollInterval = Duration.milliseconds(200)
    /// A turn ends when its queue has had no new dead letter for this long.
    private static let idleTime = Duration.seconds(5)
    /// Keeps a queue with occasional dead letters from holding the turn. A busy queue usually takes it again.
    private static let maxTime = Duration.seconds(20)

    private let current = Mutex<(queue: TopicIdPartition, start: Instant, end: Instant)?>(nil)

    /// A retry does not extend the turn, so that a queue whose dead letters cannot be stored makes way.
    func take(for queue: TopicIdPartition, isRetry: Bool, at now: Instant) -> Bool {
        current.withLock { current in
            if let current, now < current.end, current.queue != queue || isRetry { return current.queue == queue }
            let start = current.flatMap { now < $0.end ? $0.start : nil } ?? now
            current = (queue, start, min(now + DeadLetterTurn.idleTime, start + DeadLetterTurn.maxTime))
            return true
        }
    }
}

extension DirectoryHealth {
    /// Whether `queue`, which is on this disk, may write a dead letter now. The first eighth of the reserve is open to
    /// all queues, so that occasional dead letters do not wait.
    package func admitsDeadLetter(from queue: TopicIdPartition, isRetry: Bool, at now: Instant) -> Bool {
        freeBytes.load(ordering: .relaxed) >= limits.reserve / 8 * 7
            || deadLetterTurn.take(for: queue, isRetry: isRetry, at: now)
    }
}
