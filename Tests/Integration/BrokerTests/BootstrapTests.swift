// Tests that a new cluster starts at the feature levels chosen when its storage was formatted, including by earlier
// Kafka releases.

import Basics
import Broker
import ClusterImage
import Configuration
import Environment
import Foundation
import KafkaProtocol
import MetadataService
import Reactor
import Testing

@Suite struct BootstrapTests {
    private static func settings(_ directory: String, _ port: UInt16) -> [String: String] {
        [
            "listeners": "PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:\(port)", "log.dirs": directory,
            "controller.listener.names": "CONTROLLER", "controller.quorum.voters": "1@127.0.0.1:\(port)",
            "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT",
        ]
    }

    private static func finalizedMetadataVersion(_ directory: String, _ port: UInt16) throws -> Int16? {
        let broker = try TestBroker(directory: directory, settings(directory, port))
        let request = ApiVersionsRequest {
            $0.clientSoftwareName = "test"
            $0.clientSoftwareVersion = "1"
        }
        let response = try Peer(port: broker.port).call(request, version: 4)
        try broker.stop()
        return response.finalizedFeatures.first { $0.name == "metadata.version" }?.maxVersionLevel
    }

    /// Formats a directory at `metadata.version` 20, lets `change` modify its files, and returns the level that a
    /// broker then starts with.
    private func initialLevel(_ change: (_ checkpoint: String, _ directory: String) throws -> Void) throws -> Int16? {
        var level: Int16?
        try withDirectory { directory in
            let port = try Peer.freePort()
            let values = Self.settings(directory, port).sorted { $0.key < $1.key }.map {
                ConfiguredValue(key: $0.key, value: $0.value, origin: .flag)
            }
            let real = try RealEnvironment.make(loopCount: 1, poolThreads: 1)
            _ = try Storage.format(
                real.environment, node: try NodeConfiguration(values), clusterId: "5L6g3nShT-eMCtK--X86sw",
                options: FormatOptions(voters: .none, levels: ["metadata.version": 20]), ignoresFormatted: false)
            try change(directory + "/__cluster_metadata-0/00000000000000000000-0000000000.checkpoint", directory)
            // Start from a copy, because the original directory stays locked until the test process exits.
            level = try Self.finalizedMetadataVersion(try TestBroker.copy(directory), port)
        }
        return level
    }

    @Test func `starts at the level chosen at format time`() throws {
        #expect(try initialLevel { _, _ in } == 20)
    }

    @Test func `starts at the level in the bootstrap.checkpoint of earlier Kafka releases`() throws {
        #expect(
            try initialLevel { checkpoint, directory in
                try FileManager.default.moveItem(atPath: checkpoint, toPath: directory + "/bootstrap.checkpoint")
            } == 20)
    }

    @Test func `starts at this release's level when there is no bootstrap checkpoint`() throws {
        #expect(try initialLevel { checkpoint, _ in try FileManager.default.removeItem(atPath: checkpoint) } == 33)
    }

    @Test(
        arguments: [
            (7, [:]), (15, [:]), (22, ["group": 1]), (24, ["group": 1, "transaction": 2]),
            (26, ["group": 1, "transaction": 2, "eligible.leader.replicas": 1]),
            (29, ["group": 1, "transaction": 2, "eligible.leader.replicas": 1, "share": 1, "streams": 1]),
            (33, ["group": 1, "transaction": 2, "eligible.leader.replicas": 1, "share": 2, "streams": 1]),
        ] as [(Int16, [String: Int16])])
    func `default feature levels match the release that metadata.version selects`(
        metadata: Int16, others: [String: Int16]
    ) throws {
        let records = try FormatOptions(voters: .none, levels: ["metadata.version": metadata]).records()
        let levels = records.compactMap { entry -> (String, Int16)? in
            guard case .featureLevel(let record) = entry.record else { return nil }
            return (record.name, record.featureLevel)
        }
        let expected = Dictionary(uniqueKeysWithValues: others.map { ("\($0.key).version", $0.value) })
        #expect(Dictionary(uniqueKeysWithValues: levels) == expected.merging(["metadata.version": metadata]) { $1 })
        // An explicitly requested feature level applies if that release supports it.
        let requested = FormatOptions(
            voters: .none, levels: ["metadata.version": metadata, "eligible.leader.replicas.version": 1])
        if metadata >= 23 {
            #expect(throws: Never.self) { try requested.records() }
        } else {
            #expect(throws: StartFailure.self) { try requested.records() }
        }
    }
}
