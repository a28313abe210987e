import Basics
import Bytes
import CLinux
import Environment
import Glibc
import Reactor
import Testing

private func pattern(_ count: Int) -> [UInt8] { (0..<count).map { UInt8(truncatingIfNeeded: $0 &* 31 &+ $0 >> 8) } }

/// The space that the file has on its disk.
private func allocatedBytes(_ path: String) -> Int {
    var found = stat()
    // Safety: the structure is filled by the call and not kept.
    _ = unsafe stat(path, &found)
    return Int(found.st_blocks) * 512
}

@Suite struct FileTests {
    private let files: any FileSystem = RealFileSystem()

    @Test func `a file is read completely unless it exceeds the limit`() throws {
        try withDirectory { directory in
            let content = pattern(200_000)
            try files.open("\(directory)/f", mode: .create).write([ByteSlice(content)], at: 0)
            #expect(try InputFile.contents(of: "\(directory)/f", limit: content.count)?.array == content)
            #expect(try InputFile.contents(of: "\(directory)/f", limit: content.count - 1) == nil)
            #expect(try InputFile.contents(of: "/dev/zero", limit: 1 << 20) == nil)
        }
    }

    @Test func `a path that cannot be inspected is not reported as missing`() throws {
        try withDirectory { directory in
            #expect(files.isMissing("\(directory)/f"))
            #expect(!files.isMissing(directory))
            #expect(!files.isMissing("\(directory)/" + String(repeating: "f", count: 300)))
        }
    }

    @Test func `a vectored write handles more buffers than one system call accepts`() throws {
        try withDirectory { directory in
            let file = try files.open("\(directory)/f", mode: .create)
            let slices = (0..<3000).map { ByteSlice(pattern($0 % 7)) }
            try file.write(slices, at: 5)
            let expected = slices.flatMap(\.array)
            #expect(try file.size() == 5 + expected.count)
            #expect(try file.read(at: 5, count: expected.count).array == expected)
            #expect(try file.read(at: expected.count, count: 100).count == 5)
            #expect(try file.read(at: 1 << 30, count: 100).isEmpty)
            try file.write([], at: 0)
            try file.write([.empty], at: 0)
            try file.sync()
            try file.truncate(to: 9)
            #expect(try file.size() == 9)
        }
    }

    @Test func `preallocating and releasing space leaves the file size unchanged`() throws {
        try withDirectory { directory in
            let file = try files.open("\(directory)/f", mode: .create)
            try file.write([ByteSlice(pattern(5000))], at: 0)
            // Not every file system can do it.
            guard file.allocate(5000..<3 << 20) else { return }
            #expect(try file.size() == 5000)
            #expect(allocatedBytes("\(directory)/f") >= 3 << 20)
            #expect(try file.read(at: 0, count: 10_000).array == pattern(5000))
            try file.truncate(to: 5000)
            #expect(allocatedBytes("\(directory)/f") < 1 << 20)
            #expect(try file.read(at: 0, count: 10_000).array == pattern(5000))
        }
    }

    @Test func `writes and reads go on after short and interrupted calls`() throws {
        try withDirectory { directory in
            let writes = Script([3, -Int(EINTR), 1, 20, -Int(EINTR)])
            let reads = Script([1, -Int(EINTR), 5, 2])
            let syncs = Script([-Int(EINTR)])
            var calls = ScriptedCalls()
            calls.onWrite = { _ in writes.next }
            calls.onRead = { _ in reads.next }
            calls.onSync = { _ in syncs.next }
            let file = try RealFileSystem(calls: calls).open("\(directory)/f", mode: .create)
            try file.write((1...40).map { ByteSlice(pattern($0)) }, at: 0)
            try file.sync()
            let expected = (1...40).flatMap { pattern($0) }
            #expect(try file.read(at: 0, count: 5000).array == expected)
            #expect(writes.isDone && reads.isDone && syncs.isDone)
        }
    }

    @Test func `disk errors are thrown by the failing call`() throws {
        try withDirectory { directory in
            let path = "\(directory)/f"
            var calls = ScriptedCalls()
            let writes = Script([2, -Int(ENOSPC), -Int(EIO)])
            calls.onWrite = { _ in writes.next }
            calls.onRead = { _ in -Int(EIO) }
            let syncs = Script([-Int(EIO)])
            calls.onSync = { _ in syncs.next }
            calls.onTruncate = { _ in -Int(EIO) }
            let file = try RealFileSystem(calls: calls).open(path, mode: .create)
            let data = [ByteSlice([1, 2, 3])]
            #expect(throws: FileError(.noSpace, operation: "pwritev", path: path, errno: ENOSPC)) {
                try file.write(data, at: 0)
            }
            #expect(throws: FileError(.inputOutput, operation: "pwritev", path: path, errno: EIO)) {
                try file.write(data, at: 0)
            }
            #expect(throws: FileError(.inputOutput, operation: "pread", path: path, errno: EIO)) {
                try file.read(at: 0, count: 1)
            }
            #expect(throws: FileError(.notSynced, operation: "fdatasync", path: path, errno: EIO)) { try file.sync() }
            #expect(throws: FileError(.inputOutput, operation: "ftruncate", path: path, errno: EIO)) {
                try file.truncate(to: 0)
            }
        }
    }

    @Test func `a failed sync is not retried`() throws {
        try withDirectory { directory in
            let syncs = Script([-Int(EIO), -Int(EINTR)])
            var calls = ScriptedCalls()
            calls.onSync = { _ in syncs.next }
            let file = try RealFileSystem(calls: calls).open("\(directory)/f", mode: .create)
            #expect(throws: FileError.self) { try file.sync() }
            #expect(!syncs.isDone)
        }
    }

    @Test func `a file lock is exclusive within and across processes until released`() throws {
        try withDirectory { directory in
            let path = "\(directory)/.lock"
            var lock: (any FileLock)? = try files.lock(path)
            let refusal = #expect(throws: FileError.self) { try files.lock(path) }
            #expect(refusal?.kind == .locked)
            #expect(isRefusedElsewhere(path))
            withExtendedLifetime(lock) {}
            lock = nil
            #expect(!isRefusedElsewhere(path))
            lock = try files.lock(path)
        }
    }

    /// Whether another process fails to acquire the kind of POSIX lock that Java uses.
    private func isRefusedElsewhere(_ path: String) -> Bool {
        let program = "import fcntl,sys\nf=open(sys.argv[1],'r+')\nfcntl.lockf(f,fcntl.LOCK_EX|fcntl.LOCK_NB)"
        let words = ["python3", "-c", program, path]
        var child: pid_t = 0
        var arguments = unsafe words.map { unsafe strdup($0) } + [nil]
        let spawned = unsafe posix_spawnp(&child, "python3", nil, nil, &arguments, environ)
        for index in unsafe arguments.indices { unsafe free(arguments[index]) }
        var status: Int32 = 0
        guard spawned == 0, unsafe waitpid(child, &status, 0) == child else { return false }
        return status != 0
    }

    @Test func `a mapped window reads bytes and big-endian integers`() throws {
        try withDirectory { directory in
            let file = try files.open("\(directory)/f", mode: .create)
            try file.write([ByteSlice(pattern(10_000))], at: 0)
            let window = try file.mapping(count: 10_000)
            let block = Memory(capacity: 100)
            try window.copy(at: 9_900, count: 100, into: block)
            #expect(ByteSlice(block, offset: 0, count: 100).array == Array(pattern(10_000).suffix(100)))
            let value = UInt32(try window.loadUInt64(at: 8_191) >> 32)
            #expect(value == ByteSlice(pattern(10_000)).load(UInt32.self, at: 8_191))
            #expect(try file.mapping(count: 0).count == 0)
            let growing = try file.mapping(count: 100_000)
            #expect(throws: FileError.self) { try growing.loadUInt64(at: 50_000) }
            try file.write([ByteSlice(pattern(60_000))], at: 0)
            #expect(
                try growing.loadUInt64(at: 50_000) == ByteSlice(pattern(60_000)).load(UInt64.self, at: 50_000))
        }
    }

    @Test func `reading a truncated mapped file throws instead of crashing`() throws {
        let real = try RealEnvironment.make(loopCount: 1, poolThreads: 1)
        try withDirectory { directory in
            let file = try real.environment.fileSystem.open("\(directory)/f", mode: .create)
            try file.write([ByteSlice(pattern(100_000))], at: 0)
            let window = try file.mapping(count: 100_000)
            try file.truncate(to: 4096)
            let block = Memory(capacity: 100_000)
            let error = FileError(.inputOutput, operation: "read mapping", path: "\(directory)/f", errno: EIO)
            for _ in 0..<3 {
                #expect(throws: error) { try window.copy(at: 50_000, count: 8, into: block) }
                #expect(throws: error) { try window.copy(at: 0, count: 100_000, into: block) }
                #expect(throws: error) { try window.loadUInt64(at: 8_192) }
                try window.copy(at: 0, count: 4096, into: block)
                #expect(ByteSlice(block, offset: 0, count: 4096).array == pattern(4096))
            }
        }
    }

    @Test func `directories are created recursively, listed in byte order, and removed if empty`() throws {
        try withDirectory { directory in
            try files.createDirectory("\(directory)/a/b/c")
            try files.createDirectory("\(directory)/a/b/c")
            for name in ["10", "9", "é", "Z"] { _ = try files.open("\(directory)/a/\(name)", mode: .create) }
            let names = try files.entries("\(directory)/a")
            #expect(names.map(\.name) == ["10", "9", "Z", "b", "é"])
            #expect(names.map(\.isDirectory) == [false, false, false, true, false])
            let failure = #expect(throws: FileError.self) { try files.remove("\(directory)/a") }
            #expect(failure?.kind == .notEmpty)
            try files.remove("\(directory)/a/b/c")
            try files.remove("\(directory)/a/Z")
            try files.syncDirectory("\(directory)/a")
            #expect(try files.entries("\(directory)/a/b").isEmpty)
            let file = #expect(throws: FileError.self) { try files.createDirectory("\(directory)/a/9") }
            #expect(file?.kind == .exists)
        }
    }

    @Test func `rename replaces its target, and missing files are reported`() throws {
        try withDirectory { directory in
            let first = "\(directory)/1"
            let second = "\(directory)/2"
            try files.open(first, mode: .create).write([ByteSlice([1])], at: 0)
            try files.open(second, mode: .create).write([ByteSlice([2, 2])], at: 0)
            try files.rename(first, to: second)
            #expect(try files.attributes(first) == nil)
            #expect(try files.attributes("\(second)/x") == nil)
            let found = try #require(try files.attributes(second))
            #expect(found.size == 1 && !found.isDirectory && found.modified > 1_600_000_000_000)
            for mode in [OpenMode.read, .update] {
                let failure = #expect(throws: FileError.self) { try files.open(first, mode: mode) }
                #expect(failure == FileError(.notFound, operation: "open", path: first, errno: ENOENT))
            }
            #expect(try files.open(second, mode: .replace).size() == 0)
            let space = try files.space(directory)
            #expect(space.total >= space.free && space.free > 0)
        }
    }

    @Test func `bytes just written are in memory`() throws {
        try withDirectory { directory in
            let file = try files.open("\(directory)/f", mode: .create)
            try file.write([ByteSlice(pattern(100_000))], at: 0)
            let window = try file.mapping(count: 100_000)
            #expect(window.isResident(0..<100_000))
            #expect(window.isResident(4_095..<4_097))
            #expect(window.isResident(5..<5))
            #expect(file.isCached(0..<100_000) != false, "or the system cannot say")
            #expect(file.isCached(0..<200_000) != true)
            #expect(!window.isResident(99_999..<100_001), "beyond the window nothing is known")
            file.willNeed(0..<100_000)
        }
    }
}
