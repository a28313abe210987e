// Tests disk space preallocation for the active segment.

import Basics
import Environment
import Foundation
import Log
import Testing

@Suite struct SegmentSpaceTests {
    private static let value = String(repeating: "v", count: 1 << 20)

    private func allocatedBytes(_ path: String) -> Int {
        var found = stat()
        // Safety: the structure is filled by the call and not kept.
        _ = unsafe stat(path, &found)
        return Int(found.st_blocks) * 512
    }

    @Test func `a large segment preallocates space and releases it when sealed`() throws {
        let directory = Directory()
        var configuration = LogConfiguration()
        configuration.segmentBytes = 12 << 20
        let log = try openLog(directory.path, configuration).log
        for _ in 0..<9 { _ = try log.append([try makeBatch([SegmentSpaceTests.value])]) }
        let path = log.view.active.path(.log)
        let size = log.view.activeSize
        #expect(try log.view.active.file().size() == size, "space ahead is not part of the file")
        // Not every file system supports preallocation.
        let hasSpace = allocatedBytes(path) > size + 100_000
        if hasSpace { #expect(allocatedBytes(path) <= 12 << 20, "at most what the segment will hold") }

        for _ in 0..<3 { _ = try log.append([try makeBatch([SegmentSpaceTests.value])]) }
        #expect(log.view.segments.count == 2)
        try log.sync()
        let sealed = log.view.segments[0]
        #expect(sealed.path(.log) == path)
        #expect(try sealed.file().size() == sealed.sealedSize)
        #expect(allocatedBytes(path) < sealed.sealedSize + 100_000)

        let again = try openLog(directory.path, configuration, isClean: false).log
        #expect(try readAll(again) == Array(repeating: SegmentSpaceTests.value, count: 12))
    }
}
