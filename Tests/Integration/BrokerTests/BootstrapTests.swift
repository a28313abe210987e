// The first feature levels of a cluster: those from formatting, also with Kafka's earlier releases.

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

    private static func level(_ directory: String, _ port: UInt16) throws -> Int16? {
        let broker = try TestBroker(directory: directory, settings(directory, port))
        let software = ApiVersionsRequest {
            $0.clientSoftwareName = "test"
            $0.clientSoftwareVersion = "1"
        }
        let answer = try Peer(port: broker.port).call(software, version: 4)
        try broker.stop()
        return answer.finalizedFeatures.first { $0.name == "metadata.version" }?.maxVersionLevel
    }

    /// Formats a directory at level 20, then changes its files by `change`.
    private func begin(_ change: (_ checkpoint: String, _ directory: String) throws -> Void) throws -> Int16? {
        var level: Int16?
        try withDirectory { directory in
            let port = try Peer.freePort()
            let values = Self.settings(directory, port).sorted { $0.key < $1.key }.map {
                ConfiguredValue(key: $0.key, value: $0.value, origin: .flag)
            }
            let real = try RealEnvironment.make(loopCount: 1, poolThreads: 1)
            _ = try Storage.format(
                real.environment, node: try NodeConfiguration(values), clusterId: "5L6g3nShT-eMCtK--X86sw",
                formation: FormatOptions(voters: .none, levels: ["metadata.version": 20]), ignoresFormatted: false)
            try change(directory + "/__cluster_metadata-0/00000000000000000000-0000000000.checkpoint", directory)
            // The lock of the first broker lasts as long as the test process.
            level = try Self.level(try TestBroker.copy(directory), port)
        }
        return level
    }

    @Test func `begins at the level from formatting`() throws {
        #expect(try begin { _, _ in } == 20)
    }

    @Test func `begins at the level in the bootstrap file of Kafka's earlier releases`() throws {
        #expect(
            try begin { checkpoint, directory in
                try FileManager.default.moveItem(atPath: checkpoint, toPath: directory + "/bootstrap.checkpoint")
            } == 20)
    }

    @Test func `begins at the level of this release without such a file`() throws {
        #expect(try begin { checkpoint, _ in try FileManager.default.removeItem(atPath: checkpoint) } == 33)
    }

    @Test(
        arguments: [
            (7, [:]), (15, [:]), (22, ["group": 1]), (24, ["group": 1, "transaction": 2]),
            (26, ["group": 1, "transaction": 2, "eligible.leader.replicas": 1]),
            (29, ["group": 1, "transaction": 2, "eligible.leader.replicas": 1, "share": 1, "streams": 1]),
            (33, ["group": 1, "transaction": 2, "eligible.leader.replicas": 1, "share": 2, "streams": 1]),
        ] as [(Int16, [String: Int16])])
    func `nodes of the release that metadata.version names can join`(metadata: Int16, others: [String: Int16]) throws {
        let records = try FormatOptions(voters: .none, levels: ["metadata.version": metadata]).records()
        let levels = records.compactMap { entry -> (String, Int16)? in
            guard case .featureLevel(let record) = entry.record else { return nil }
            return (record.name, record.featureLevel)
        }
        let expected = Dictionary(uniqueKeysWithValues: others.map { ("\($0.key).version", $0.value) })
        #expect(Dictionary(uniqueKeysWithValues: levels) == expected.merging(["metadata.version": metadata]) { $1 })
        // What somebody asks for counts, if the release has it.
        let asked = FormatOptions(
            voters: .none, levels: ["metadata.version": metadata, "eligible.leader.replicas.version": 1])
        if metadata >= 23 {
            #expect(throws: Never.self) { try asked.records() }
        } else {
            #expect(throws: StartFailure.self) { try asked.records() }
        }
    }
}
