// The build-tool plugin of `KafkaProtocolCore` and `KafkaProtocol`. It decides which of the two modules gets each
// message, and runs ProtocolGenerator when a file in `Protocol/` has changed.

import Foundation
import PackagePlugin

@main
struct GenerateProtocol: BuildToolPlugin {
    /// The directories and schemas of `Protocol/` that go to the optimized `KafkaProtocolCore`: messages that are sent
    /// for every batch, commit, heartbeat or transaction, and records that a node replays in bulk at startup.
    /// `KafkaProtocol` gets the rest.
    private static let coreSchemas: Set<String> = [
        "api", "header", "metadata", "share-records", "transaction-records",
        "ConsumerGroupHeartbeat", "Heartbeat", "JoinGroup", "SyncGroup", "OffsetCommit", "OffsetFetch",
        "GroupMetadataRecord", "OffsetCommitRecord", "ShareAcknowledge", "ShareFetch", "WriteShareGroupState",
        "AddOffsetsToTxn", "AddPartitionsToTxn", "EndTxn", "TxnOffsetCommit", "WriteTxnMarkers",
    ]

    func createBuildCommands(context: PluginContext, target: any Target) throws -> [Command] {
        let root = context.package.directoryURL.appending(path: "Protocol").resolvingSymlinksInPath()
        var inputs: [URL] = []
        let files = FileManager.default.enumerator(at: root, includingPropertiesForKeys: nil)
        while let file = files?.nextObject() as? URL {
            if file.pathExtension == "schema" || file.lastPathComponent == "error-codes.tsv" { inputs.append(file) }
        }
        inputs.sort { $0.path < $1.path }

        let isCore = target.name == "KafkaProtocolCore"
        var names: [String] = isCore ? ["ApiKey", "MetadataRecord", "ErrorCode+Table"] : ["Messages"]
        for schema in inputs where schema.pathExtension == "schema" {
            let name = schema.deletingPathExtension().lastPathComponent
            let directory = schema.deletingLastPathComponent().lastPathComponent
            let isCoreSchema = Self.coreSchemas.contains(name) || Self.coreSchemas.contains(directory)
            if isCoreSchema == isCore { names.append(name) }
        }
        let outputs: [URL] = names.map { context.pluginWorkDirectoryURL.appending(path: "\($0).swift") }
        let paths: [String] = (inputs + outputs).map(\.path)
        return [
            .buildCommand(
                displayName: "Generating the messages of \(target.name)",
                executable: try context.tool(named: "ProtocolGenerator").url, arguments: ["--generate"] + paths,
                inputFiles: inputs, outputFiles: outputs)
        ]
    }
}
