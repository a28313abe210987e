// Tests disk corruption as seen by clients: reading the corrupt batch fails, and nothing else is affected.

import Basics
import Bytes
import Environment
import KafkaProtocol
import Reactor
import Records
import Testing

@Suite struct DiskCorruptionTests {
    @Test func `fetching a corrupt batch fails, and all other batches are served`() throws {
        try withDirectory { directory in
            let value = String(repeating: "v", count: 400_000)
            let first = try TestBroker(directory: directory)
            let writer = try Peer(port: first.port)
            try writer.create("t", ["segment.bytes": "1048576"])
            for _ in 0..<8 {
                let produced = try writer.produce(
                    try batch(count: 0) {
                        $0.append(timestamp: .init(milliseconds: now()), key: nil, value: text(value))
                    },
                    to: "t")
                #expect(produced.errorCode == .none)
            }
            try first.stop()
            // Restart from a copy, because the first broker's directory lock is held until the test process exits.
            let copy = try TestBroker.copy(directory)
            let file = try RealFileSystem().open(copy + "/t-0/00000000000000000000.log", mode: .update)
            let size = try file.size() / 2
            try file.write([ByteSlice([try file.read(at: size + 300, count: 1)[0] ^ 4])], at: size + 300)

            let second = try TestBroker(directory: copy)
            let peer = try Peer(port: second.port)
            #expect(try peer.records("t").map(\.offset.rawValue) == [0], "what lies before the damage is served")
            let response = try peer.fetch("t", from: 1).responses[0].partitions[0]
            #expect(response.errorCode == .corruptMessage && response.records.slice?.isEmpty ?? true)
            var next: Int64 = 2
            while next < 8 { next = try #require(try peer.records("t", from: next).last).offset.rawValue + 1 }
            #expect(try peer.produce(try batch(), to: "t").baseOffset == 8)
            #expect(try peer.records("t", from: 8).count == 3)
            #expect(try peer.fetch("t", from: 1).responses[0].partitions[0].errorCode == .corruptMessage)
            try second.stop()
        }
    }

    @Test func `a corrupt metadata snapshot does not block metadata retention`() throws {
        let settings = ["metadata.log.max.record.bytes.between.snapshots": "1000", "metadata.max.retention.bytes": "1"]
        try withBroker(settings) { broker in
            let peer = try Peer(port: broker.port)
            let files = RealFileSystem()
            let directory = broker.directory + "/__cluster_metadata-0/"
            func snapshots() throws -> [String] {
                try files.entries(directory).map(\.name).filter { $0.hasSuffix(".checkpoint") }
            }
            var created = 0
            var damaged = nil as String?
            while damaged == nil {
                created += 1
                try peer.create("t\(created)")
                guard let name = try snapshots().first, let file = try? files.open(directory + name, mode: .update)
                else { continue }
                try file.write([ByteSlice([UInt8](repeating: 0, count: 64))], at: 0)
                damaged = name
            }
            while try snapshots().contains(where: { $0 == damaged }), created < 200 {
                created += 1
                try peer.create("t\(created)")
            }
            #expect(created < 200)
            #expect(broker.log.containing("cannot write a metadata snapshot").isEmpty)
        }
    }

    @Test func `corruption while the broker is running returns CORRUPT_MESSAGE`() throws {
        try withDirectory { directory in
            let broker = try TestBroker(directory: directory)
            let peer = try Peer(port: broker.port)
            try peer.create("t")
            for _ in 0..<3 { #expect(try peer.produce(try batch(), to: "t").errorCode == .none) }
            let file = try RealFileSystem().open(directory + "/t-0/00000000000000000000.log", mode: .update)
            // Corrupt the magic byte of the third batch.
            try file.write([ByteSlice([7])], at: try file.size() / 3 * 2 + 16)
            #expect(try peer.fetch("t", from: 8).responses[0].partitions[0].errorCode == .corruptMessage)
            #expect(try peer.fetch("t", from: 3).responses[0].partitions[0].errorCode == .none)
            try broker.stop()
        }
    }
}
