// The file system abstraction: positioned vectored writes, explicit file and directory syncs, atomic renames, and
// read-only memory mappings that report faults as errors.
//
// Data is durable after `sync`. A new or renamed file is durable after `syncDirectory` of its directory.

package import Bytes

/// Thread-safe. Any call may block on disk I/O.
package protocol FileSystem: Sendable {
    func open(_ path: String, mode: OpenMode) throws(FileError) -> any File
    /// Creates the directory and any missing parents.
    func createDirectory(_ path: String) throws(FileError)
    /// Lists a directory, sorted bytewise by name.
    func entries(_ path: String) throws(FileError) -> [DirectoryEntry]
    /// Nil if the path does not exist.
    func attributes(_ path: String) throws(FileError) -> FileAttributes?
    /// Renames a file or directory, and atomically replaces a file at `target`.
    func rename(_ source: String, to target: String) throws(FileError)
    /// Removes a file or an empty directory.
    func remove(_ path: String) throws(FileError)
    func syncDirectory(_ path: String) throws(FileError)
    /// Locks the file at `path`, creating it if necessary. Throws `.locked` if another process holds the lock. The lock
    /// is held until the returned object is deallocated.
    func lock(_ path: String) throws(FileError) -> any FileLock
    /// Returns the disk containing the directory `path`, or nil if the kernel's syncfs does not report errors reliably.
    func disk(_ path: String) throws(FileError) -> (any Disk)?
    /// Returns the total and available bytes of the file system containing `path`.
    func space(_ path: String) throws(FileError) -> (total: Int, free: Int)
    /// The machine's boot ID, or nil if unknown. Writes made under the same boot ID are still visible, even if they
    /// were never synced.
    var bootId: String? { get }
    /// This process's file descriptor usage, or nil if unknown.
    var openFiles: OpenFiles? { get }
}

/// A process's open file descriptor count and limit, including sockets.
package struct OpenFiles: Hashable, Sendable {
    package var count: Int
    package var limit: Int

    package init(count: Int, limit: Int) {
        self.count = count
        self.limit = limit
    }
}

extension FileSystem {
    package var bootId: String? { nil }
    package var openFiles: OpenFiles? { nil }

    /// Whether `path` definitely does not exist. Returns false on an I/O error.
    package func isMissing(_ path: String) -> Bool {
        do throws(FileError) {
            return try attributes(path) == nil
        } catch {
            return false
        }
    }
}

/// A mounted file system that can be synced in one call. Thread-safe.
package protocol Disk: AnyObject, Sendable {
    /// Syncs all files and directories on the disk (syncfs). Throws if any writeback has failed since the last call.
    func sync() throws(FileError)
}

package enum OpenMode: Sendable {
    case read
    /// For reading and writing. The file must exist.
    case update
    /// For reading and writing. The file is created if it does not exist.
    case create
    /// For reading and writing. The file is created, or truncated if it exists.
    case replace
}

package struct DirectoryEntry: Hashable, Sendable {
    package var name: String
    package var isDirectory: Bool

    package init(name: String, isDirectory: Bool) {
        self.name = name
        self.isDirectory = isDirectory
    }
}

package struct FileAttributes: Hashable, Sendable {
    package var size: Int
    package var isDirectory: Bool
    /// The modification time in milliseconds since the Unix epoch.
    package var modified: Int64
    /// Nil if the file system has no inode numbers.
    package var identity: FileIdentity?

    package init(size: Int, isDirectory: Bool, modified: Int64, identity: FileIdentity? = nil) {
        self.size = size
        self.isDirectory = isDirectory
        self.modified = modified
        self.identity = identity
    }
}

/// Identifies a file or directory regardless of the symbolic links or mounts used to reach it.
package struct FileIdentity: Hashable, Sendable {
    package var device: UInt64
    package var inode: UInt64

    package init(device: UInt64, inode: UInt64) {
        self.device = device
        self.inode = inode
    }
}

/// An inter-process lock, held until the object is deallocated.
package protocol FileLock: AnyObject, Sendable {}

/// An open file, closed when the last reference is released. Thread-safe.
package protocol File: FileSource {
    var path: String { get }
    func size() throws(FileError) -> Int
    /// Reads `count` bytes at `position`. Returns fewer only at end of file.
    func read(at position: Int, count: Int) throws(FileError) -> ByteSlice
    /// Writes the slices contiguously at `position`. After an error, the data may be partially written.
    func write(_ slices: [ByteSlice], at position: Int) throws(FileError)
    /// Writes a single slice without allocating an array.
    func write(_ slice: ByteSlice, at position: Int) throws(FileError)
    /// Syncs the file (fdatasync). After `.notSynced`, the on-disk state is unknown, even if a later sync succeeds.
    func sync() throws(FileError)
    /// Starts writing `range` to disk, and may block while the disk's queue is full. This makes nothing durable. A
    /// failure to write the range is reported by the next `sync`.
    func startWriteback(_ range: Range<Int>)
    /// Waits until the disk has accepted the started part of `range`, which still makes nothing durable. Throws
    /// `.notSynced` if any writeback of the file has failed; the next `sync` then fails too.
    func awaitWriteback(_ range: Range<Int>) throws(FileError)
    func truncate(to size: Int) throws(FileError)
    /// Preallocates disk space for `range` without changing the file size. Returns false if no space was preallocated.
    /// `truncate` frees space past the end of the file.
    func allocate(_ range: Range<Int>) -> Bool
    /// Maps the first `count` bytes read-only. The mapping may be larger than the file, so a growing file need not be
    /// remapped. Reads past end of file return zeros within the last page and throw beyond it.
    func mapping(count: Int) throws(FileError) -> any FileMapping
    /// Starts asynchronous readahead of `range`.
    func willNeed(_ range: Range<Int>)
    /// Whether the whole range is in the page cache or being read into it; nil if the kernel cannot report this.
    /// Cheaper than `FileMapping.isResident`.
    func isCached(_ range: Range<Int>) -> Bool?
    /// The underlying file to use for zero-copy sends.
    var source: any FileSource { get }
}

extension File {
    package var source: any FileSource { self }
    package func write(_ slice: ByteSlice, at position: Int) throws(FileError) { try write([slice], at: position) }
    package func startWriteback(_ range: Range<Int>) {}
    package func awaitWriteback(_ range: Range<Int>) throws(FileError) {}
    package func allocate(_ range: Range<Int>) -> Bool { false }
    package func isCached(_ range: Range<Int>) -> Bool? { nil }
}

/// A read-only memory mapping of the start of a file. Reads throw on disk failure or if the file has been
/// truncated.
package protocol FileMapping: AnyObject, Sendable {
    var count: Int { get }
    /// Copies `count` bytes at `position` to the start of `memory`. The range must lie within the mapping.
    func copy(at position: Int, count: Int, into memory: Memory) throws(FileError)
    /// Reads the big-endian integer at `position`. Not generic, because a call through the protocol is not specialized.
    func loadUInt64(at position: Int) throws(FileError) -> UInt64
    /// Whether the whole range is in memory, so that a read would not block. The kernel may evict it at any time.
    func isResident(_ range: Range<Int>) -> Bool
}

/// A failed file operation.
package struct FileError: Error, Hashable, Sendable, CustomStringConvertible {
    package enum Kind: Hashable, Sendable {
        case notFound
        case exists
        case noSpace
        /// The device or its file system has failed: EIO, or an error such as EUCLEAN or ENODEV.
        case inputOutput
        /// A sync failed. The on-disk state is unknown, even if a later sync succeeds.
        case notSynced
        /// The log directory is offline after a disk failure.
        case offline
        /// The path no longer belongs to the log.
        case closed
        case notPermitted
        /// The file system is read-only.
        case readOnly
        case tooManyOpenFiles
        case locked
        case notEmpty
        /// A non-blocking read found that the data is not in memory.
        case wouldBlock
        case other
    }

    package var kind: Kind
    /// The call that failed, such as `pwritev`.
    package var operation: String
    package var path: String
    /// The errno value, or 0 if there is none.
    package var errno: Int32

    package init(_ kind: Kind, operation: String, path: String, errno: Int32 = 0) {
        self.kind = kind
        self.operation = operation
        self.path = path
        self.errno = errno
    }

    /// The error thrown when a non-blocking read would need disk I/O.
    package static let wouldBlock = FileError(.wouldBlock, operation: "read without waiting", path: "")

    package var description: String { "cannot \(action) \(path): \(cause)" }

    private var cause: String {
        switch kind {
        case .notSynced:
            (errno == 0 ? "" : systemErrorText(errno) + "; ") + "some data may not have reached the disk"
        case .locked: "another process has locked it"
        case .offline: "its log directory is offline after a disk failure"
        case .closed: "its log was closed, moved or deleted"
        case .wouldBlock: "it is not in memory"
        case _ where errno != 0: systemErrorText(errno)
        case .notFound: "no such file or directory"
        case .exists: "it already exists"
        case .noSpace: "the disk is full"
        case .inputOutput: "disk I/O error"
        case .notPermitted: "permission denied"
        case .readOnly: "the file system is read-only"
        case .tooManyOpenFiles: "too many files are open"
        case .notEmpty: "the directory is not empty"
        case .other: "unknown error"
        }
    }

    /// The verb that describes the failed call in error messages.
    private var action: String {
        switch operation {
        case "pread", "read", "read mapping", "mmap", "read without waiting": "read"
        case "pwritev", "write", "append": "write to"
        case "fdatasync", "fsync", "syncfs", "sync_file_range": "sync"
        case "ftruncate": "truncate"
        case "fstat", "stat": "read the attributes of"
        case "statvfs": "read the free space of"
        case "opendir", "readdir": "list"
        case "mkdir": "create"
        case "unlink": "remove"
        case "fcntl": "lock"
        default: operation
        }
    }
}
