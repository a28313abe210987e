// Names, lists and facts of objects, and logs that begin behind them.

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
            base: Offset(base), end: Offset(end), epoch: LeaderEpoch(3), time: Timestamp(milliseconds: 4), random: random)
        return ObjectList.Object(name, size: Int(end - base) * 10)
    }

    @Test func `a name has one spelling`() {
        let name = object(7, 90, random: 0xab).name
        #expect("\(name)" == "00000000000000000007-00000000000000000090-0000000003-0000000000000000004-00000000000000ab")
        #expect(ObjectName("\(name).log") == name && ObjectName("\(name)") == name)
        for other in ["\(name)".uppercased(), "+" + "\(name)".dropFirst(), "\(name).tmp", "\(object(7, 7).name)", "start-7", ""] {
            #expect(ObjectName(other) == nil)
        }
    }

    @Test func `a mark of the start spares the records of later leaders`() {
        let mark = StartMark(Offset(1000), epoch: LeaderEpoch(3))
        #expect(StartMark("\(mark)") == mark && StartMark("start-3-1000") == nil && StartMark("\(object(7, 90).name)") == nil)
        for (next, expected) in [(500, 500), (1000, 1000), (2000, 1000)] as [(Int64, Int64)] {
            var epochs = LeaderEpochs()
            epochs.learn(LeaderEpoch(3), at: .zero)
            #expect(mark.offset(in: epochs) == mark.offset)
            epochs.learn(LeaderEpoch(4), at: Offset(next))
            #expect(mark.offset(in: epochs) == Offset(expected))
        }
    }

    @Test func `a list of overlapping objects has each offset that one of them has`() {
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
            let (holes, offsets) = (list.holes(in: .zero..<Offset(70)), (0..<70).map { Offset($0) })
            for offset in offsets {
                #expect(
                    (list.object(holding: offset) != nil) == has(offset) && holes.contains { $0.contains(offset) } != has(offset))
                #expect(list.end(from: offset) == offsets.first { $0 >= offset && !has($0) })
                #expect(Set(list.objects(below: offset)) == Set(all.filter { $0.name.end <= offset }))
            }
            #expect(list.count == all.count)
            #expect(abs(list.segments(from: .zero).reduce(0) { $0 + $1.size } - 10 * offsets.count(where: has)) <= all.count)
        }
    }

    @Test func `an object takes at most 60 bytes of memory`() {
        var list = ObjectList()
        for number in Int64(0)..<20_000 {
            list.insert(object(number, number + 1))
            if number >= 1000 { #expect(list.chain.capacity * MemoryLayout<ObjectList.Object>.stride <= 60 * list.count) }
        }
    }

    private func filledLog(_ folder: Folder) throws -> (PartitionLog, LogConfiguration) {
        var configuration = LogConfiguration()
        (configuration.segmentBytes, configuration.remoteId) = (5000, ObjectTests.id)
        let log = try openLog(folder.path, configuration).log
        for number in 0..<30 {
            _ = try log.append([try makeBatch([String(repeating: "v", count: 500)], timestamp: Int64(1000 + number))])
        }
        return (log, configuration)
    }

    @Test func `facts that were changed are refused`() throws {
        let folder = Folder()
        let upload = try #require(try filledLog(folder).0.nextObject(of: Offset(2)..<Offset(30), pieceBytes: 1200, random: 1))
        #expect(upload.name.base == Offset(2) && upload.name.end == Offset(8) && upload.name.time.milliseconds == 1007)
        #expect(upload.facts.pieces.map(\.base.rawValue) == [2, 4, 6])
        let bytes = upload.facts.encoded.array
        #expect(try ObjectFacts(decoding: ByteSlice(bytes)) == upload.facts)
        for index in bytes.indices {
            var changed = bytes
            changed[index] ^= 0x80
            #expect(throws: DecodeError.self) { try ObjectFacts(decoding: ByteSlice(changed)) }
            #expect(throws: DecodeError.self) { try ObjectFacts(decoding: ByteSlice(bytes.prefix(index))) }
        }
    }

    @Test func `a log keeps its start and its epochs when its copies go, also if a crash brings a segment back`() throws {
        let folder = Folder()
        let (log, configuration) = try filledLog(folder)
        #expect(try log.removeLocalCopies(below: Offset(20), truncationCount: 1, id: ObjectTests.id).isEmpty)
        let renamed = try log.removeLocalCopies(below: Offset(20), truncationCount: 0, id: ObjectTests.id)
        for path in renamed where path.hasSuffix("00000.log.deleted") {
            try FileManager.default.moveItem(atPath: path, toPath: String(path.dropLast(8)))
        }
        try log.close()
        let again = try openLog(folder.path, configuration).log
        #expect(again.startOffset == .zero && again.localStartOffset == Offset(16) && again.epochs.epoch(at: .zero) != nil)
        #expect(throws: LogReadError.self) { try again.read(from: Offset(3), limit: Offset(30), countMax: 1000, wholeFirst: true) }

        let other = Folder()
        let copy = try openLog(other.path, configuration).log
        try copy.restart(at: try LogBeginning(decoding: try again.beginning(near: Offset(25)).encoded))
        let follower = try openLog(other.path, configuration).log
        #expect(follower.startOffset == .zero && follower.endOffset == Offset(24) && follower.epochs == again.epochs)
        try again.leaveBucket()
        #expect(try again.startOffset == Offset(16) && openLog(folder.path, configuration).log.startOffset == Offset(16))
    }
}
