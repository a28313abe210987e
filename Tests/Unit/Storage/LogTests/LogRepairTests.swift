// Tests that each kind of corruption in a log directory is located and repaired, and that the log then reopens.

import Basics
import Bytes
import Environment
import Foundation
import Log
import Reactor
import Records
import Testing

@Suite struct LogRepairTests {
    private let folder = Directory()
    private let files = RealFileSystem()
    private let partition = TopicPartition("t", 0)
    private var directory: String { folder.path + "/t-0" }

    private func configuration() -> LogConfiguration {
        var configuration = LogConfiguration()
        configuration.segmentBytes = 6_000
        configuration.indexIntervalBytes = 1_000
        return configuration
    }

    /// Writes 40 single-record idempotent batches across several segments, and the files of a clean shutdown.
    private func write() throws -> PartitionLog {
        let log = try openLog(directory, configuration()).log
        log.beginEpoch(LeaderEpoch(0))
        for index in 0..<40 {
            let value = "\(index) " + String(repeating: "v", count: 300)
            let batch = try makeBatch(
                [value], timestamp: Int64(index + 1), producer: (id: 5, epoch: 0, sequence: Int32(index)))
            _ = try log.append([batch])
        }
        try log.close()
        let logs = try LogDirectory(folder.path, fileSystem: files)
        var checkpoints = LogDirectory.Checkpoints()
        checkpoints.recoveryPoints[partition] = log.endOffset
        checkpoints.highWatermarks[partition] = log.endOffset
        try logs.write { checkpoints }
        try logs.writeCleanShutdownMarker(brokerEpoch: 1, fingerprints: [:])
        return log
    }

    private func check() throws -> LogReport {
        try DirectoryCheck(folder.path, fileSystem: files, isBrokerRunning: false).check(partition)
    }

    private func flip(_ path: String, _ position: Int) throws {
        let file = try files.open(path, mode: .update)
        try file.write([ByteSlice([try file.read(at: position, count: 1)[0] ^ 1])], at: position)
    }

    @discardableResult
    private func repair(_ mode: LogRepair.Mode?, _ fileSystem: any FileSystem = RealFileSystem()) throws -> Offset {
        try LogRepair.recoverInterruptedSwaps(directory, fileSystem: fileSystem)
        let checked = try DirectoryCheck(folder.path, fileSystem: fileSystem, isBrokerRunning: false)
        let report = try checked.check(partition)
        var repair = LogRepair(directory, fileSystem: fileSystem, report: report, configuration: configuration())
        let isDamaged = report.findings.contains { $0.damage != nil }
        let end = try repair.run(isDamaged ? mode : nil)
        try checked.writeCheckpoints([partition: end])
        return end
    }

    /// Returns the numbers of all readable records.
    private func numbers(_ log: PartitionLog) throws -> [Int] {
        var found: [Int] = []
        var next = log.startOffset
        while next < log.endOffset {
            let read = try log.read(from: next, limit: log.endOffset, maxBytes: 2_000, minOneBatch: true)
            let region = try #require(read.region)
            let file = try #require(region.source as? any File)
            for batch in RecordBatchSequence(try file.read(at: region.position, count: region.count)) {
                for (at, record) in try batch.plainRecords() {
                    let text = String(decoding: record.value ?? [], as: UTF8.self)
                    found.append(try #require(Int(text.prefix { $0.isNumber })))
                    #expect(Int64(found[found.count - 1]) == at.rawValue)
                }
                next = batch.header.nextOffset
            }
        }
        return found
    }

    /// Verifies the log after both a clean shutdown and a crash.
    private func expectOpens(_ wanted: [Int], end: Offset) throws {
        #expect(try check().findings == [])
        for isClean in [true, false] {
            let points = try LogDirectory(folder.path, fileSystem: files).readCheckpoints().recoveryPoints
            let log = try openLog(
                directory, configuration(), isClean: isClean, recoveryPoint: points[partition] ?? .zero
            ).log
            #expect(log.endOffset == end)
            #expect(try numbers(log) == wanted)
        }
    }

    @Test func `an intact directory has no findings`() throws {
        _ = try write()
        let report = try check()
        #expect(report.findings == [])
        #expect(report.records == 40 && report.end == Offset(40))
    }

    @Test(arguments: [0, 1, 7, 20])
    func `a corrupt batch is reported with the record count after it, and removed`(number: Int) throws {
        let log = try write()
        let found = try #require(
            try log.read(from: Offset(Int64(number)), limit: Offset(40), maxBytes: 1, minOneBatch: true).region)
        let path = try #require(found.source as? any File).path
        let damaged = try #require(found.source as? any File).read(at: found.position, count: found.count)
        try flip(path, found.position + 80)
        let finding = try #require(try check().findings.first)
        #expect(finding.kind == .damagedBatch && finding.path == path && finding.position == found.position)
        #expect(finding.offset == Offset(Int64(number)) && finding.recordsAfter == 39 - number)
        try repair(.dropDamaged)
        let kept = try files.open("\(path).\(found.position).damaged", mode: .read)
        #expect(try kept.size() == damaged.count)
        try expectOpens((0..<40).filter { $0 != number }, end: Offset(40))
    }

    @Test(arguments: [0, 7, 20])
    func `truncation at a corrupt batch backs up the removed data`(number: Int) throws {
        let log = try write()
        let found = try #require(
            try log.read(from: Offset(Int64(number)), limit: Offset(40), maxBytes: 1, minOneBatch: true).region)
        let path = try #require(found.source as? any File).path
        let sizes = log.segmentSizes.reduce(0) { $0 + $1.size }
        try flip(path, found.position + 80)
        #expect(try repair(.truncate) == Offset(Int64(number)))
        let names = try files.entries(directory).map(\.name)
        let saved = try names.filter { $0.hasSuffix(LogRepair.backupSuffix) || $0.hasSuffix(".log") }
            .reduce(0) { $0 + (try files.attributes(directory + "/" + $1)?.size ?? 0) }
        #expect(saved == sizes, "no byte is lost")
        try expectOpens(Array(0..<number), end: Offset(Int64(number)))
        #expect(
            try LogDirectory(folder.path, fileSystem: files).readCheckpoints().highWatermarks[partition]
                == Offset(Int64(number)))
    }

    @Test(arguments: [SegmentFileKind.offsetIndex, .timeIndex])
    func `a corrupt index is reported and rebuilt`(kind: SegmentFileKind) throws {
        let log = try write()
        let path = log.view.segments[1].path(kind)
        let whole = try CheckpointFile.content(path, fileSystem: files)?.array
        try flip(path, 7)
        let finding = try #require(try check().findings.first)
        #expect(finding.path == path && !finding.isDataLoss)
        try repair(nil)
        #expect(try CheckpointFile.content(path, fileSystem: files)?.array == whole)
        try expectOpens(Array(0..<40), end: Offset(40))
    }

    @Test func `a batch with an unindexable offset is removed as corrupt`() throws {
        let log = try write()
        let found = try #require(
            try log.read(from: Offset(39), limit: Offset(40), maxBytes: 1, minOneBatch: true).region)
        let path = try #require(found.source as? any File).path
        // One of the higher bits of the base offset, which the checksum does not cover.
        try flip(path, found.position + 2)
        let finding = try #require(try check().findings.first { $0.damage != nil })
        #expect(finding.kind == .damagedEnd && finding.position == found.position && finding.offset == Offset(39))
        #expect(try repair(.dropDamaged) == Offset(39))
        try expectOpens(Array(0..<39), end: Offset(39))
    }

    @Test func `a missing index, corrupt snapshot and corrupt checkpoints are rebuilt`() throws {
        let log = try write()
        try files.remove(log.view.segments[0].path(.timeIndex))
        let snapshot = try #require(try files.entries(directory).map(\.name).last { $0.hasSuffix(".snapshot") })
        try flip(directory + "/" + snapshot, 8)
        let epochs = directory + "/" + LeaderEpochs.fileName
        try files.open(epochs, mode: .replace).write([ByteSlice(Array("0\n7\n".utf8))], at: 0)
        let points = folder.path + "/recovery-point-offset-checkpoint"
        try files.open(points, mode: .replace).write([ByteSlice(Array("0\n1\nt 0".utf8))], at: 0)
        let kinds = try check().findings.map(\.kind)
        #expect(Set(kinds) == [.timeIndex, .producerSnapshot, .leaderEpochs])
        #expect(
            try DirectoryCheck(folder.path, fileSystem: files, isBrokerRunning: false).findings.map(\.path) == [points])
        try repair(nil)
        #expect(try DirectoryCheck(folder.path, fileSystem: files, isBrokerRunning: false).findings == [])
        try expectOpens(Array(0..<40), end: Offset(40))
        let again = try openLog(directory, configuration()).log
        #expect(again.producers.producers[5]?.batches.last?.lastSequence == 39)
        #expect(again.epochs.entries.map(\.start) == [.zero])
    }

    @Test(arguments: [3, 1])
    func `a readable epoch checkpoint that contradicts the batches is rebuilt`(batchesBeforeRoll: Int64) throws {
        let log = try write()
        let expected = log.epochs
        var wrong = expected
        wrong.begin(LeaderEpoch(4), at: log.view.active.base + -batchesBeforeRoll)
        try wrong.write(to: directory, fileSystem: files)
        #expect(try check().findings.map(\.kind) == [.leaderEpochs])
        try repair(.dropDamaged)
        #expect(try LeaderEpochs(reading: directory, fileSystem: files) == expected)
        try expectOpens(Array(0..<40), end: Offset(40))
    }

    @Test func `a time index that lost its last entries is reported, and expires nothing early`() throws {
        let first = try write().view.segments[0]
        let newest = try first.largestTimestamp()
        try files.open(first.path(.timeIndex), mode: .update).truncate(to: TimeIndex.entrySize)
        #expect(try check().findings.map(\.kind) == [.timeIndex])
        var expiring = configuration()
        expiring.retentionMilliseconds = 0
        let log = try openLog(directory, expiring).log
        #expect(try log.expiry(now: newest, highWatermark: log.endOffset) == nil)
        let later = Timestamp(milliseconds: newest.milliseconds + 1)
        #expect(try log.expiry(now: later, highWatermark: log.endOffset)?.startOffset == log.view.segments[1].base)
    }

    /// Simulates a killed process: epoch 1 wrote past the recovery point and is recorded only in its batches.
    private func writeUntilKilled() throws {
        _ = try write()
        try files.remove(folder.path + "/" + LogDirectory.cleanShutdownName)
        let log = try openLog(directory, configuration()).log
        log.beginEpoch(LeaderEpoch(1))
        for index in 40..<43 { _ = try log.append([try makeBatch(["\(index)"])], epoch: 1) }
    }

    @Test func `repair keeps the last writes of a killed process`() throws {
        try writeUntilKilled()
        #expect(try check().findings == [])
        // Something else is wrong.
        let index = try #require(try files.entries(directory).map(\.name).sorted().first { $0.hasSuffix(".index") })
        try files.remove(directory + "/" + index)
        try repair(.truncate)
        #expect(try LeaderEpochs(reading: directory, fileSystem: files)?.entries.map(\.start) == [.zero, Offset(40)])
        try expectOpens(Array(0..<43), end: Offset(43))
    }

    @Test func `a log that retention has emptied ends where its segment begins`() throws {
        let log = try write()
        for segment in log.view.segments {
            for kind in SegmentFileKind.allCases { try? files.remove(segment.path(kind)) }
        }
        for kind in [SegmentFileKind.log, .offsetIndex, .timeIndex] {
            _ = try files.open(directory + "/" + SegmentFiles.name(Offset(40), kind: kind), mode: .replace)
        }
        #expect(try check().findings == [])
    }

    @Test func `a checkpoint ahead of its log is reported and reset`() throws {
        _ = try write()
        try OffsetCheckpoint([partition: Offset(77)]).write(
            to: "replication-offset-checkpoint", in: folder.path, fileSystem: files)
        let finding = try #require(try check().findings.first)
        #expect(finding.kind == .checkpoint && finding.offset == Offset(77))
        try repair(nil)
        try expectOpens(Array(0..<40), end: Offset(40))
    }

    @Test func `checkpoint entries of a deleted topic are not reported for a recreated topic`() throws {
        _ = try write()
        let topicId = Uuid(high: 1, low: 2)
        try Data("version: 0\ntopic_id: \(topicId)".utf8).write(
            to: URL(fileURLWithPath: directory + "/partition.metadata"))
        let former = OffsetCheckpoint([partition: Offset(77)], topicIds: [partition.topic: Uuid(high: 1, low: 1)])
        for name in ["recovery-point", "log-start", "cleaner"] {
            try former.write(to: name + "-offset-checkpoint", in: folder.path, fileSystem: files)
        }
        #expect(try check().findings == [])
        try repair(nil)
        let written = try #require(
            try OffsetCheckpoint(reading: folder.path + "/recovery-point-offset-checkpoint", fileSystem: files))
        #expect(written == OffsetCheckpoint([partition: Offset(40)], topicIds: [partition.topic: topicId]))
    }

    @Test func `a log start offset that no log can have is removed from its checkpoint`() throws {
        _ = try write()
        try OffsetCheckpoint([partition: Offset(77)]).write(
            to: "log-start-offset-checkpoint", in: folder.path, fileSystem: files)
        #expect(try check().findings.first?.text.hasSuffix("repair removes the entry") == true)
        try repair(nil)
        #expect(try LogDirectory(folder.path, fileSystem: files).readCheckpoints().startOffsets == [:])
        try expectOpens(Array(0..<40), end: Offset(40))
    }

    @Test(arguments: [LogRepair.Mode.dropDamaged, .truncate])
    func `an interrupted repair loses no valid record and a second run completes it`(mode: LogRepair.Mode) throws {
        let log = try write()
        let found = try #require(
            try log.read(from: Offset(20), limit: Offset(40), maxBytes: 1, minOneBatch: true).region)
        let path = try #require(found.source as? any File).path
        try flip(path, found.position + 80)
        let original = folder.path + "-original"
        defer { try? FileManager.default.removeItem(atPath: original) }
        try FileManager.default.copyItem(atPath: folder.path, toPath: original)
        for count in 0..<200 {
            let cutting = CuttingFileSystem()
            cutting.fail(after: count)
            let isDone = (try? repair(mode, cutting)) != nil
            try repair(mode)
            let wanted = mode == .truncate ? Array(0..<20) : (0..<40).filter { $0 != 20 }
            try expectOpens(wanted, end: Offset(mode == .truncate ? 20 : 40))
            try FileManager.default.removeItem(atPath: folder.path)
            try FileManager.default.copyItem(atPath: original, toPath: folder.path)
            if isDone { return }
        }
        Issue.record("the repair never came to its end")
    }
}
