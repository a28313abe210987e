// A start that finds a compacted segment which was about to take the place of others.

import Basics
import Foundation
import Log
import Reactor
import Testing

@Suite struct SegmentSwapTests {
    private static let values = (0..<12).map { "value \($0)" }

    /// A log with two records in each segment, and the names of its first .log files.
    private static func make(in folder: Folder) throws -> (configuration: LogConfiguration, logs: [String]) {
        var configuration = LogConfiguration()
        configuration.segmentBytes = 160
        let log = try openLog(folder.path, configuration).log
        for value in values { _ = try log.append([try makeBatch([value])]) }
        try log.close()
        #expect(log.view.segments.map(\.base.rawValue) == [0, 2, 4, 6, 8, 10])
        return (configuration, log.view.segments.map { $0.path(.log) })
    }

    private static func names(_ folder: Folder) throws -> [String] {
        try FileManager.default.contentsOfDirectory(atPath: folder.path).sorted()
    }

    @Test func `no flipped bit in an offset of a new segment takes away others`() throws {
        for bit in 0..<64 {
            let folder = Folder()
            let (configuration, logs) = try Self.make(in: folder)
            var content = try Data(contentsOf: URL(fileURLWithPath: logs[0]))
            // The offset of the second batch, which is as long as the first.
            content[content.count / 2 + 7 - bit / 8] ^= 1 << UInt8(bit % 8)
            try content.write(to: URL(fileURLWithPath: logs[0] + ".swap"))
            let before = try Self.names(folder)
            #expect(throws: StorageError.self, "bit \(bit)") {
                try openLog(folder.path, configuration, recoveryPoint: Offset(12))
            }
            #expect(try Self.names(folder) == before)
        }
    }

    /// A compacted segment of the first three whose fourth batch is damaged, and what became of the old ones.
    @Test(arguments: ["stayed", "are marked as deleted", "are marked in part"])
    func `a repair takes back a swap whose new segment is damaged`(old: String) throws {
        let folder = Folder()
        let (configuration, logs) = try Self.make(in: folder)
        var content = try logs[..<3].reduce(into: Data()) { $0 += try Data(contentsOf: URL(fileURLWithPath: $1)) }
        content[content.count * 7 / 12] ^= 1
        try content.write(to: URL(fileURLWithPath: logs[0] + ".swap"))
        let marked = old == "stayed" ? [] : old == "are marked as deleted" ? Array(0..<3) : [0, 2]
        for path in marked.map({ logs[$0] }) { try FileManager.default.moveItem(atPath: path, toPath: path + ".deleted") }
        let before = try Self.names(folder)
        #expect(throws: StorageError.self) { try openLog(folder.path, configuration, recoveryPoint: Offset(12)) }
        #expect(try Self.names(folder) == before)
        #expect(try LogRepair.finishInterrupted(folder.path, RealFileSystem()).count == 1)
        #expect(try Data(contentsOf: URL(fileURLWithPath: logs[0] + ".swap.0.damaged")) == content)
        let log = try openLog(folder.path, configuration, recoveryPoint: Offset(12)).log
        #expect(log.view.segments.map(\.base.rawValue) == [0, 2, 4, 6, 8, 10])
        #expect(try readAll(log) == Self.values)
    }

    @Test func `a damaged new segment is repaired like any other where the old ones are gone`() throws {
        let folder = Folder()
        let (configuration, logs) = try Self.make(in: folder)
        var content = try logs[..<3].reduce(into: Data()) { $0 += try Data(contentsOf: URL(fileURLWithPath: $1)) }
        content[content.count * 7 / 12] ^= 1
        try content.write(to: URL(fileURLWithPath: logs[0] + ".swap"))
        for path in logs[..<3] { try FileManager.default.removeItem(atPath: path) }
        let files = RealFileSystem()
        #expect(try LogRepair.finishInterrupted(folder.path, files).count == 1)
        var check = LogCheck(folder.path, files, isOnline: false, isClean: true, recoveryPoint: Offset(12))
        let report = try check.run()
        #expect(report.findings.filter { $0.damage != nil }.count == 1)
        var repair = LogRepair(folder.path, files, report, configuration: configuration)
        _ = try repair.run(.dropDamaged)
        #expect(try openLog(folder.path, configuration, recoveryPoint: Offset(12)).log.endOffset == Offset(12))
        var again = LogCheck(folder.path, files, isOnline: false, isClean: true, recoveryPoint: Offset(12))
        let repaired = try again.run()
        #expect(repaired.findings == [] && repaired.records == 11)
    }

    @Test func `a damaged new segment stays, and a person is asked, where the old ones lack records of it`() throws {
        let folder = Folder()
        let (_, logs) = try Self.make(in: folder)
        var content = try logs[..<3].reduce(into: Data()) { $0 += try Data(contentsOf: URL(fileURLWithPath: $1)) }
        content[content.count * 7 / 12] ^= 1
        try content.write(to: URL(fileURLWithPath: logs[0] + ".swap"))
        try FileManager.default.removeItem(atPath: logs[2])
        let before = try Self.names(folder)
        let error = #expect(throws: StorageError.self) { try LogRepair.finishInterrupted(folder.path, RealFileSystem()) }
        #expect("\(try #require(error))".contains("Move one of the two"))
        #expect(try Self.names(folder) == before)
    }

    /// `gone`: how many of the old segments had been removed when the removal was interrupted, from the last one on.
    @Test(arguments: [0, 1, 2]) func `a new segment takes the place of those that it was made of`(gone: Int) throws {
        let folder = Folder()
        let (configuration, logs) = try Self.make(in: folder)
        let content = try logs[..<3].reduce(into: Data()) { $0 += try Data(contentsOf: URL(fileURLWithPath: $1)) }
        try content.write(to: URL(fileURLWithPath: logs[0] + ".swap"))
        for path in logs[..<3].suffix(gone) { try FileManager.default.removeItem(atPath: path) }
        let log = try openLog(folder.path, configuration, recoveryPoint: Offset(12)).log
        #expect(log.view.segments.map(\.base.rawValue) == [0, 6, 8, 10])
        #expect(try readAll(log) == Self.values)
    }
}
