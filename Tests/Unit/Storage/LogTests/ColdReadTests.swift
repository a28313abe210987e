// Tests reads that miss the page cache: memory-only reads fail, and blocking reads return the data.

import Basics
import Bytes
import Environment
import Log
import Records
import Testing

@Suite struct ColdReadTests {
    private let directory = Directory()
    private let files = ColdFileSystem()

    private func open() throws -> PartitionLog {
        try files.createDirectory(directory.path + "/t-0")
        var configuration = LogConfiguration()
        configuration.segmentBytes = 20_000
        configuration.indexIntervalBytes = 1_000
        var loader = LogLoader(
            partition: TopicPartition("t", 0), directory: directory.path + "/t-0", fileSystem: files,
            configuration: configuration, isClean: true, recoveryPoint: .zero)
        return try loader.load()
    }

    /// Returns a multi-segment log, reopened after a clean shutdown with an empty page cache.
    private func coldLog() throws -> PartitionLog {
        let log = try open()
        for index in 0..<200 {
            _ = try log.append([try makeBatch([String(repeating: "v", count: 300)], timestamp: Int64(index))])
        }
        try log.close()
        let again = try open()
        files.cache.drop()
        return again
    }

    private func wouldBlock(_ body: () throws -> Void) throws -> Bool {
        do {
            try body()
            return false
        } catch LogReadError.storage(.file(let error)) where error.kind == .wouldBlock {
            return true
        } catch StorageError.file(let error) where error.kind == .wouldBlock {
            return true
        }
    }

    @Test(arguments: [0, 57, 130, 199])
    func `an uncached read fails without disk I/O unless it may block`(offset: Int64) throws {
        let log = try coldLog()
        let read = { (wait: DiskAccess) in
            try log.read(from: Offset(offset), limit: log.endOffset, maxBytes: 2_000, minOneBatch: true, access: wait)
        }
        #expect(try wouldBlock { _ = try read(.memoryOnly) })
        if offset < 199 {
            #expect(try wouldBlock { _ = try read(.memoryOnlyAfterAppend) }, "that is not the fresh end")
        }
        #expect(files.cache.coldReads == 0)
        let found = try read(.mayBlock)
        #expect(files.cache.coldReads > 0)
        let again = try read(.memoryOnly)
        #expect(again.region?.position == found.region?.position && again.count == found.count)
        #expect(try again.deliveredEnd() == found.deliveredEnd())
    }

    @Test func `an uncached memory-only timestamp lookup fails without disk I/O`() throws {
        let log = try coldLog()
        let lookUp = { (wait: DiskAccess) in
            try log.firstOffset(atOrAfter: Timestamp(milliseconds: 42), limit: log.endOffset, access: wait)
        }
        #expect(try wouldBlock { _ = try lookUp(.memoryOnly) })
        #expect(try wouldBlock { _ = try log.maxTimestamp(limit: Offset(100), access: .memoryOnly) })
        #expect(files.cache.coldReads == 0)
        #expect(try lookUp(.mayBlock)?.offset == Offset(42))
        #expect(try lookUp(.memoryOnly)?.offset == Offset(42))
    }

    @Test func `a read right after an append skips the page cache check`() throws {
        let log = try open()
        _ = try log.append([try makeBatch(["a"])])
        files.cache.drop()
        let read = { (wait: DiskAccess) in
            try log.read(from: .zero, limit: log.endOffset, maxBytes: 2_000, minOneBatch: true, access: wait)
        }
        #expect(try wouldBlock { _ = try read(.memoryOnly) })
        #expect(try read(.memoryOnlyAfterAppend).count > 0)
    }

    @Test func `a memory-only read fails for pages that are loading or uncached`() throws {
        let log = try coldLog()
        let read = { (wait: DiskAccess) in
            try log.read(from: .zero, limit: log.endOffset, maxBytes: 2_000, minOneBatch: true, access: wait)
        }
        files.cache.report(isCached: true)
        #expect(try wouldBlock { _ = try read(.memoryOnly) })
        let found = try read(.mayBlock)
        #expect(try read(.memoryOnly).count == found.count)
        files.cache.report(isCached: false)
        #expect(try wouldBlock { _ = try read(.memoryOnly) })
    }

    @Test func `cached data skips the per-page residency check until the first miss`() throws {
        let log = try coldLog()
        let read = { (wait: DiskAccess) in
            try log.read(from: .zero, limit: log.endOffset, maxBytes: 2_000, minOneBatch: true, access: wait)
        }
        let keepTheIndexAlone = {
            files.cache.drop()
            files.cache.read(directory.path + "/t-0/00000000000000000000.index")
        }
        files.cache.report(isCached: true)
        _ = try read(.mayBlock)
        _ = try read(.memoryOnly)
        keepTheIndexAlone()
        #expect(try read(.memoryOnly).count > 0)
        keepTheIndexAlone()
        files.cache.report(isCached: false)
        #expect(try wouldBlock { _ = try read(.memoryOnly) })
        files.cache.report(isCached: true)
        #expect(try wouldBlock { _ = try read(.memoryOnly) }, "it is just being read")
    }

    @Test func `cached data is not read ahead`() throws {
        let log = try coldLog()
        let read = { try log.read(from: .zero, limit: log.endOffset, maxBytes: 2_000, minOneBatch: true) }
        files.cache.report(isCached: false)
        #expect(try read().readAhead != nil)
        files.cache.report(isCached: true)
        #expect(try read().readAhead == nil)
    }

    @Test func `a sequential read triggers read-ahead`() throws {
        let log = try coldLog()
        files.cache.report(isCached: false)
        let found = try log.read(from: .zero, limit: log.endOffset, maxBytes: 2_000, minOneBatch: true)
        let region = try #require(found.region)
        try #require(found.readAhead).prefetch()
        let end = try #require(log.segmentSizes.first).size
        #expect(files.cache.readAhead.last == region.position + region.count..<end)
    }
}
