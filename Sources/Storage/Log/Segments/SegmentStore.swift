// Where the files of a log's segments lie. A `Segment` reads through its store alone; only a local store is written to.
//
// All functions may block, so a store must be as quick as a disk. What is in a bucket becomes a local file first
// (`CachedChunk`).

package import Basics
package import Bytes
package import Environment

package protocol SegmentStore: Sendable {
    /// Opens a file of the segment that begins at `base`, for reads of ranges. With `mayChange` a local one can be
    /// truncated and synced, too.
    func open(_ base: Offset, kind: SegmentFileKind, mayChange: Bool) throws(StorageError) -> any File
    /// All bytes of a small file; nil if the segment has none of this kind.
    func content(_ base: Offset, kind: SegmentFileKind) throws(StorageError) -> ByteSlice?
    /// When the batches of the segment were written last; nil if they are gone.
    func lastChange(_ base: Offset) throws(StorageError) -> Timestamp?
    /// The name of a file for people.
    func path(_ base: Offset, kind: SegmentFileKind) -> String
}

/// The directory of a partition.
struct LocalSegmentStore: SegmentStore {
    let directory: String
    let fileSystem: any FileSystem

    func open(_ base: Offset, kind: SegmentFileKind, mayChange: Bool) throws(StorageError) -> any File {
        try fileSystem.storage.open(path(base, kind: kind), mode: mayChange ? .update : .read)
    }

    func content(_ base: Offset, kind: SegmentFileKind) throws(StorageError) -> ByteSlice? {
        try CheckpointFile.content(path(base, kind: kind), fileSystem: fileSystem)
    }

    func lastChange(_ base: Offset) throws(StorageError) -> Timestamp? {
        try fileSystem.storage.attributes(path(base, kind: .log)).map { Timestamp(milliseconds: $0.modified) }
    }

    func path(_ base: Offset, kind: SegmentFileKind) -> String { directory + "/" + SegmentFiles.name(base, kind: kind) }
}
