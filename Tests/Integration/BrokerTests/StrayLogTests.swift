// Tests stray logs, whose partitions were deleted while the broker was down.

import Foundation
import KafkaProtocol
import Testing

@Suite struct StrayLogTests {
    private static func directories(_ path: String) throws -> [String] {
        try FileManager.default.contentsOfDirectory(atPath: path).filter {
            $0.hasPrefix("gone-") || $0.hasPrefix("kept-")
        }.sorted()
    }

    @Test(arguments: [false, true])
    func `a stray log is renamed and kept, and a recreated topic starts empty`(isRecreated: Bool)
        throws
    {
        try withDirectory { directory in
            let first = try TestBroker(directory: directory)
            let writer = try Peer(port: first.port)
            for topic in ["gone", "kept"] {
                try writer.create(topic)
                #expect(try writer.produce(try batch(), to: topic).errorCode == .none)
            }
            try first.stop()

            // Restart from a copy, because the first broker's directory lock is held until the test process exits.
            let deleted = try TestBroker.copy(directory)
            let second = try TestBroker(directory: deleted)
            let admin = try Peer(port: second.port)
            let request = DeleteTopicsRequest {
                $0.topics = [DeleteTopicsRequest.DeleteTopicState { $0.name = "gone" }]
                $0.timeoutMs = 10_000
            }
            #expect(try admin.call(request, version: 6).responses[0].errorCode == .none)
            if isRecreated { try admin.create("gone") }
            try second.stop()

            // Restore the old log, as if this broker had missed the deletion.
            let restored = try TestBroker.copy(deleted)
            let files = FileManager.default
            for name in try Self.directories(restored) where name.hasPrefix("gone-") {
                try files.removeItem(atPath: restored + "/" + name)
            }
            try files.copyItem(atPath: directory + "/gone-0", toPath: restored + "/gone-0")
            let third = try TestBroker(directory: restored)
            let reader = try Peer(port: third.port)
            #expect(try reader.records("kept").count == 3)
            if isRecreated {
                #expect(try reader.produce(try batch(), to: "gone").baseOffset == 0)
                #expect(try reader.records("gone").count == 3)
            }
            try third.stop()
            let remaining = try Self.directories(restored)
            #expect(remaining.filter { !$0.hasSuffix("-stray") } == (isRecreated ? ["gone-0", "kept-0"] : ["kept-0"]))
            let stray = try #require(remaining.first { $0.hasPrefix("gone-0.") && $0.hasSuffix("-stray") })
            let name = "/00000000000000000000.log"
            #expect(
                files.contents(atPath: restored + "/" + stray + name)
                    == files.contents(atPath: directory + "/gone-0" + name))
        }
    }
}
