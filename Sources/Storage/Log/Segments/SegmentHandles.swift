// Limits the number of sealed segments with open files, because a broker may have more segments than the system allows
// file descriptors or memory mappings. Recently used segments stay open, and idle ones are closed.
//
// Until a segment is sealed and synced, its .log file must stay open, because the kernel reports writeback errors only
// through open descriptors. Such a segment is tracked only while its indexes are mapped. No other lock is taken while
// the list's lock is held.

import Basics
import Synchronization

/// The open sealed segments of all logs on a node.
package final class SegmentHandles: Sendable {
    /// The maximum number of tracked segments; each has up to three files mapped. Active, unsynced and pinned segments
    /// stay open regardless.
    package let limit: Int
    /// In the order of opening.
    private let tracked = Mutex(Deque<Entry>())

    private struct Entry: Sendable {
        weak var segment: Segment?
    }

    package init(limit: Int) { self.limit = max(limit, 1) }

    /// The number of tracked segments.
    package var count: Int { tracked.withLock { $0.count } }

    /// Tracks a segment whose files were just opened. If the limit is exceeded, closes one that was not used recently.
    func add(_ segment: Segment) {
        tracked.withLock { $0.append(Entry(segment: segment)) }
        // Second-chance eviction: a segment used since it was queued moves to the back once; otherwise it is closed.
        var chances = tracked.withLock { $0.count }
        while let oldest = nextEvictionCandidate() {
            guard let segment = oldest.segment else { continue }
            if chances > 0, segment.wasUsed {
                chances -= 1
                tracked.withLock { $0.append(oldest) }
            } else {
                segment.close()
            }
        }
    }

    /// Closes the files of segments that have not been used since the last call.
    package func closeUnused() { close { !$0.wasUsed } }

    /// Closes the files of all tracked segments to free descriptors. The next read reopens them.
    package func closeAll() { close { _ in true } }

    private func close(_ shouldClose: (Segment) -> Bool) {
        for _ in 0..<count {
            guard let entry = tracked.withLock({ $0.popFirst() }) else { return }
            guard let segment = entry.segment else { continue }
            if shouldClose(segment) { segment.close() } else { tracked.withLock { $0.append(entry) } }
        }
    }

    /// Removes and returns the first segment; nil if the list is within its limit.
    private func nextEvictionCandidate() -> Entry? {
        tracked.withLock { tracked in tracked.count > limit ? tracked.popFirst() : nil }
    }
}
