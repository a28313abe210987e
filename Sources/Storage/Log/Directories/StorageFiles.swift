// Adapters that convert file errors to `StorageError`. `fileSystem.storage` and `file.storage` offer the same
// operations as the underlying objects.
//
// An operation on a path that the log no longer owns throws `.closed`; every other failure throws `.file`.

package import Bytes
package import Environment

extension FileSystem {
    /// This file system, with operations that throw `StorageError`.
    package var storage: StorageFileSystem { StorageFileSystem(fileSystem: self) }
}

extension File {
    /// This file, with operations that throw `StorageError`.
    package var storage: StorageFile { StorageFile(file: self) }
}

extension Disk {
    /// This disk, with a sync that throws `StorageError`.
    package var storage: StorageDisk { StorageDisk(disk: self) }
}

extension FileMapping {
    /// This memory mapping, with operations that throw `StorageError`.
    package var storage: StorageMapping { StorageMapping(mapping: self) }
}

/// Operations of a `FileSystem` that throw `StorageError`.
package struct StorageFileSystem: Sendable {
    fileprivate let fileSystem: any FileSystem

    package func open(_ path: String, mode: OpenMode) throws(StorageError) -> any File {
        do { return try fileSystem.open(path, mode: mode) } catch { throw StorageError(error) }
    }

    /// Opens the file at `path` and returns it with its size in bytes.
    package func openWithSize(
        _ path: String, mode: OpenMode = .read
    ) throws(StorageError) -> (file: any File, size: Int) {
        let file = try open(path, mode: mode)
        return (file, try file.storage.size())
    }

    package func createDirectory(_ path: String) throws(StorageError) {
        do { try fileSystem.createDirectory(path) } catch { throw StorageError(error) }
    }

    package func entries(_ path: String) throws(StorageError) -> [DirectoryEntry] {
        do { return try fileSystem.entries(path) } catch { throw StorageError(error) }
    }

    package func attributes(_ path: String) throws(StorageError) -> FileAttributes? {
        do { return try fileSystem.attributes(path) } catch { throw StorageError(error) }
    }

    package func rename(_ source: String, to target: String) throws(StorageError) {
        do { try fileSystem.rename(source, to: target) } catch { throw StorageError(error) }
    }

    package func remove(_ path: String) throws(StorageError) {
        do { try fileSystem.remove(path) } catch { throw StorageError(error) }
    }

    /// Removes the file at `path`; does nothing if there is none.
    package func removeIfPresent(_ path: String) throws(StorageError) {
        if try attributes(path) != nil { try remove(path) }
    }

    package func syncDirectory(_ path: String) throws(StorageError) {
        do { try fileSystem.syncDirectory(path) } catch { throw StorageError(error) }
    }

    package func lock(_ path: String) throws(StorageError) -> any FileLock {
        do { return try fileSystem.lock(path) } catch { throw StorageError(error) }
    }

    package func disk(_ path: String) throws(StorageError) -> (any Disk)? {
        do { return try fileSystem.disk(path) } catch { throw StorageError(error) }
    }
}

/// Operations of a `File` that throw `StorageError`.
package struct StorageFile: Sendable {
    fileprivate let file: any File

    package func size() throws(StorageError) -> Int {
        do { return try file.size() } catch { throw StorageError(error) }
    }

    package func read(at position: Int, count: Int) throws(StorageError) -> ByteSlice {
        do { return try file.read(at: position, count: count) } catch { throw StorageError(error) }
    }

    package func write(_ slices: [ByteSlice], at position: Int) throws(StorageError) {
        do { try file.write(slices, at: position) } catch { throw StorageError(error) }
    }

    func write(_ slice: ByteSlice, at position: Int) throws(StorageError) {
        do { try file.write(slice, at: position) } catch { throw StorageError(error) }
    }

    package func sync() throws(StorageError) {
        do { try file.sync() } catch { throw StorageError(error) }
    }

    package func truncate(to size: Int) throws(StorageError) {
        do { try file.truncate(to: size) } catch { throw StorageError(error) }
    }

    /// Memory-maps the first `count` bytes of the file.
    package func mapping(count: Int) throws(StorageError) -> any FileMapping {
        do { return try file.mapping(count: count) } catch { throw StorageError(error) }
    }
}

/// The operation of a `Disk`, throwing `StorageError`.
package struct StorageDisk: Sendable {
    fileprivate let disk: any Disk

    package func sync() throws(StorageError) {
        do { try disk.sync() } catch { throw StorageError(error) }
    }
}

/// Operations of a `FileMapping` that throw `StorageError`.
package struct StorageMapping: Sendable {
    fileprivate let mapping: any FileMapping

    package func copy(at position: Int, count: Int, into memory: Memory) throws(StorageError) {
        do { try mapping.copy(at: position, count: count, into: memory) } catch { throw StorageError(error) }
    }

    package func loadUInt64(at position: Int) throws(StorageError) -> UInt64 {
        do { return try mapping.loadUInt64(at: position) } catch { throw StorageError(error) }
    }
}
