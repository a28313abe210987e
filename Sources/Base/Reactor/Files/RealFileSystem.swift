// Path-based file and directory operations on Linux. Thread-safe.

import Bytes
import CLinux
package import Environment
import Glibc

/// The production `FileSystem`.
package struct RealFileSystem: FileSystem {
    private let calls: any SystemCalls

    package init(calls: any SystemCalls = LinuxCalls()) { self.calls = calls }

    // Safety: in every call that takes a path, the string outlives the call and the kernel retains no pointer.

    private func check(_ result: Int32, operation: String, path: String) throws(FileError) {
        if result < 0 { throw FileError(errno: -result, operation: operation, path: path) }
    }

    private func openDescriptor(_ path: String, mode: martlet_open_mode) throws(FileError) -> Descriptor {
        let number = unsafe martlet_open(path, mode)
        try check(number, operation: "open", path: path)
        return Descriptor(number)
    }

    package func open(_ path: String, mode: OpenMode) throws(FileError) -> any File {
        let systemMode =
            switch mode {
            case .read: MARTLET_READ
            case .update: MARTLET_UPDATE
            case .create: MARTLET_CREATE
            case .replace: MARTLET_REPLACE
            }
        return RealFile(try openDescriptor(path, mode: systemMode), path: path, calls: calls)
    }

    package var openFiles: OpenFiles? {
        var limit: Int64 = 0
        // Safety: the call writes only to `limit`.
        let count = unsafe martlet_count_open_files(&limit)
        return count < 0 ? nil : OpenFiles(count: Int(clamping: count), limit: Int(clamping: limit))
    }

    package var bootId: String? { RealFileSystem.cachedBootId }

    private static let cachedBootId: String? = {
        let file = try? RealFileSystem().open("/proc/sys/kernel/random/boot_id", mode: .read)
        guard let text = try? file?.read(at: 0, count: 36), text.count == 36 else { return nil }
        return text.string
    }()

    package func createDirectory(_ path: String) throws(FileError) {
        let result = unsafe martlet_make_directory(path)
        if result == -EEXIST, try attributes(path)?.isDirectory == true { return }
        guard result == -ENOENT, let slash = path.lastIndex(of: "/"), slash != path.startIndex else {
            return try check(result, operation: "mkdir", path: path)
        }
        try createDirectory(String(path[..<slash]))
        let retryResult = unsafe martlet_make_directory(path)
        if retryResult != -EEXIST { try check(retryResult, operation: "mkdir", path: path) }
    }

    package func entries(_ path: String) throws(FileError) -> [DirectoryEntry] {
        var directory: OpaquePointer?
        try check(unsafe martlet_folder_open(path, &directory), operation: "opendir", path: path)
        defer { unsafe martlet_folder_close(directory) }
        var found: [DirectoryEntry] = []
        while true {
            var name: UnsafePointer<CChar>?
            var isDirectory: Int32 = 0
            let result = unsafe martlet_folder_next(directory, &name, &isDirectory)
            try check(result, operation: "readdir", path: path)
            guard result == 1, let text = unsafe name else { break }
            found.append(DirectoryEntry(name: unsafe String(cString: text), isDirectory: isDirectory != 0))
        }
        // Safety: both strings outlive the call.
        return found.sorted { unsafe strcmp($0.name, $1.name) < 0 }
    }

    package func attributes(_ path: String) throws(FileError) -> FileAttributes? {
        var found = martlet_attributes()
        let result = unsafe martlet_attributes_of(path, &found)
        if result == -ENOENT || result == -ENOTDIR { return nil }
        try check(result, operation: "stat", path: path)
        return FileAttributes(
            size: Int(found.size), isDirectory: found.is_directory != 0, modified: found.modified_ms,
            identity: FileIdentity(device: found.device, inode: found.inode))
    }

    package func rename(_ source: String, to target: String) throws(FileError) {
        try check(unsafe martlet_rename(source, target), operation: "rename", path: source)
    }

    package func remove(_ path: String) throws(FileError) {
        try check(unsafe martlet_remove(path), operation: "unlink", path: path)
    }

    package func syncDirectory(_ path: String) throws(FileError) {
        let directory = try openDescriptor(path, mode: MARTLET_FOLDER)
        var result = calls.syncDirectory(directory.raw)
        while result == -EINTR { result = calls.syncDirectory(directory.raw) }
        if result < 0 { throw FileError(.notSynced, operation: "fsync", path: path, errno: -result) }
    }

    package func disk(_ path: String) throws(FileError) -> (any Disk)? {
        guard martlet_sync_disk_reports() != 0 else { return nil }
        return RealDisk(directory: try openDescriptor(path, mode: MARTLET_FOLDER), path: path, calls: calls)
    }

    package func lock(_ path: String) throws(FileError) -> any FileLock {
        let file = try openDescriptor(path, mode: MARTLET_CREATE)
        let result = martlet_lock(file.raw)
        if result == -EAGAIN || result == -EACCES {
            throw FileError(.locked, operation: "fcntl", path: path, errno: -result)
        }
        try check(result, operation: "fcntl", path: path)
        return HeldLock(file)
    }

    package func space(_ path: String) throws(FileError) -> (total: Int, free: Int) {
        var total: Int64 = 0
        var free: Int64 = 0
        try check(unsafe martlet_space(path, &total, &free), operation: "statvfs", path: path)
        return (Int(total), Int(free))
    }
}

/// Holds a file lock and unlocks it explicitly. Closing the file is not enough while a child process between fork and
/// exec has a copy of the descriptor.
private final class HeldLock: FileLock {
    private let file: Descriptor

    init(_ file: Descriptor) { self.file = file }

    deinit { _ = martlet_unlock(file.raw) }
}

/// The disk containing a directory. The directory stays open because the kernel reports a writeback error once per open
/// descriptor.
private final class RealDisk: Disk {
    private let directory: Descriptor
    private let path: String
    private let calls: any SystemCalls

    init(directory: Descriptor, path: String, calls: any SystemCalls) {
        self.directory = directory
        self.path = path
        self.calls = calls
    }

    func sync() throws(FileError) {
        let result = calls.syncDisk(directory.raw)
        if result < 0 { throw FileError(.notSynced, operation: "syncfs", path: path, errno: -result) }
    }
}
