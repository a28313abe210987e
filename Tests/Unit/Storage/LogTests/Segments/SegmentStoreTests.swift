import Basics
import Bytes
import Environment
import Foundation
import Log
import Reactor
import Records
import Testing

/// Has its files under other names than a partition directory.
private struct OtherStore: SegmentStore {
    let directory: String

    func open(_ base: Offset, kind: SegmentFileKind, isWritable mayChange: Bool) throws(StorageError) -> any File {
        try RealFileSystem().storage.open(path(base, kind: kind), mode: .read)
    }

    func content(_ base: Offset, kind: SegmentFileKind) throws(StorageError) -> ByteSlice? {
        FileManager.default.contents(atPath: path(base, kind: kind)).map { ByteSlice($0) }
    }

    func lastModified(_ base: Offset) throws(StorageError) -> Timestamp? { Timestamp(milliseconds: 77) }

    func path(_ base: Offset, kind: SegmentFileKind) -> String { "\(directory)/\(kind)-\(base)" }
}

@Suite struct SegmentStoreTests {
    @Test func `a sealed segment reads all that it needs from its store`() throws {
        let directory = Directory()
        let store = Directory()
        var configuration = LogConfiguration()
        configuration.segmentBytes = 50_000
        let log = try openLog(directory.path, configuration).log
        let value = String(repeating: "v", count: 5000)
        for number in 0..<12 { _ = try log.append([try makeBatch([value], timestamp: Int64(1000 + number))]) }
        let local = log.view.segments[0]
        let other = OtherStore(directory: store.path)
        let position = try local.scanStart(for: Offset(5))
        let largest = try local.largestTimestamp()
        for kind in [SegmentFileKind.log, .offsetIndex, .timeIndex] {
            try FileManager.default.moveItem(atPath: local.path(kind), toPath: other.path(.zero, kind: kind))
        }
        let moved = Segment(sealedAt: local.sealedSize, base: .zero, in: other)
        #expect(try position > 0 && moved.scanStart(for: Offset(5)) == position)
        #expect(try largest.milliseconds == 1008 && moved.largestTimestamp() == largest)
        #expect(try moved.abortedTransactions().isEmpty && moved.lastModified().milliseconds == 77)
    }
}
