// Tests a retired log whose directory was renamed and whose path now belongs to a new log. No operation on the retired
// log may change the new log.

import Basics
import Environment
import Foundation
import Log
import Reactor
import Records
import Testing

@Suite struct RetiredLogTests {
    private static var configuration: LogConfiguration {
        var configuration = LogConfiguration()
        configuration.segmentBytes = 300
        configuration.isCompacted = true
        configuration.retentionMilliseconds = 1
        return configuration
    }

    private static func batches(_ count: Int) throws -> [RecordBatch] {
        try (0..<count).map { try makeBatch(["v\($0)" + String(repeating: "x", count: 60)], timestamp: Int64($0)) }
    }

    private static func content(of directory: String) throws -> [String: Data] {
        var content: [String: Data] = [:]
        for name in try FileManager.default.contentsOfDirectory(atPath: directory) {
            content[name] = try Data(contentsOf: URL(fileURLWithPath: directory + "/" + name))
        }
        return content
    }

    /// Every operation that accesses the log's files by path.
    private static let operations: [(name: String, body: @Sendable (PartitionLog) throws -> Void)] = [
        ("roll", { try $0.rollActive() }),
        (
            "append",
            { log in
                var plan = log.plan(try batches(8), epoch: LeaderEpoch(9), at: Instant(nanoseconds: 0))
                do throws(StorageError) {
                    try log.write(&plan)
                } catch {
                    log.rollBack(plan)
                    throw error
                }
            }
        ),
        ("truncate", { _ = try $0.truncate(to: Offset(1)) }),
        ("begin anew", { try $0.truncateFully(startingAt: Offset(2)) }),
        (
            "remove",
            { log in
                log.advanceStart(to: log.endOffset)
                _ = try log.removeBelowStart()
            }
        ),
        ("close", { try $0.close() }),
        ("move", { log in try log.move { () throws(StorageError) in log } }),
        (
            "read",
            { log in
                // One segment may still be open and therefore readable.
                for segment in log.view.segments {
                    _ = try log.read(from: segment.base, limit: log.endOffset, maxBytes: 100, minOneBatch: true)
                }
            }
        ),
        (
            "look for a time",
            { log in
                for time: Int64 in 0...8 {
                    _ = try log.firstOffset(atOrAfter: Timestamp(milliseconds: time), limit: log.endOffset)
                }
            }
        ),
    ]

    @Test(arguments: operations.indices)
    func `a retired log rejects every operation that uses its paths`(operation: Int) throws {
        let directory = Directory()
        let path = directory.path + "/t-0"
        let former = try openLog(path, Self.configuration, handles: SegmentHandles(limit: 1)).log
        _ = try former.append(try Self.batches(9))
        try former.sync()
        let range = try former.cleanableRange(stable: former.endOffset, now: Timestamp(milliseconds: 100))
        let table = CompactionRun.OffsetMapOptions(bytes: 1 << 12, loadFactor: 0.9, seed: (1, 2))
        let run = try CompactionRun(former, range: range, offsetMap: table, now: Timestamp(milliseconds: 100))
        former.beginEpoch(LeaderEpoch(3))
        former.retire()
        try FileManager.default.moveItem(atPath: path, toPath: directory.path + "/t-0.1-delete")
        let log = try openLog(path, Self.configuration).log
        _ = try log.append(try Self.batches(5))
        try log.close()
        let content = try Self.content(of: path)

        let (name, body) = Self.operations[operation]
        // A closed log has nothing to sync; all else is refused.
        let failure = #expect(throws: (any Error).self, "\(name)") { try body(former) }
        if case .storage(let error) = failure as? LogReadError {
            #expect(error == .closed, "\(name)")
        } else {
            #expect(failure as? StorageError == .closed, "\(name)")
        }
        try? former.sync()
        #expect(throws: StorageError.closed) { while try run.step().cleaned == nil {} }
        run.abort()
        #expect(try Self.content(of: path) == content, "\(name)")
        #expect(try readAll(try openLog(path, Self.configuration).log).count == 5)
    }
}
