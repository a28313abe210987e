// The limit of sealed segments with open files. The segments that were used last stay open; idle ones are closed. A
// broker may have more segments than the system allows open files or mapped ranges.
//
// A segment is listed after it is sealed and synced. Before that its file must stay open: the system reports a failed
// write only to those who have the file open. No lock is taken while the list's own is held.

import Basics
import Synchronization

/// The open sealed segments of all logs of a node.
package final class SegmentHandles: Sendable {
    /// How many segments may be open; each has up to three files mapped.
    package let limit: Int
    /// In the order of opening.
    private let listed = Mutex(Deque<Entry>())

    private struct Entry: Sendable {
        weak var segment: Segment?
    }

    package init(limit: Int) { self.limit = max(limit, 1) }

    /// How many segments are listed as open.
    package var count: Int { listed.withLock { $0.count } }

    /// Adds a segment whose files were opened. If there are too many, closes the one that was unused for longest.
    func add(_ segment: Segment) {
        listed.withLock { $0.append(Entry(segment: segment)) }
        // A segment that was used since it was added or moved is moved to the end once. Then the first is closed.
        var chances = listed.withLock { $0.count }
        while let oldest = next() {
            guard let segment = oldest.segment else { continue }
            if chances > 0, segment.wasUsed {
                chances -= 1
                listed.withLock { $0.append(oldest) }
            } else {
                segment.close()
            }
        }
    }

    /// Closes the files of segments that nobody has used since the last call.
    package func closeUnused() { close { !$0.wasUsed } }

    /// Closes the files of all listed segments, to free descriptors. The next read of a segment opens them again.
    package func closeAll() { close { _ in true } }

    private func close(_ isDue: (Segment) -> Bool) {
        for _ in 0..<count {
            guard let entry = listed.withLock({ $0.popFirst() }) else { return }
            guard let segment = entry.segment else { continue }
            if isDue(segment) { segment.close() } else { listed.withLock { $0.append(entry) } }
        }
    }

    /// Removes and returns the first segment; nil if the list is within its limit.
    private func next() -> Entry? {
        listed.withLock { listed in listed.count > limit ? listed.popFirst() : nil }
    }
}
