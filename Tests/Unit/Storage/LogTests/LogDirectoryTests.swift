// Tests the clean shutdown markers and checkpoints of log directories.

import Basics
import Foundation
import Log
import Reactor
import Testing

@Suite struct LogDirectoryTests {
    /// Returns the clean shutdown epoch of directories whose markers hold `epochs`. Nil means no marker.
    private func shutdownEpoch(_ epochs: Int64?...) throws -> Int64? {
        let root = Directory()
        let paths = epochs.indices.map { root.path + "/\($0)" }
        for (path, epoch) in zip(paths, epochs) {
            try FileManager.default.createDirectory(atPath: path, withIntermediateDirectories: true)
            guard let epoch else { continue }
            let note = Data("{\"version\":0,\"brokerEpoch\":\(epoch)}".utf8)
            try note.write(to: URL(fileURLWithPath: path + "/.kafka_cleanshutdown"))
        }
        return LogDirectory.cleanShutdownEpoch(of: try paths.map { try LogDirectory($0, fileSystem: RealFileSystem()) })
    }

    @Test func `a shutdown is clean only if all directories record the same broker epoch`() throws {
        #expect(try shutdownEpoch(7, 7) == 7)
        #expect(try shutdownEpoch(7, nil) == nil && shutdownEpoch(nil, 7) == nil && shutdownEpoch(nil, nil) == nil)
        #expect(try shutdownEpoch(7, 8) == nil, "one of them was away when the node stopped last")
        #expect(try shutdownEpoch() == nil)
    }

    @Test func `a temporary checkpoint left by a crash is removed at startup`() throws {
        let root = Directory()
        let left = root.path + "/cleaner-offset-checkpoint.tmp"
        try Data("0\n1\nord".utf8).write(to: URL(fileURLWithPath: left))
        let directory = try LogDirectory(root.path, fileSystem: RealFileSystem())
        #expect(try directory.readCheckpoints().cleanedOffsets.isEmpty)
        try directory.clearCleanShutdownMarker()
        #expect(!FileManager.default.fileExists(atPath: left))
    }

    private static let checkpoints = [
        "recovery-point-offset-checkpoint", "replication-offset-checkpoint", "log-start-offset-checkpoint",
        "cleaner-offset-checkpoint", "log-inventory",
    ]

    @Test func `a directory knows which recovery points it has checkpointed`() throws {
        let root = Directory()
        let directory = try LogDirectory(root.path, fileSystem: RealFileSystem())
        let id = TopicPartition("orders", 0)
        let topicId = Uuid(high: 1, low: 1)
        #expect(!directory.hasCheckpointed(.zero, of: id, topicId: topicId))
        var written = LogDirectory.Checkpoints()
        written.topicIds["orders"] = topicId
        for (recoveryPoint, highWatermark) in [(Offset(9), Offset(12)), (Offset(6), Offset(4))] {
            let point = min(recoveryPoint, highWatermark)
            written.recoveryPoints[id] = recoveryPoint
            written.highWatermarks[id] = highWatermark
            try directory.write { written }
            #expect(directory.hasCheckpointed(point, of: id, topicId: topicId))
            #expect(!directory.hasCheckpointed(point + 1, of: id, topicId: topicId))
        }
        #expect(!directory.hasCheckpointed(.zero, of: id, topicId: Uuid(high: 2, low: 2)), "the topic was recreated")
        #expect(!directory.hasCheckpointed(.zero, of: TopicPartition("orders", 1), topicId: topicId))
    }

    @Test(arguments: checkpoints)
    func `an unreadable checkpoint is backed up and does not affect the others`(name: String) throws {
        let root = Directory()
        let id = TopicPartition("orders", 0)
        var written = LogDirectory.Checkpoints()
        written.recoveryPoints[id] = Offset(9)
        written.highWatermarks[id] = Offset(8)
        written.startOffsets[id] = Offset(2)
        do {
            let directory = try LogDirectory(root.path, fileSystem: RealFileSystem())
            try directory.write { written }
            try directory.writeCleanerCheckpoint { OffsetCheckpoint([id: Offset(4)]) }
            try directory.writeCleanShutdownMarker(brokerEpoch: 7, fingerprints: [:])
        }
        let path = root.path + "/" + name
        for content in ["0\n1\norders 0", "", "0\n1\norders 0 x y z\n", "0\n1\norders 0 \(Int64.max)\n"] {
            try Data(content.utf8).write(to: URL(fileURLWithPath: path))
            let directory = try LogDirectory(root.path, fileSystem: RealFileSystem())
            let found = try directory.readCheckpoints()
            if content.isEmpty, name.hasPrefix("cleaner") {
                #expect(found.unreadable.isEmpty && found.cleanedOffsets.isEmpty, "Kafka creates it empty")
                continue
            }
            let file = try #require(found.unreadable.first)
            #expect(found.unreadable.count == 1 && file.name == name)
            #expect(found.recoveryPoints == (name.hasPrefix("recovery") ? [:] : [id: Offset(9)]))
            #expect(found.previousEnd(of: id) == Offset(name.hasPrefix("recovery") ? 8 : 9))
            #expect(found.highWatermarks == (name.hasPrefix("replication") ? [:] : [id: Offset(8)]))
            #expect(found.startOffsets == (name.hasPrefix("log-start") ? [:] : [id: Offset(2)]))
            #expect(found.cleanedOffsets == (name.hasPrefix("cleaner") ? [:] : [id: Offset(4)]))
            let kept = try directory.backUp(file)
            #expect(try Data(contentsOf: URL(fileURLWithPath: kept)) == Data(content.utf8))
            #expect(try directory.backUp(file) == kept, "the same content is kept once")
        }
    }

    @Test(arguments: ["-1", "3", "9223372036854775807", "some"])
    func `a checkpoint with a wrong entry count is rejected`(count: String) throws {
        let root = Directory()
        let path = root.path + "/checkpoint"
        try Data("0\n\(count)\norders 0 12\n".utf8).write(to: URL(fileURLWithPath: path))
        #expect(
            throws: StorageError.malformed(
                path: path, reason: "the entry count on line 2 is invalid or exceeds the number of entries")
        ) {
            try OffsetCheckpoint(reading: path, fileSystem: RealFileSystem())
        }
    }

    @Test func `entries of a deleted topic do not apply to a recreated topic`() throws {
        let root = Directory()
        let orders = TopicPartition("orders", 0)
        let bills = TopicPartition("bills", 3)
        let former = Uuid(high: 1, low: 1)
        let current = Uuid(high: 1, low: 2)
        let other = Uuid(high: 1, low: 3)
        var written = LogDirectory.Checkpoints()
        written.recoveryPoints = [orders: Offset(9), bills: Offset(5)]
        written.highWatermarks = [orders: Offset(9)]
        written.startOffsets = [orders: Offset(2)]
        written.topicIds = ["orders": former, "bills": other]
        let directory = try LogDirectory(root.path, fileSystem: RealFileSystem())
        try directory.write { written }
        try directory.writeCleanerCheckpoint { OffsetCheckpoint([orders: Offset(4)], topicIds: ["orders": former]) }
        let found = try directory.readCheckpoints { ["orders": current, "bills": other][$0] }
        #expect(found.recoveryPoints == [bills: Offset(5)] && found.highWatermarks == [:])
        #expect(found.startOffsets == [:] && found.cleanedOffsets == [:])
        #expect(try directory.readCheckpoints { ["orders": former][$0] }.recoveryPoints == written.recoveryPoints)
        #expect(
            try directory.readCheckpoints { _ in nil }.recoveryPoints == written.recoveryPoints,
            "the topics are not known yet")
    }

    @Test func `no flipped bit or truncation changes an offset of a checkpoint`() throws {
        let root = Directory()
        let url = URL(fileURLWithPath: root.path + "/checkpoint")
        let offsets = [
            TopicPartition("t", 0): Offset(1234), TopicPartition("t", 1): Offset(7), TopicPartition("t", 2): Offset(99),
        ]
        try OffsetCheckpoint(offsets).write(to: "checkpoint", in: root.path, fileSystem: RealFileSystem())
        let whole = try Data(contentsOf: url)
        let flipped = (0..<whole.count * 8).map { bit in
            var content = whole
            content[bit / 8] ^= 1 << UInt8(bit % 8)
            return content
        }
        for content in flipped + whole.indices.map({ whole.prefix($0) }) {
            try content.write(to: url)
            guard let read = try? OffsetCheckpoint(reading: url.path, fileSystem: RealFileSystem()) else { continue }
            #expect(
                read.offsets.filter { $0.key.topic == "t" } == offsets, "\(String(decoding: content, as: UTF8.self))")
        }
    }

    @Test func `topic IDs fit Kafka's checkpoint format and are optional`() throws {
        let root = Directory()
        let path = root.path + "/checkpoint"
        let id = try #require(Uuid("81GDrX5ARUeXAvIvU88V0Q"))
        let written = OffsetCheckpoint(
            [TopicPartition("orders", 1): Offset(77), TopicPartition("orders", 0): Offset(1234)],
            topicIds: ["orders": id, "bills": .metadataTopic])
        try written.write(to: "checkpoint", in: root.path, fileSystem: RealFileSystem())
        let text =
            "0\n4\n@crc32c:AAAAAAAAAAAAAAAAHLJFPw 0 0\norders 0 1234\norders 1 77\norders:81GDrX5ARUeXAvIvU88V0Q 0 0\n"
        #expect(try String(contentsOfFile: path, encoding: .utf8) == text)
        #expect(try OffsetCheckpoint(reading: path, fileSystem: RealFileSystem()) == written)
        try Data("0\n1\norders 0 12\n".utf8).write(to: URL(fileURLWithPath: path))
        let kafka = try #require(try OffsetCheckpoint(reading: path, fileSystem: RealFileSystem()))
        #expect(kafka.offsets == [TopicPartition("orders", 0): Offset(12)] && kafka.topicIds == [:])
    }
}
