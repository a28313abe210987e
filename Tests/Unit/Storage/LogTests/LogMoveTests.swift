// Tests moving a log to another directory by switching to a copy.

import Basics
import Bytes
import Environment
import Foundation
import Log
import Records
import Synchronization
import Testing

@Suite struct LogMoveTests {
    /// Small segments, so that a copy has several.
    private static var settings: LogConfiguration {
        var settings = LogConfiguration()
        settings.segmentBytes = 400
        settings.indexIntervalBytes = 64
        return settings
    }

    /// Copies what `copy` lacks of `log`, in steps of about `maxCount` bytes.
    private static func copy(_ log: PartitionLog, to copy: PartitionLog, maxCount: Int = 150) throws {
        while true {
            let batches = try log.batches(from: copy.endOffset, maxBytes: maxCount)
            guard !batches.isEmpty else { return }
            var plan = copy.planReplicated(batches, at: Instant(nanoseconds: 0))
            try copy.write(&plan)
            copy.publish(plan)
        }
    }

    private static func numbers(_ range: Range<Int>) -> [String] { range.map { "value \($0)" } }

    @Test func `a moved log supports reads, appends and a restart`() throws {
        let directory = Directory()
        let log = try openLog(directory.path + "/a", Self.settings).log
        for start in stride(from: 0, to: 60, by: 3) {
            _ = try log.append([makeBatch(Self.numbers(start..<start + 3))], epoch: 2)
        }
        let from = directory.path + "/b-future"
        let to = directory.path + "/b"
        let copy = try openLog(from, Self.settings).log
        try Self.copy(log, to: copy)
        #expect(copy.view.segments.count > 2 && copy.endOffset == log.endOffset)
        let reader = log.view
        try copy.close()
        try log.move { () throws(StorageError) in
            try? FileManager.default.moveItem(atPath: directory.path + "/a", toPath: directory.path + "/a-delete")
            try? FileManager.default.moveItem(atPath: from, toPath: to)
            return try Self.open(to)
        }
        #expect(log.directory == to && log.recoveryPoint == Offset(60))
        #expect(try readAll(log) == Self.numbers(0..<60))
        // Existing readers keep the old files open.
        for segment in reader.segments { #expect(try segment.file().size() > 0) }
        for start in stride(from: 60, to: 90, by: 3) {
            _ = try log.append([makeBatch(Self.numbers(start..<start + 3))], epoch: 3)
        }
        #expect(try readAll(log) == Self.numbers(0..<90))
        #expect(log.epochs.entries.map(\.start) == [Offset(0), Offset(60)])
        try log.close()
        let next = try openLog(to, Self.settings)
        #expect(try readAll(next.log) == Self.numbers(0..<90) && next.recovery.truncatedBytes == 0)
        #expect(next.log.epochs == log.epochs)
    }

    private static func open(_ directory: String) throws(StorageError) -> PartitionLog {
        do {
            return try openLog(directory, settings).log
        } catch let error as StorageError {
            throw error
        } catch {
            throw .malformed(path: directory, reason: "\(error)")
        }
    }

    @Test func `a move keeps producer state and the start offset and resets compaction`() throws {
        let directory = Directory()
        let log = try openLog(directory.path + "/a", Self.settings).log
        for sequence in Int32(0)..<30 { _ = try log.append([makeBatch(["v"], producer: (7, 0, sequence))]) }
        let copy = try openLog(directory.path + "/b", Self.settings).log
        try Self.copy(log, to: copy)
        try copy.close()
        log.recordCompacted(below: Offset(10))
        log.pauseCompaction(true)
        log.advanceStart(to: Offset(12))
        try log.move { () throws(StorageError) in try Self.open(directory.path + "/b") }
        #expect(log.startOffset == Offset(12) && log.compaction.cleanedOffset == nil && !log.compaction.isPaused)
        guard case .duplicate = try log.append([makeBatch(["v"], producer: (7, 0, 29))])[0].decision else {
            Issue.record("the batch was not known any more")
            return
        }
        guard case .append = try log.append([makeBatch(["v"], producer: (7, 0, 30))])[0].decision else {
            Issue.record("the next batch was refused")
            return
        }
    }

    @Test func `a failed move leaves the log unchanged, and a closing log is not moved`() throws {
        let directory = Directory()
        let log = try openLog(directory.path + "/a", Self.settings).log
        _ = try log.append([makeBatch(Self.numbers(0..<5))])
        let failure = StorageError.malformed(path: "copy", reason: "is none")
        #expect(throws: failure) { try log.move { () throws(StorageError) in throw failure } }
        _ = try log.append([makeBatch(Self.numbers(5..<9))])
        #expect(try readAll(log) == Self.numbers(0..<9) && log.directory == directory.path + "/a")
        log.endMaintenance()
        #expect(throws: StorageError.closed) {
            try log.move { () throws(StorageError) in
                Issue.record("it was moved")
                throw failure
            }
        }
    }

    @Test func `copied chunks are whole batches at any start offset`() throws {
        let directory = Directory()
        let log = try openLog(directory.path + "/a", Self.settings).log
        for start in stride(from: 0, to: 60, by: 3) { _ = try log.append([makeBatch(Self.numbers(start..<start + 3))]) }
        for offset in Int64(0)..<60 {
            let first = try #require(try log.batches(from: Offset(offset), maxBytes: 1).first)
            #expect(first.header.baseOffset <= Offset(offset) && first.header.lastOffset >= Offset(offset))
        }
        #expect(try log.batches(from: Offset(60), maxBytes: 1000).isEmpty)
    }
}
