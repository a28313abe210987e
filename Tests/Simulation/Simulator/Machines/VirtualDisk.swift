// A simulated file system that loses unsynced data. A write becomes durable when its file is synced, and a directory
// entry when its parent directory is synced.
//
// A killed process loses no writes. After a power loss, each file keeps its synced content and a random prefix of later
// writes, the last possibly torn. Each directory independently keeps its synced entries and a prefix of later changes.
//
// Tests that need no crashes use `MemoryFiles`.

import Basics
import Bytes
import Environment

/// Observes file writes and syncs.
protocol DiskObserver: AnyObject {
    func wrote(_ bytes: [UInt8], to path: String)
    /// What was written to the file is durable; of all files if none is named.
    func synced(_ path: String?)
}

/// The disk of one simulated machine; it outlives the processes that use it.
///
/// Proof of `@unchecked Sendable`: as for `Simulator`.
final class VirtualDisk: FileSystem, @unchecked Sendable {
    let simulator: Simulator
    private var root: Directory
    private var locks: Set<String> = []
    private var powerCuts = 0
    private var volumesWithUnreportedError: Set<String> = []
    let faults: DiskFaults
    /// How far the machine's wall clock is off, in milliseconds.
    var wallClockJump: Int64 = 0
    /// Told of each write and sync that succeeded.
    weak var observer: (any DiskObserver)?

    init(_ simulator: Simulator) {
        self.simulator = simulator
        faults = DiskFaults(simulator)
        root = Directory()
    }

    private static func parts(_ path: String) -> [Substring] { path.split(separator: "/") }

    /// The file or directory at a path.
    private func node(_ parts: some Sequence<Substring>) -> Directory.Node? {
        var node = Directory.Node.directory(root)
        for part in parts {
            guard case .directory(let directory) = node, let next = directory.nodes[String(part)] else { return nil }
            node = next
        }
        return node
    }

    private func directory(_ path: String, operation: String) throws(FileError) -> Directory {
        guard case .directory(let directory)? = node(VirtualDisk.parts(path)) else {
            throw FileError(.notFound, operation: operation, path: path)
        }
        return directory
    }

    /// Splits a path into its parent directory and last component.
    private func place(_ path: String, operation: String) throws(FileError) -> (directory: Directory, name: String) {
        let parts = VirtualDisk.parts(path)
        guard let name = parts.last, case .directory(let directory)? = node(parts.dropLast()) else {
            throw FileError(.notFound, operation: operation, path: path)
        }
        return (directory, String(name))
    }

    // MARK: Content

    /// Another disk with the same content, all of it durable.
    func copy(in simulator: Simulator) -> VirtualDisk {
        let copy = VirtualDisk(simulator)
        copy.root = root.copy(in: simulator)
        copy.powerCuts = powerCuts
        return copy
    }

    /// The paths of all files below `directory`, sorted.
    func files(in directory: String) -> [String] {
        guard case .directory(let found)? = node(VirtualDisk.parts(directory)) else { return [] }
        return found.paths(below: directory).sorted()
    }

    /// Bytes of all files below `directory`.
    func used(_ directory: String) -> Int {
        guard case .directory(let found)? = node(VirtualDisk.parts(directory)) else { return 0 }
        return found.byteCount
    }

    /// Direct access to a file's content, for inspection and corruption.
    subscript(path: String) -> [UInt8]? {
        get {
            guard case .file(let inode)? = node(VirtualDisk.parts(path)) else { return nil }
            return inode.content
        }
        set {
            guard let newValue, case .file(let inode)? = node(VirtualDisk.parts(path)) else { return }
            inode.replace(with: newValue)
        }
    }

    // MARK: Faults

    /// The process that held locks is dead.
    func releaseLocks() { locks = [] }

    func cutPower() {
        powerCuts += 1
        volumesWithUnreportedError = []
        root.cutPower(simulator)
    }

    /// Fails the kernel's own writeback of all unsynced data below `path`, as `failsSyncs` does for a sync. The process
    /// learns of it from the next sync of an affected file, or of the whole volume.
    func failWriteback(below path: String) {
        guard case .directory(let found)? = node(VirtualDisk.parts(path)), found.failWriteback() else { return }
        volumesWithUnreportedError.insert(VirtualDisk.volumePath(of: path))
    }

    var bootId: String? { "\(powerCuts)" }

    /// A new disk takes the place of this one.
    func erase() {
        root = Directory()
        volumesWithUnreportedError = []
    }

    /// Erases one top-level directory.
    func erase(_ path: String) {
        root.change([(String(path.dropFirst()), nil)])
        root.sync()
        volumesWithUnreportedError.remove(path)
    }

    /// Durably removes `path`. No process may be running.
    func lose(_ path: String) { put(nil, at: path) }

    /// A copy of the directory at `path`.
    func backup(_ path: String) -> Directory? {
        guard case .directory(let directory)? = node(VirtualDisk.parts(path)) else { return nil }
        return directory.copy(in: simulator)
    }

    /// Replaces `path` with a backup. No process may be running.
    func restore(_ backup: Directory, at path: String) { put(.directory(backup.copy(in: simulator)), at: path) }

    /// Durably creates a file. No process may be running.
    func restore(_ content: [UInt8], at path: String) {
        let inode = Inode(simulator)
        inode.replace(with: content)
        put(.file(inode), at: path)
    }

    private func put(_ node: Directory.Node?, at path: String) {
        guard let place = try? place(path, operation: "put") else { return }
        place.directory.change([(place.name, node)])
        place.directory.sync()
    }

    /// Free bytes on the volume of `path`, or nil if unlimited.
    func freeBytes(_ path: String) -> Int? {
        faults.volume(of: path).flatMap { volume in volume.capacity.map { $0 - used(volume.path) } }
    }

    private func requireSpace(_ operation: String, path: String) throws(FileError) {
        if let freeBytes = freeBytes(path), freeBytes <= 0 {
            throw FileError(.noSpace, operation: operation, path: path)
        }
    }

    // MARK: FileSystem

    func open(_ path: String, mode: OpenMode) throws(FileError) -> any File {
        try faults.open(path, forWriting: mode != .read)
        let (directory, name) = try place(path, operation: "open")
        if case .file(let inode)? = directory.nodes[name] {
            if mode == .replace {
                try faults.change("open", path: path)
                inode.change(.truncate(0))
            }
            return VirtualFile(path, inode: inode, disk: self)
        }
        guard mode == .create || mode == .replace else { throw FileError(.notFound, operation: "open", path: path) }
        try faults.change("open", path: path)
        try requireSpace("open", path: path)
        let inode = Inode(simulator)
        directory.change([(name, .file(inode))])
        return VirtualFile(path, inode: inode, disk: self)
    }

    func createDirectory(_ path: String) throws(FileError) {
        var directory = root
        for part in VirtualDisk.parts(path) {
            let name = String(part)
            if case .directory(let next)? = directory.nodes[name] {
                directory = next
                continue
            }
            guard directory.nodes[name] == nil else { throw FileError(.exists, operation: "mkdir", path: path) }
            try faults.change("mkdir", path: path)
            try requireSpace("mkdir", path: path)
            let made = Directory()
            directory.change([(name, .directory(made))])
            directory = made
        }
    }

    func entries(_ path: String) throws(FileError) -> [DirectoryEntry] {
        try faults.access("opendir", path: path)
        return try directory(path, operation: "opendir").nodes.map { name, node in
            if case .directory = node { return DirectoryEntry(name: name, isDirectory: true) }
            return DirectoryEntry(name: name, isDirectory: false)
        }.sorted { $0.name.utf8.lexicographicallyPrecedes($1.name.utf8) }
    }

    func attributes(_ path: String) throws(FileError) -> FileAttributes? {
        try faults.access("stat", path: path)
        switch node(VirtualDisk.parts(path)) {
        case .file(let inode):
            return FileAttributes(size: inode.content.count, isDirectory: false, modified: inode.modified)
        case .directory: return FileAttributes(size: 0, isDirectory: true, modified: 0)
        case nil: return nil
        }
    }

    func rename(_ source: String, to target: String) throws(FileError) {
        let from = try place(source, operation: "rename")
        let to = try place(target, operation: "rename")
        guard let node = from.directory.nodes[from.name] else {
            throw FileError(.notFound, operation: "rename", path: source)
        }
        precondition(from.directory === to.directory, "names move inside their folder only")
        try faults.change("rename", path: source)
        from.directory.change([(from.name, nil), (to.name, node)])
    }

    func remove(_ path: String) throws(FileError) {
        let (directory, name) = try place(path, operation: "unlink")
        guard let node = directory.nodes[name] else { throw FileError(.notFound, operation: "unlink", path: path) }
        if case .directory(let inner) = node, !inner.nodes.isEmpty {
            throw FileError(.notEmpty, operation: "unlink", path: path)
        }
        try faults.change("unlink", path: path)
        directory.change([(name, nil)])
    }

    func syncDirectory(_ path: String) throws(FileError) {
        let directory = try directory(path, operation: "fsync")
        try faults.sync("fsync", path: path)
        directory.sync()
    }

    func disk(_ path: String) throws(FileError) -> (any Disk)? {
        VirtualVolume(self, path: VirtualDisk.volumePath(of: path))
    }

    private static func volumePath(of path: String) -> String { "/" + (parts(path).first ?? "") }

    /// As on Linux, the volume reports a failed sync of one of its files once more.
    func recordFailedSync(of path: String) { volumesWithUnreportedError.insert(VirtualDisk.volumePath(of: path)) }

    /// Makes everything durable below `path`.
    fileprivate func syncAll(_ path: String) throws(FileError) {
        let directory = try directory(path, operation: "syncfs")
        try faults.syncAll(path) { directory.drop() }
        directory.syncAll()
        if volumesWithUnreportedError.remove(path) != nil {
            throw FileError(.notSynced, operation: "syncfs", path: path)
        }
        observer?.synced(nil)
    }

    func lock(_ path: String) throws(FileError) -> any FileLock {
        try faults.open(path, forWriting: true)
        guard locks.insert(path).inserted else { throw FileError(.locked, operation: "lock", path: path) }
        let (directory, name) = try place(path, operation: "lock")
        if directory.nodes[name] == nil { directory.change([(name, .file(Inode(simulator)))]) }
        return VirtualLock()
    }

    func space(_ path: String) throws(FileError) -> (total: Int, free: Int) {
        guard let total = faults.volume(of: path).flatMap({ $0.capacity ?? $0.size }) else { return (1 << 40, 1 << 39) }
        return (total, max(0, total - used(path)))
    }
}

final class VirtualLock: FileLock {}

/// Each top-level directory is a separate volume.
///
/// Proof of `@unchecked Sendable`: as for `Simulator`.
private final class VirtualVolume: Disk, @unchecked Sendable {
    private let disk: VirtualDisk
    private let path: String

    init(_ disk: VirtualDisk, path: String) {
        self.disk = disk
        self.path = path
    }

    func sync() throws(FileError) { try disk.syncAll(path) }
}
