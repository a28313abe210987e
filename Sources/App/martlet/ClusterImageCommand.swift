// `martlet cluster image`: prints the metadata image from a node's log directory.

import Basics
import Broker
import ClusterImage
import CommandKit
import Commands
import MetadataService
import Reactor

enum ClusterImageCommand {
    static let spec = CommandSpec(
        name: "image", summary: "Print the cluster metadata from a node's metadata log.", arguments: "DIR",
        details: """
            Reads the latest snapshot and the log that follows it; the node may be running. With -o json, prints
            topics and their replicas, settings, brokers, controllers, features, voters, ACLs, SCRAM credentials
            (without secrets), quotas and delegation tokens. The default table shows only counts. Exits with 1
            if the log could not be read completely.
            """,
        options: CommandSpec.listOptions,
        examples: [
            ("martlet cluster image data", "print the counts"),
            ("martlet cluster image data -o json | jq .topics", "print the topics"),
        ],
        isClient: false, runReturningExitCode: run)

    @Sendable private static func run(_ arguments: Arguments) throws -> Int32 {
        let directory = try arguments.only("DIR")
        let inspection = try MetadataInspection(directory, fileSystem: RealFileSystem())
        if try arguments.wantsJson() {
            try inspection.json.print()
        } else {
            var table = TextTable("RESOURCE", "COUNT")
            table.rows = inspection.counts.map { [$0.what, "\($0.count)"] }
            try table.print(arguments)
        }
        if let fault = inspection.corruption {
            Diagnostics.print("martlet: the metadata log could not be read completely: \(fault)")
        }
        return inspection.corruption == nil ? 0 : 1
    }
}

extension MetadataInspection {
    fileprivate var counts: [(what: String, count: Int)] {
        let security = image.accessRecords
        return [
            ("end offset", Int(image.endOffset.rawValue)), ("topics", image.topics.count),
            ("partitions", image.topics.values.reduce(0) { $0 + $1.partitions.count }),
            ("brokers", image.brokers.count),
            ("controllers", image.controllers.count), ("voters", voters.count), ("features", image.features.count),
            ("configured resources", image.configurations.count), ("ACLs", security.acls.count),
            ("credentials", security.credentials.count),
            ("quotas", image.quotas.sorted.reduce(0) { $0 + $1.values.count }),
            ("tokens", security.tokens.count),
        ]
    }
}
