import Basics
import Foundation
import Log
import Reactor
import Records
import Testing

@Suite struct GoldenDirectoryTests {
    @Test func `indexes rebuilt from a Kafka log match Kafka's own`() throws {
        let folder = Directory()
        let data = try folder.unpack("data-clean")
        let logs = try LogDirectory(data, fileSystem: RealFileSystem())
        var compared = 0
        for partition in try logs.partitions()
        where !partition.topic.hasPrefix("compact") && partition.topic != "__cluster_metadata" {
            let directory = logs.directory(of: partition)
            let written = try Self.takeIndexes(directory)
            var configuration = LogConfiguration()
            if partition.topic == "seg-bytes" { configuration.indexIntervalBytes = 1024 }
            var loader = LogLoader(
                partition: partition, directory: directory, fileSystem: RealFileSystem(),
                configuration: configuration, isClean: true, recoveryPoint: .zero)
            let log = try loader.load()
            try log.close()
            let active = SegmentFiles.name(log.view.active.base, kind: .timeIndex)
            for (name, bytes) in written.sorted(by: { $0.key < $1.key }) {
                let rebuilt = try Data(contentsOf: URL(fileURLWithPath: directory + "/" + name))
                if name == active {
                    // Kafka adds an entry at each stop; the last one is the same.
                    #expect(rebuilt.suffix(TimeIndex.entrySize) == bytes.suffix(TimeIndex.entrySize))
                    #expect(Self.entries(rebuilt).isSubset(of: Self.entries(bytes)), "\(partition) \(name)")
                } else {
                    #expect(rebuilt == bytes, "\(partition) \(name)")
                }
                compared += 1
            }
        }
        #expect(compared > 100)
    }

    @Test func `a directory written by Kafka passes the check`() throws {
        let directory = Directory()
        let data = try directory.unpack("data-clean")
        let check = try DirectoryCheck(data, fileSystem: RealFileSystem(), isBrokerRunning: false)
        #expect(check.findings == [] && check.isClean)
        for partition in try check.partitions() {
            let report = try check.check(partition)
            #expect(report.findings.map(\.text) == [], "\(partition)")
        }
    }

    /// Reads and removes the index files of a partition.
    private static func takeIndexes(_ directory: String) throws -> [String: Data] {
        var taken: [String: Data] = [:]
        for name in try FileManager.default.contentsOfDirectory(atPath: directory)
        where name.hasSuffix(".index") || name.hasSuffix(".timeindex") {
            let path = directory + "/" + name
            taken[name] = try Data(contentsOf: URL(fileURLWithPath: path))
            try FileManager.default.removeItem(atPath: path)
        }
        return taken
    }

    private static func entries(_ index: Data) -> Set<Data> {
        Set(stride(from: 0, to: index.count, by: TimeIndex.entrySize).map { index[$0..<$0 + TimeIndex.entrySize] })
    }

    @Test func `a directory written by Kafka loads consistently with its checkpoints`() throws {
        let directory = Directory()
        let data = try directory.unpack("data-clean")
        let logs = try LogDirectory(data, fileSystem: RealFileSystem())
        #expect(logs.isClean)
        #expect(logs.previousBrokerEpoch == 385)
        let identity = try #require(try MetaProperties(reading: data, fileSystem: RealFileSystem()))
        #expect(identity.clusterId == "GoldenDataAAAAAAAAAAAA")
        let checkpoints = try logs.readCheckpoints()
        #expect(checkpoints.highWatermarks.count == 44)
        for (partition, end) in checkpoints.highWatermarks.sorted(by: { $0.key < $1.key }) {
            var loader = LogLoader(
                partition: partition, directory: logs.directory(of: partition), fileSystem: RealFileSystem(),
                configuration: LogConfiguration(), isClean: true, recoveryPoint: .zero)
            #expect(try loader.load().endOffset == end, "\(partition)")
        }
    }

    @Test func `a locked directory cannot be opened`() throws {
        let directory = Directory()
        let first = try LogDirectory(directory.path, fileSystem: RealFileSystem())
        #expect(throws: StorageError.self) { try LogDirectory(directory.path, fileSystem: RealFileSystem()) }
        #expect(try first.containsOnly([], directories: []))
    }
}
