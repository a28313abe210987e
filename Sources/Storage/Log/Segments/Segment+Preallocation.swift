// Preallocates disk space for the active segment. A write into preallocated space costs about 20% less than one that
// must allocate blocks.
//
// The file size does not change, so readers never see this space. It stays allocated across a shutdown or crash, and
// later appends use it.
//
// `allocatedEnd` is the byte position up to which space is allocated. A failure sets it to `Int.max`, which disables
// further attempts for this segment. `preexistingSize` is the number of unverified bytes that an earlier process wrote.

import Environment
import Synchronization

extension Segment {
    /// Smaller segments are not preallocated, because most partitions write little.
    private static let minAllocation = 8 << 20
    private static let maxAllocation = 16 << 20

    /// Preallocates space for a write to `start..<end`, plus an eighth of the segment's size, capped by `maxAllocation`
    /// and the segment's capacity. Only the log's single writer may call this.
    func preallocate(in file: any File, from start: Int, to end: Int) {
        let allocated = allocatedEnd.load(ordering: .relaxed)
        guard end > allocated, end >= Segment.minAllocation else { return }
        let target = max(end, min(capacity, end + min(end / 8, Segment.maxAllocation)))
        let didAllocate = file.allocate(max(start, allocated)..<target)
        allocatedEnd.store(didAllocate ? target : .max, ordering: .relaxed)
    }

    /// Frees the unused preallocated space of a sealed segment, including space allocated by an earlier process.
    func releasePreallocatedSpace() {
        // Do this even after a failed allocation, which may have partly succeeded on a full disk.
        guard allocatedEnd.load(ordering: .relaxed) > 0 || preexistingSize >= Segment.minAllocation else { return }
        // Truncate to the file's current size, so that no batch is lost. On failure, the space stays allocated until
        // the segment is deleted.
        guard let file = try? file(), let size = try? file.size() else { return }
        try? file.truncate(to: size)
    }
}
