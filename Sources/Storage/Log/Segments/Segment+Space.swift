// Space for batches to come. A write into space that the file system has given before costs a fifth less than one that
// must find it.
//
// The size of the file does not change, so nothing reads this space. After a stop or a crash it stays with the file,
// and the next batches use it.

import Environment
import Synchronization

extension Segment {
    /// Smaller segments get their space with each write: most partitions write little.
    private static let minAllocation = 8 << 20
    private static let maxAllocation = 16 << 20

    /// Asks for the space of a write to `start..<end` and of later ones: an eighth of what the segment has, at most
    /// `maxAllocation`, and not more than the segment will hold. Only for the thread that has the append lane.
    func allocateSpace(in file: any File, from start: Int, to end: Int) {
        let allocated = allocatedEnd.load(ordering: .relaxed)
        guard end > allocated, end >= Segment.minAllocation else { return }
        let target = max(end, min(capacity, end + min(end / 8, Segment.maxAllocation)))
        let isGiven = file.allocate(max(start, allocated)..<target)
        allocatedEnd.store(isGiven ? target : .max, ordering: .relaxed)
    }

    /// Returns the space behind the last batch of a sealed segment, to which nothing is written any more. An earlier
    /// process may have asked for it.
    func releaseSpace() {
        // Also after a failed request: a full disk may have given a part of the space.
        guard allocatedEnd.load(ordering: .relaxed) > 0 || foundSize >= Segment.minAllocation else { return }
        // To the size that the file has, so that no batch is lost. If this fails, the space stays until the segment is
        // deleted.
        guard let file = try? file(), let size = try? file.size() else { return }
        try? file.truncate(to: size)
    }
}
