// Tests startup after a crash while a compacted segment was replacing its source segments.

import Basics
import Foundation
import Log
import Reactor
import Testing

@Suite struct SegmentSwapTests {
    private static let values = (0..<12).map { "value \($0)" }

    /// A log with two records in each segment, and the names of its first .log files.
    private static func make(in directory: Directory) throws -> (configuration: LogConfiguration, logs: [String]) {
        var configuration = LogConfiguration()
        configuration.segmentBytes = 160
        let log = try openLog(directory.path, configuration).log
        for value in values { _ = try log.append([try makeBatch([value])]) }
        try log.close()
        #expect(log.view.segments.map(\.base.rawValue) == [0, 2, 4, 6, 8, 10])
        return (configuration, log.view.segments.map { $0.path(.log) })
    }

    private static func names(_ directory: Directory) throws -> [String] {
        try FileManager.default.contentsOfDirectory(atPath: directory.path).sorted()
    }

    @Test func `a flipped offset bit in a swap file deletes no segment`() throws {
        for bit in 0..<64 {
            let directory = Directory()
            let (configuration, logs) = try Self.make(in: directory)
            var content = try Data(contentsOf: URL(fileURLWithPath: logs[0]))
            // The offset of the second batch, which is as long as the first.
            content[content.count / 2 + 7 - bit / 8] ^= 1 << UInt8(bit % 8)
            try content.write(to: URL(fileURLWithPath: logs[0] + ".swap"))
            let before = try Self.names(directory)
            #expect(throws: StorageError.self, "bit \(bit)") {
                try openLog(directory.path, configuration, recoveryPoint: Offset(12))
            }
            #expect(try Self.names(directory) == before)
        }
    }

    /// The swap file covers the first three segments and its fourth batch is corrupt. `old` is the state of the source
    /// segments.
    @Test(arguments: ["stayed", "are marked as deleted", "are marked in part"])
    func `repair rolls back a swap whose new segment is corrupt`(old: String) throws {
        let directory = Directory()
        let (configuration, logs) = try Self.make(in: directory)
        var content = try logs[..<3].reduce(into: Data()) { $0 += try Data(contentsOf: URL(fileURLWithPath: $1)) }
        content[content.count * 7 / 12] ^= 1
        try content.write(to: URL(fileURLWithPath: logs[0] + ".swap"))
        let marked = old == "stayed" ? [] : old == "are marked as deleted" ? Array(0..<3) : [0, 2]
        for path in marked.map({ logs[$0] }) {
            try FileManager.default.moveItem(atPath: path, toPath: path + ".deleted")
        }
        let before = try Self.names(directory)
        #expect(throws: StorageError.self) { try openLog(directory.path, configuration, recoveryPoint: Offset(12)) }
        #expect(try Self.names(directory) == before)
        #expect(try LogRepair.recoverInterruptedSwaps(directory.path, fileSystem: RealFileSystem()).count == 1)
        #expect(try Data(contentsOf: URL(fileURLWithPath: logs[0] + ".swap.0.damaged")) == content)
        let log = try openLog(directory.path, configuration, recoveryPoint: Offset(12)).log
        #expect(log.view.segments.map(\.base.rawValue) == [0, 2, 4, 6, 8, 10])
        #expect(try readAll(log) == Self.values)
    }

    @Test func `a corrupt swap file is repaired normally if its source segments are gone`() throws {
        let directory = Directory()
        let (configuration, logs) = try Self.make(in: directory)
        var content = try logs[..<3].reduce(into: Data()) { $0 += try Data(contentsOf: URL(fileURLWithPath: $1)) }
        content[content.count * 7 / 12] ^= 1
        try content.write(to: URL(fileURLWithPath: logs[0] + ".swap"))
        for path in logs[..<3] { try FileManager.default.removeItem(atPath: path) }
        let files = RealFileSystem()
        #expect(try LogRepair.recoverInterruptedSwaps(directory.path, fileSystem: files).count == 1)
        var check = LogCheck(
            directory.path, fileSystem: files, isBrokerRunning: false, isClean: true, recoveryPoint: Offset(12))
        let report = try check.run()
        #expect(report.findings.filter { $0.damage != nil }.count == 1)
        var repair = LogRepair(directory.path, fileSystem: files, report: report, configuration: configuration)
        _ = try repair.run(.dropDamaged)
        #expect(try openLog(directory.path, configuration, recoveryPoint: Offset(12)).log.endOffset == Offset(12))
        var again = LogCheck(
            directory.path, fileSystem: files, isBrokerRunning: false, isClean: true, recoveryPoint: Offset(12))
        let repaired = try again.run()
        #expect(repaired.findings == [] && repaired.records == 11)
    }

    @Test func `a corrupt swap file with incomplete source segments needs manual action`() throws {
        let directory = Directory()
        let (_, logs) = try Self.make(in: directory)
        var content = try logs[..<3].reduce(into: Data()) { $0 += try Data(contentsOf: URL(fileURLWithPath: $1)) }
        content[content.count * 7 / 12] ^= 1
        try content.write(to: URL(fileURLWithPath: logs[0] + ".swap"))
        try FileManager.default.removeItem(atPath: logs[2])
        let before = try Self.names(directory)
        let error = #expect(throws: StorageError.self) {
            try LogRepair.recoverInterruptedSwaps(directory.path, fileSystem: RealFileSystem())
        }
        #expect("\(try #require(error))".contains("Move one of two files"))
        #expect(try Self.names(directory) == before)
    }

    /// `gone`: how many of the old segments had been removed when the removal was interrupted, from the last one on.
    @Test(arguments: [0, 1, 2]) func `a swap file replaces its source segments`(gone: Int) throws {
        let directory = Directory()
        let (configuration, logs) = try Self.make(in: directory)
        let content = try logs[..<3].reduce(into: Data()) { $0 += try Data(contentsOf: URL(fileURLWithPath: $1)) }
        try content.write(to: URL(fileURLWithPath: logs[0] + ".swap"))
        for path in logs[..<3].suffix(gone) { try FileManager.default.removeItem(atPath: path) }
        let log = try openLog(directory.path, configuration, recoveryPoint: Offset(12)).log
        #expect(log.view.segments.map(\.base.rawValue) == [0, 6, 8, 10])
        #expect(try readAll(log) == Self.values)
    }
}
