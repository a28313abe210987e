import Basics
import Environment
import Foundation
import Log
import Records
import Testing

@Suite struct ReclamationTests {
    private let configuration = {
        var configuration = LogConfiguration()
        configuration.segmentBytes = 400
        return configuration
    }()

    /// Appends offsets 0 to 59 in four epochs, with a committed transaction and one whose abort marker is at 30.
    private func fill(_ log: PartitionLog) throws {
        for offset in Int32(0)..<60 {
            let batch =
                switch offset {
                case 1: try makeTransactional(["aborted"], (1, 0, 0))
                case 20: try makeTransactional(["committed"], (2, 0, 0))
                case 30: try makeMarker((1, 0), isCommit: false)
                case 40: try makeMarker((2, 0), isCommit: true)
                default: try makeBatch(["\(offset)"])
                }
            _ = try log.append([batch], epoch: offset / 17)
        }
        try log.sync()
    }

    private func reclaim(_ log: PartitionLog, below end: Int64 = 52) throws {
        let offsets = ReclaimableOffsets([Offset(3)..<Offset(end)], truncationCount: 0)
        while try log.reclaimNextSegments(in: offsets) != nil {}
    }

    private func batches(_ log: PartitionLog) throws -> [RecordBatch] {
        var found: [RecordBatch] = []
        while case let next = found.last?.header.nextOffset ?? .zero, next < log.endOffset {
            found += try log.batches(from: next, maxBytes: 1 << 20)
        }
        return found
    }

    private func checkState(_ log: PartitionLog) throws {
        let stored = try batches(log).filter { $0.header.recordCount > 0 }.map(\.header.baseOffset.rawValue)
        #expect(Set(stored).isSuperset(of: [0, 1, 2, 30, 40] + Array(52..<60)))
        #expect(try log.gaps().isEmpty)
        #expect(log.epochs.entries.map(\.start.rawValue) == [0, 17, 34, 51])
        #expect(try log.abortedTransactions(in: .zero..<Offset(3)).map(\.lastOffset) == [Offset(30)])
        #expect(log.producers.oldestOpenTime == nil)
        #expect(log.producers.producers[2]?.batches.last?.lastOffset == Offset(20))
    }

    @Test func `a follower catches up from any offset, wherever it rolls`() throws {
        let directory = Directory()
        let log = try openLog(directory.path + "/leader", configuration).log
        try fill(log)
        let original = try batches(log)
        for end in [Int64(15), 33, 52] { try reclaim(log, below: end) }
        #expect(log.view.segments.count <= 5, "emptied segments are merged")
        try checkState(log)
        for end in 0..<60 {
            let copy = try openLog(directory.path + "/\(end)", configuration).log
            let rest = try batches(log).filter { $0.header.baseOffset.rawValue >= end }
            var plan = copy.planReplicated(original[..<end] + rest, at: Instant(nanoseconds: 0))
            try copy.write(&plan)
            copy.publish(plan)
            try checkState(copy)
            try checkState(try openLog(copy.directory, configuration, isClean: false).log)
        }
    }

    @Test func `a crash at any step keeps the unfinished records and the log's state`() throws {
        for steps in 0..<1000 {
            let directory = Directory()
            try fill(try openLog(directory.path, configuration).log)
            let files = CuttingFileSystem()
            var loader = LogLoader(
                partition: TopicPartition("t", 0), directory: directory.path, fileSystem: files,
                configuration: configuration, isClean: false, recoveryPoint: Offset(60))
            let log = try loader.load()
            files.fail(after: steps)
            let isDone = (try? reclaim(log)) != nil
            for point in [Offset(60), .zero] {
                try checkState(try openLog(directory.path, configuration, isClean: false, recoveryPoint: point).log)
            }
            if isDone { return #expect(steps > 20) }
        }
        Issue.record("reclamation never completed")
    }

    @Test func `a follower at any offset keeps the outcome of transactions whose markers are reclaimed`() throws {
        let directory = Directory()
        let log = try openLog(directory.path + "/leader", configuration).log
        // Transaction N has its record at offset 2N, and its marker at the next one.
        let outcomes = Array("ccaaaaccccccaccaaaacccca").map { $0 == "c" }
        for (number, isCommit) in outcomes.enumerated() {
            let epoch = Int16(2 * number)
            _ = try log.append([makeTransactional(["\(number)"], (1, epoch, 0))], epoch: 0)
            _ = try log.append([makeMarker((1, epoch + 1), isCommit: isCommit)], epoch: 0)
        }
        try log.sync()
        let original = try batches(log)
        for end in [Int64(20), 44] { try reclaim(log, below: end) }
        let remaining = try batches(log)
        #expect(remaining.count(where: \.header.isControl) <= 14)
        for end in original.indices {
            let copy = try openLog(directory.path + "/\(end)", configuration).log
            let rest = remaining.filter { $0.header.baseOffset.rawValue >= end }
            var plan = copy.planReplicated(original[..<end] + rest, at: Instant(nanoseconds: 0))
            try copy.write(&plan)
            copy.publish(plan)
            for replica in [log, copy, try openLog(copy.directory, configuration, isClean: false).log] {
                #expect(replica.producers.oldestOpenTime == nil)
                for header in try batches(replica).map(\.header) where !header.isControl && header.recordCount > 0 {
                    let aborted = try replica.abortedTransactions(in: header.baseOffset..<header.nextOffset)
                    #expect(aborted.isEmpty == outcomes[Int(header.baseOffset.rawValue) / 2])
                }
            }
        }
    }

    @Test func `a truncation invalidates the ranges`() throws {
        let directory = Directory()
        let log = try openLog(directory.path, configuration).log
        try fill(log)
        _ = try log.truncate(to: Offset(50))
        try reclaim(log)
        #expect(try batches(log).count == 50)
    }

    @Test func `a damaged segment is reported once and does not block the others`() throws {
        let directory = Directory()
        let log = try openLog(directory.path, configuration).log
        try fill(log)
        let damaged = log.view.segments[3]
        try damaged.file().truncate(to: 100)
        #expect(throws: StorageError.self) { try reclaim(log) }
        try reclaim(log)
        #expect(log.view.segments[2] === damaged && log.view.segments.count <= 7)
    }
}
