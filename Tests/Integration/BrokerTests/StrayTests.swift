// Logs of partitions that were deleted while the node was down.

import Foundation
import KafkaProtocol
import Testing

@Suite struct StrayTests {
    private static func directories(_ path: String) throws -> [String] {
        try FileManager.default.contentsOfDirectory(atPath: path).filter {
            $0.hasPrefix("gone-") || $0.hasPrefix("kept-")
        }.sorted()
    }

    @Test(arguments: [false, true])
    func `the log of a deleted topic is renamed and kept, and a new topic of its name is empty`(isMadeAgain: Bool)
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

            // The lock of the first broker lasts as long as the test process.
            let deleted = try TestBroker.copy(directory)
            let second = try TestBroker(directory: deleted)
            let admin = try Peer(port: second.port)
            let request = DeleteTopicsRequest {
                $0.topics = [DeleteTopicsRequest.DeleteTopicState { $0.name = "gone" }]
                $0.timeoutMs = 10_000
            }
            #expect(try admin.call(request, version: 6).responses[0].errorCode == .none)
            if isMadeAgain { try admin.create("gone") }
            try second.stop()

            // The files are as if this node had been down meanwhile.
            let back = try TestBroker.copy(deleted)
            let files = FileManager.default
            for name in try Self.directories(back) where name.hasPrefix("gone-") {
                try files.removeItem(atPath: back + "/" + name)
            }
            try files.copyItem(atPath: directory + "/gone-0", toPath: back + "/gone-0")
            let third = try TestBroker(directory: back)
            let reader = try Peer(port: third.port)
            #expect(try reader.records("kept").count == 3)
            if isMadeAgain {
                #expect(try reader.produce(try batch(), to: "gone").baseOffset == 0)
                #expect(try reader.records("gone").count == 3)
            }
            try third.stop()
            let left = try Self.directories(back)
            #expect(left.filter { !$0.hasSuffix("-stray") } == (isMadeAgain ? ["gone-0", "kept-0"] : ["kept-0"]))
            let stray = try #require(left.first { $0.hasPrefix("gone-0.") && $0.hasSuffix("-stray") })
            let name = "/00000000000000000000.log"
            #expect(
                files.contents(atPath: back + "/" + stray + name)
                    == files.contents(atPath: directory + "/gone-0" + name))
        }
    }
}
