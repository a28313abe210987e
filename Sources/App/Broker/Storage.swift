// Formats the log directories of a node without starting it, for `martlet storage format`. `OpenedDirectories` does the
// work, also at the first start of a node.

package import Configuration
package import Environment
package import Log
package import MetadataService

/// The storage of a node that does not run.
package enum Storage {
    /// Formats the empty log directories of `node` for the cluster `clusterId` and returns their paths. Throws if one
    /// is formatted already; with `ignoresFormatted` the others are formatted then, such as after the loss of a disk.
    /// Throws if one without identity is not empty, or if another process uses it.
    package static func format(
        _ environment: Environment, node: NodeConfiguration, clusterId: String, formation: FormatOptions,
        ignoresFormatted: Bool
    ) throws(StartFailure) -> [String] {
        if let configured = node[BrokerKeys.clusterId], configured != clusterId {
            throw .refused("the configuration has cluster.id \(configured), not \(clusterId)")
        }
        let (found, failed) = try OpenedDirectories.open(environment, node: node)
        if let failure = failed.first { throw .storage(failure.reason) }
        let directories = found.map(\.folder)
        let identities = found.map(\.identity)
        if let index = identities.firstIndex(where: { $0 != nil }) {
            guard ignoresFormatted else {
                throw .refused(
                    "\(directories[index].path) is formatted already; with --ignore-formatted only the others are formatted"
                )
            }
            return try OpenedDirectories.formatOthers(found, environment: environment, node: node, cluster: clusterId)
        }
        try OpenedDirectories.requireUnused(directories)
        _ = try OpenedDirectories.format(
            directories, environment: environment, node: node, cluster: clusterId, formation: formation)
        return directories.map(\.path)
    }

    /// A log directory and its identity.
    package struct Directory: Sendable {
        package var path: String
        /// Nil if the directory is not formatted or does not exist.
        package var identity: MetaProperties?
        /// Why the identity could not be read.
        package var problem: String?
    }

    /// Returns the log directories of `node`, also while a broker uses them.
    package static func directories(_ environment: Environment, node: NodeConfiguration) -> [Directory] {
        var paths = node.logDirectories
        if let own = node[BrokerKeys.metadataLogDir], !paths.contains(own) { paths.append(own) }
        return paths.map { path in
            do throws(StorageError) {
                return Directory(
                    path: path, identity: try MetaProperties(reading: path, fileSystem: environment.fileSystem))
            } catch {
                return Directory(path: path, problem: "\(error)")
            }
        }
    }
}
