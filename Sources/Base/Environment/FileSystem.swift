// The file system abstraction: positioned vectored writes, explicit file and directory syncs, atomic renames, and
// read-only memory mappings that report faults as errors.
//
// Data is durable after `sync`. A new or renamed file is durable after `syncDirectory` of its directory.

package import Bytes

/// A file system. Any thread may call, and any call may block for as long as a disk takes.
package protocol FileSystem: Sendable {
    func open(_ path: String, mode: OpenMode) throws(FileError) -> any File
    /// Creates the directory and the missing ones above it.
    func createDirectory(_ path: String) throws(FileError)
    /// The entries of a directory, sorted by the bytes of their names.
    func entries(_ path: String) throws(FileError) -> [DirectoryEntry]
    /// Nil if the path does not exist.
    func attributes(_ path: String) throws(FileError) -> FileAttributes?
    /// Renames a file or directory, and atomically replaces a file at `target`.
    func rename(_ source: String, to target: String) throws(FileError)
    /// Removes a file or an empty directory.
    func remove(_ path: String) throws(FileError)
    func syncDirectory(_ path: String) throws(FileError)
    /// Locks the file at `path`, which it creates if necessary. Throws `.locked` if another process has the lock. The
    /// lock is released with the returned object.
    func lock(_ path: String) throws(FileError) -> any FileLock
    /// The disk of the directory `path`; nil if the kernel does not report every failed sync of it.
    func disk(_ path: String) throws(FileError) -> (any Disk)?
    /// The size of the file system of `path` in bytes, and how much is free for this process.
    func space(_ path: String) throws(FileError) -> (total: Int, free: Int)
    /// The machine's boot ID, or nil if unknown. Writes made under the same boot ID are still visible, even if they
    /// were never synced.
    var uptimeId: String? { get }
    /// The number of open files of this process, and its limit; nil if they are not known.
    var openFiles: OpenFiles? { get }
}

/// The number of open files of a process, and its limit. Sockets count as files.
package struct OpenFiles: Hashable, Sendable {
    package var count: Int
    package var limit: Int

    package init(count: Int, limit: Int) {
        self.count = count
        self.limit = limit
    }
}

extension FileSystem {
    package var uptimeId: String? { nil }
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

/// A whole disk. Any thread may call.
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
    /// For reading and writing. The file is created, or emptied if it exists.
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
    /// The time of the last change in wall-clock milliseconds.
    package var modified: Int64
    /// Nil if the file system has no ids.
    package var identity: FileIdentity?

    package init(size: Int, isDirectory: Bool, modified: Int64, identity: FileIdentity? = nil) {
        self.size = size
        self.isDirectory = isDirectory
        self.modified = modified
        self.identity = identity
    }
}

/// The id of a file or directory. All paths to it, by symbolic links or mounts, have the same.
package struct FileIdentity: Hashable, Sendable {
    package var device: UInt64
    package var inode: UInt64

    package init(device: UInt64, inode: UInt64) {
        self.device = device
        self.inode = inode
    }
}

/// A lock against other processes, until the object is released.
package protocol FileLock: AnyObject, Sendable {}

/// An open file, which is closed with the last reference. Any thread may call.
package protocol File: FileSource {
    var path: String { get }
    func size() throws(FileError) -> Int
    /// Reads `count` bytes from `position` on; fewer only at the end of the file.
    func read(at position: Int, count: Int) throws(FileError) -> ByteSlice
    /// Writes all slices one after the other, beginning at `position`. After an error any part of them may be in the
    /// file.
    func write(_ slices: [ByteSlice], at position: Int) throws(FileError)
    /// The same for one slice, without an array.
    func write(_ slice: ByteSlice, at position: Int) throws(FileError)
    /// Syncs the file (fdatasync). After `.notSynced`, the on-disk state is unknown, even if a later sync succeeds.
    func sync() throws(FileError)
    func truncate(to size: Int) throws(FileError)
    /// Preallocates disk space for `range` without changing the file size. Returns false if no space was preallocated.
    /// `truncate` frees space past the end of the file.
    func allocate(_ range: Range<Int>) -> Bool
    /// A read-only window for the first `count` bytes. It may be larger than the file, so that one window is enough for
    /// a growing file. Reads after the end throw, or return zeros up to the end of a page.
    func window(count: Int) throws(FileError) -> any ReadWindow
    /// Tells the system to read the range ahead. Does not wait for it.
    func willNeed(_ range: Range<Int>)
    /// Whether all of the range is in the page cache, or is being read into it; nil if the system does not tell. Costs
    /// less than `isResident` of a window.
    func isCached(_ range: Range<Int>) -> Bool?
    /// The underlying file to use for zero-copy sends.
    var source: any FileSource { get }
}

extension File {
    package var source: any FileSource { self }
    package func write(_ slice: ByteSlice, at position: Int) throws(FileError) { try write([slice], at: position) }
    package func allocate(_ range: Range<Int>) -> Bool { false }
    package func isCached(_ range: Range<Int>) -> Bool? { nil }
}

/// A read-only memory mapping of the start of a file. `copy` and `load` throw on disk failure or if the file has been
/// truncated.
package protocol ReadWindow: AnyObject, Sendable {
    var count: Int { get }
    /// Copies `count` bytes from `position` on to the start of `memory`. The range must lie inside the window.
    func copy(at position: Int, count: Int, into memory: Memory) throws(FileError)
    /// Reads the big-endian integer at `position`.
    func load<Value: FixedWidthInteger & BitwiseCopyable>(
        _ type: Value.Type, at position: Int
    ) throws(FileError) -> Value
    /// Whether all of the range is in memory, so that a read does not wait for the disk. The system may remove it from
    /// memory at any time.
    func isResident(_ range: Range<Int>) -> Bool
}

/// A failed file operation.
package struct FileError: Error, Hashable, Sendable, CustomStringConvertible {
    package enum Kind: Hashable, Sendable {
        case notFound
        case exists
        case noSpace
        case inputOutput
        /// A sync failed. The on-disk state is unknown, even if a later sync succeeds.
        case notSynced
        /// The log directory is offline after a failed sync.
        case offline
        /// The path does not belong to the log any more.
        case closed
        case notPermitted
        /// The file system is read-only.
        case readOnly
        case tooManyOpenFiles
        case locked
        case notEmpty
        /// The bytes are not in memory, and the caller does not wait for the disk.
        case wouldBlock
        case other
    }

    package var kind: Kind
    /// The call that failed, such as `pwritev`.
    package var operation: String
    package var path: String
    /// The error number of the system; 0 if there is none.
    package var errno: Int32

    package init(_ kind: Kind, operation: String, path: String, errno: Int32 = 0) {
        self.kind = kind
        self.operation = operation
        self.path = path
        self.errno = errno
    }

    /// The error of a read that does not wait for the disk.
    package static let wouldBlock = FileError(.wouldBlock, operation: "read without waiting", path: "")

    package var description: String { "cannot \(action) \(path): \(cause)" }

    private var cause: String {
        switch kind {
        case .notSynced:
            (errno == 0 ? "" : systemErrorText(errno) + "; ") + "which of its data are on the disk is unknown"
        case .locked: "another process has locked it"
        case .offline: "its log directory is offline after a failed sync"
        case .closed: "its log was closed, moved or deleted"
        case .wouldBlock: "it is not in memory"
        case _ where errno != 0: systemErrorText(errno)
        case .notFound: "there is no such file or directory"
        case .exists: "it exists already"
        case .noSpace: "the disk is full"
        case .inputOutput: "the disk failed to read or write"
        case .notPermitted: "permission denied"
        case .readOnly: "the file system is read-only"
        case .tooManyOpenFiles: "too many files are open"
        case .notEmpty: "the directory is not empty"
        case .other: "the system gave no reason"
        }
    }

    /// The action of the failed call, for the message.
    private var action: String {
        switch operation {
        case "pread", "read", "read mapping", "mmap", "read without waiting": "read"
        case "pwritev", "write", "append": "write to"
        case "fdatasync", "fsync", "syncfs": "sync"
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
