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
        name: "image", summary: "Print the cluster metadata from a node's metadata log.", arguments: "FOLDER",
        details: """
            Reads the newest snapshot and the log after it; the node may be running. Prints topics with their replicas,
            configurations, brokers, controllers, features, voters, ACLs, SCRAM credentials without their secrets, quotas and
            delegation tokens. -o json prints all of it, the table only the counts. The exit code is 1 if the log could not be
            read to its end.
            """,
        options: CommandSpec.listOptions,
        examples: [
            ("martlet cluster image data", "print the counts"),
            ("martlet cluster image data -o json | jq .topics", "print the topics"),
        ],
        isClient: false, runReturningExitCode: run)

    @Sendable private static func run(_ arguments: Arguments) throws -> Int32 {
        let directory = try arguments.only("FOLDER")
        let inspection = try MetadataInspection(directory, fileSystem: RealFileSystem())
        if try arguments.wantsJson() {
            try inspection.json.print()
        } else {
            var table = TextTable("WHAT", "COUNT")
            table.rows = inspection.counts.map { [$0.what, "\($0.count)"] }
            try table.print(arguments)
        }
        if let fault = inspection.corruption {
            Diagnostics.print("martlet: the metadata log could not be read to its end: \(fault)")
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
            ("configured resources", image.configurations.count), ("rules", security.acls.count),
            ("credentials", security.credentials.count),
            ("quotas", image.quotas.sorted.reduce(0) { $0 + $1.values.count }),
            ("tokens", security.tokens.count),
        ]
    }
}
