// The `meta.properties` file, which identifies the cluster and node that own a log directory.
//
//     version=1
//     cluster.id=5L6g3nShT-eMCtK--X86sw
//     node.id=1
//     directory.id=81GDrX5ARUeXAvIvU88V0Q

package import Basics
import Bytes
package import Environment

/// The identity of a log directory.
package struct MetaProperties: Hashable, Sendable {
    package static let fileName = "meta.properties"

    package var clusterId: String
    package var nodeId: NodeId
    package var directoryId: Uuid

    package init(clusterId: String, nodeId: NodeId, directoryId: Uuid) {
        self.clusterId = clusterId
        self.nodeId = nodeId
        self.directoryId = directoryId
    }

    /// Reads the file; nil if there is none.
    package init?(reading directory: String, fileSystem: any FileSystem) throws(StorageError) {
        let path = directory + "/" + MetaProperties.fileName
        guard let content = try CheckpointFile.content(path, fileSystem: fileSystem) else { return nil }
        var values: [String: String] = [:]
        // Editors may change the line endings. Split on bytes, because Swift treats "\r\n" as one character.
        let lines = content.array.split { $0 == UInt8(ascii: "\n") || $0 == UInt8(ascii: "\r") }
        for line in lines where line.first != UInt8(ascii: "#") {
            guard let equals = line.firstIndex(of: UInt8(ascii: "=")) else { continue }
            values[String(decoding: line[..<equals], as: UTF8.self)] =
                String(decoding: line[equals...].dropFirst(), as: UTF8.self)
        }
        guard values["version"] == "1" else {
            throw .malformed(path: path, reason: "version is not 1")
        }
        guard let clusterId = values["cluster.id"], let nodeId = values["node.id"].flatMap({ Int32($0) }) else {
            throw .malformed(path: path, reason: "cluster.id or node.id is missing")
        }
        guard let directoryId = values["directory.id"].flatMap({ Uuid($0) }) else {
            throw .malformed(path: path, reason: "directory.id is missing or is not a valid 22-character ID")
        }
        self.init(clusterId: clusterId, nodeId: NodeId(nodeId), directoryId: directoryId)
    }

    package func write(to directory: String, fileSystem: any FileSystem) throws(StorageError) {
        let text = """
            version=1
            cluster.id=\(clusterId)
            node.id=\(nodeId)
            directory.id=\(directoryId)

            """
        try CheckpointFile.replace(
            MetaProperties.fileName, in: directory, with: ByteSlice(Array(text.utf8)), fileSystem: fileSystem)
    }
}
