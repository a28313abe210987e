// The interface through which a `Segment` opens and reads its files. All methods block.
//
// `LocalSegmentStore` is the only production implementation; the only other one is a test double. Tiered storage is not
// a store: it downloads data to a local file first (`CachedChunk`). A segment writes its index files directly through
// the local store's file system, not through this protocol.

package import Basics
package import Bytes
package import Environment

package protocol SegmentStore: Sendable {
    /// Opens a file of the segment at `base` for range reads. With `isWritable`, a local file can also be truncated and
    /// synced.
    func open(_ base: Offset, kind: SegmentFileKind, isWritable: Bool) throws(StorageError) -> any File
    /// All bytes of a small file; nil if the segment has none of this kind.
    func content(_ base: Offset, kind: SegmentFileKind) throws(StorageError) -> ByteSlice?
    /// The modification time of the segment's .log file, or nil if it no longer exists.
    func lastModified(_ base: Offset) throws(StorageError) -> Timestamp?
    /// A human-readable path for the file.
    func path(_ base: Offset, kind: SegmentFileKind) -> String
}

/// A store backed by a local partition directory.
struct LocalSegmentStore: SegmentStore {
    let directory: String
    let fileSystem: any FileSystem

    func open(_ base: Offset, kind: SegmentFileKind, isWritable: Bool) throws(StorageError) -> any File {
        try fileSystem.storage.open(path(base, kind: kind), mode: isWritable ? .update : .read)
    }

    func content(_ base: Offset, kind: SegmentFileKind) throws(StorageError) -> ByteSlice? {
        try CheckpointFile.content(path(base, kind: kind), fileSystem: fileSystem)
    }

    func lastModified(_ base: Offset) throws(StorageError) -> Timestamp? {
        try fileSystem.storage.attributes(path(base, kind: .log)).map { Timestamp(milliseconds: $0.modified) }
    }

    func path(_ base: Offset, kind: SegmentFileKind) -> String { directory + "/" + SegmentFiles.name(base, kind: kind) }
}
