// Tests tiered storage object names, lists and metadata, and logs whose oldest records are only in the bucket.

import Basics
import Bytes
import Environment
import Foundation
import Log
import Records
import Testing

@Suite struct ObjectTests {
    private static let id = Uuid(high: 1, low: 2)

    private func object(_ base: Int64, _ end: Int64, random: UInt64 = 0) -> ObjectList.Object {
        let name = ObjectName(
            base: Offset(base), end: Offset(end), epoch: LeaderEpoch(3), time: Timestamp(milliseconds: 4),
            random: random)
        return ObjectList.Object(name, size: Int(end - base) * 10)
    }

    @Test func `an object name parses only in its canonical form`() {
        let name = object(7, 90, random: 0xab).name
        #expect(
            "\(name)" == "00000000000000000007-00000000000000000090-0000000003-0000000000000000004-00000000000000ab")
        #expect(ObjectName("\(name).log") == name && ObjectName("\(name)") == name)
        for other in [
            "\(name)".uppercased(), "+" + "\(name)".dropFirst(), "\(name).tmp", "\(object(7, 7).name)", "start-7", "",
        ] {
            #expect(ObjectName(other) == nil)
        }
    }

    @Test func `a start marker does not cover records of later leader epochs`() {
        let mark = StartOffsetMarker(Offset(1000), epoch: LeaderEpoch(3))
        #expect(
            StartOffsetMarker("\(mark)") == mark && StartOffsetMarker("start-3-1000") == nil
                && StartOffsetMarker("\(object(7, 90).name)") == nil)
        for (next, expected) in [(500, 500), (1000, 1000), (2000, 1000)] as [(Int64, Int64)] {
            var epochs = LeaderEpochs()
            epochs.recordIfNewer(LeaderEpoch(3), at: .zero)
            #expect(mark.offset(in: epochs) == mark.offset)
            epochs.recordIfNewer(LeaderEpoch(4), at: Offset(next))
            #expect(mark.offset(in: epochs) == Offset(expected))
        }
    }

    @Test func `a list of overlapping objects covers the union of their offsets`() {
        var random = SeededRandom(seed: 1)
        for _ in 0..<300 {
            let all = (0..<UInt64.random(in: 0...12, using: &random)).map { number in
                let base = Int64.random(in: 0..<50, using: &random)
                var one = object(base, base + Int64.random(in: 1...15, using: &random), random: number)
                if number.isMultiple(of: 4) {
                    one.usableEnd = Offset(Int64.random(in: base...one.name.end.rawValue, using: &random))
                }
                return one
            }
            let list = ObjectList(all)
            let has = { (offset: Offset) in all.contains { $0.name.base <= offset && offset < $0.usableEnd } }
            let holes = list.gaps(in: .zero..<Offset(70))
            let offsets = (0..<70).map { Offset($0) }
            for offset in offsets {
                #expect(
                    (list.object(holding: offset) != nil) == has(offset)
                        && holes.contains { $0.contains(offset) } != has(offset))
                #expect(list.end(from: offset) == offsets.first { $0 >= offset && !has($0) })
                #expect(Set(list.objects(below: offset)) == Set(all.filter { $0.name.end <= offset }))
            }
            #expect(list.count == all.count)
            #expect(
                abs(list.segments(from: .zero).reduce(0) { $0 + $1.size } - 10 * offsets.count(where: has)) <= all.count
            )
        }
    }

    @Test func `an object takes at most 60 bytes of memory`() {
        var list = ObjectList()
        for number in Int64(0)..<20_000 {
            list.insert(object(number, number + 1))
            if number >= 1000 {
                #expect(list.chain.capacity * MemoryLayout<ObjectList.Object>.stride <= 60 * list.count)
            }
        }
    }

    private func filledLog(_ directory: Directory) throws -> (PartitionLog, LogConfiguration) {
        var configuration = LogConfiguration()
        configuration.segmentBytes = 5000
        configuration.remoteId = ObjectTests.id
        let log = try openLog(directory.path, configuration).log
        for number in 0..<30 {
            _ = try log.append([try makeBatch([String(repeating: "v", count: 500)], timestamp: Int64(1000 + number))])
        }
        return (log, configuration)
    }

    @Test func `corrupt object metadata is rejected`() throws {
        let directory = Directory()
        let upload = try #require(
            try filledLog(directory).0.nextObject(of: Offset(2)..<Offset(30), chunkBytes: 1200, random: 1))
        #expect(upload.name.base == Offset(2) && upload.name.end == Offset(8) && upload.name.time.milliseconds == 1007)
        #expect(upload.metadata.chunks.map(\.base.rawValue) == [2, 4, 6])
        let bytes = upload.metadata.encoded.array
        #expect(try RemoteSegmentMetadata(decoding: ByteSlice(bytes)) == upload.metadata)
        for index in bytes.indices {
            var changed = bytes
            changed[index] ^= 0x80
            #expect(throws: DecodeError.self) { try RemoteSegmentMetadata(decoding: ByteSlice(changed)) }
            #expect(throws: DecodeError.self) { try RemoteSegmentMetadata(decoding: ByteSlice(bytes.prefix(index))) }
        }
    }

    @Test func `removing local copies keeps the start offset and epochs, even across a crash`() throws {
        let directory = Directory()
        let (log, configuration) = try filledLog(directory)
        #expect(try log.removeLocalCopies(below: Offset(20), truncationCount: 1, id: ObjectTests.id).isEmpty)
        let renamed = try log.removeLocalCopies(below: Offset(20), truncationCount: 0, id: ObjectTests.id)
        for path in renamed where path.hasSuffix("00000.log.deleted") {
            try FileManager.default.moveItem(atPath: path, toPath: String(path.dropLast(8)))
        }
        try log.close()
        let again = try openLog(directory.path, configuration).log
        #expect(
            again.startOffset == .zero && again.localStartOffset == Offset(16) && again.epochs.epoch(at: .zero) != nil)
        #expect(throws: LogReadError.self) {
            try again.read(from: Offset(3), limit: Offset(30), maxBytes: 1000, minOneBatch: true)
        }

        let other = Directory()
        let copy = try openLog(other.path, configuration).log
        try copy.reset(at: try InitialLogState(decoding: try again.initialState(near: Offset(25)).encoded))
        let follower = try openLog(other.path, configuration).log
        #expect(follower.startOffset == .zero && follower.endOffset == Offset(24) && follower.epochs == again.epochs)
        try again.abandonRemoteRecords()
        #expect(
            try again.startOffset == Offset(16) && openLog(directory.path, configuration).log.startOffset == Offset(16))
    }
}
