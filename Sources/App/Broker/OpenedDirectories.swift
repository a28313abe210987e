// Opens the log directories when a node starts: locks them, compares their identities, formats them if all are empty,
// and loads the metadata and the logs.

import Basics
import ClusterImage
import Configuration
import Controller
import Environment
import KafkaProtocol
import Log
import MetadataService
import Raft
import ReplicaManagement
import Synchronization

/// The log directories of a starting node, with all that was loaded from them.
struct OpenedDirectories {
    let identity: MetaProperties
    let metadata: LoadedMetadata
    let replicas: LocalReplicas

    /// Port in the voter's endpoint of a lone node without a listener for controllers. Nothing listens there.
    static let unboundControllerPort: UInt16 = 9093

    init(
        _ environment: Environment, node: NodeConfiguration, logger: Logger, progress: RecoveryProgress
    ) throws(StartFailure) {
        let (found, failed) = try OpenedDirectories.open(environment, node: node)
        try OpenedDirectories.requireListeners(environment, node: node)
        for failure in failed {
            logger.error(
                "log", message: "log directory is offline",
                fields: [("folder", failure.path), ("reason", "\(failure.reason)")])
        }
        let directories = found.map(\.folder)
        var identities = found.map(\.identity)
        // A node cannot start without the metadata log, or without any identity.
        if let failure = failed.first(where: { $0.path == OpenedDirectories.metadataPath(node) }) ?? failed.first,
            failure.path == OpenedDirectories.metadataPath(node) || identities.allSatisfy({ $0 == nil })
        {
            throw .directoryFailed(failure.path, failure.reason)
        }
        let metadataIndex = directories.firstIndex { $0.path == OpenedDirectories.metadataPath(node) } ?? 0
        // Formatting writes the identity of the metadata's directory last, so without it formatting was interrupted.
        if identities[metadataIndex] == nil {
            let wasInterrupted = try OpenedDirectories.areUnused(directories)
            if wasInterrupted || identities.allSatisfy({ $0 == nil }) {
                try OpenedDirectories.requireUnused(directories)
                identities = try OpenedDirectories.format(
                    directories, begun: identities, environment: environment, node: node, logger: logger)
            }
        }
        let known = try OpenedDirectories.check(identities, directories: directories, node: node)
        identity = known[0]
        let loader = MetadataLoader(
            directory: directories[metadataIndex], identity: known[metadataIndex], node: node, logger: logger)
        do throws(StorageError) {
            let surveys: [DirectoryScan]
            (metadata, surveys) = try OpenedDirectories.read(loader, beside: directories, environment: environment)
            replicas = LocalReplicas(
                directories: directories, directoryIds: known.map(\.directoryId), unopened: failed.map(\.path),
                metadata: metadata.log, node: node, environment: environment, logger: logger, progress: progress)
            try replicas.loadAll(metadata.controller.image, surveys: surveys)
            try replicas.clearCleanShutdownMarkers()
        } catch {
            throw .storage(error)
        }
    }

    /// Loads the metadata, and surveys the log directories on another thread meanwhile.
    private static func read(
        _ loader: MetadataLoader, beside directories: [LogDirectory], environment: Environment
    ) throws(StorageError) -> (LoadedMetadata, [DirectoryScan]) {
        let seed = environment.random.next()
        let results = Mutex<(metadata: Result<LoadedMetadata, StorageError>?, surveys: [DirectoryScan])>((nil, []))
        environment.pool.forEach(2) { part in
            if part == 0 {
                var loader = loader
                let loaded = Result { () throws(StorageError) in try loader.load(seed: seed) }
                results.withLock { $0.metadata = loaded }
            } else {
                let surveys = directories.map { DirectoryScan($0) }
                results.withLock { $0.surveys = surveys }
            }
        }
        guard case (let metadata?, let surveys) = results.withLock({ $0 }) else {
            preconditionFailure("both parts have run")
        }
        return (try metadata.get(), surveys)
    }

    /// Opens and locks all log directories and reads their identities. Directories that the file system cannot open are
    /// returned in `failed`. Throws if another process uses one.
    static func open(
        _ environment: Environment, node: NodeConfiguration
    ) throws(StartFailure) -> (
        found: [(folder: LogDirectory, identity: MetaProperties?)], failed: [(path: String, reason: StorageError)]
    ) {
        var paths = node.logDirectories
        if let own = node[BrokerKeys.metadataLogDir], !paths.contains(own) { paths.append(own) }
        var found: [(folder: LogDirectory, identity: MetaProperties?)] = []
        var failed: [(path: String, reason: StorageError)] = []
        for path in paths {
            try requireDistinctDirectory(path, than: found.map(\.folder.path), fileSystem: environment.fileSystem)
            do throws(StorageError) {
                let directory = try LogDirectory(path, fileSystem: environment.fileSystem)
                found.append((directory, try MetaProperties(reading: path, fileSystem: directory.fileSystem)))
            } catch .file(let error) where error.kind != .locked {
                failed.append((path, .file(error)))
            } catch {
                throw .storage(error)
            }
        }
        try requireMetadata(in: metadataPath(node), directories: found.map(\.folder))
        return (found, failed)
    }

    /// Throws if `path` is the same directory as one of `others`, such as by a symbolic link. Its lock would be taken
    /// already, and the message would blame another process.
    private static func requireDistinctDirectory(
        _ path: String, than others: [String], fileSystem: any FileSystem
    ) throws(StartFailure) {
        let identity = { (path: String) in (try? fileSystem.attributes(path))?.identity }
        guard let own = identity(path), let other = others.first(where: { identity($0) == own }) else { return }
        throw .refused(
            "\(other) and \(path) are the same directory: name each directory only once in log.dirs and metadata.log.dir"
        )
    }

    /// The log directory that has the metadata log.
    private static func metadataPath(_ node: NodeConfiguration) -> String {
        node[BrokerKeys.metadataLogDir] ?? node.logDirectories[0]
    }

    /// Throws if another directory than `path` has the metadata log. The configuration has changed then, and a new log
    /// would begin another cluster, without the partitions on this node.
    private static func requireMetadata(in path: String, directories: [LogDirectory]) throws(StartFailure) {
        for directory in directories where directory.path != path {
            let log = directory.path + "/" + MetadataStore.partition.description
            guard let found = try? directory.fileSystem.attributes(log), found.isDirectory else { continue }
            throw .refused(
                "the metadata log is in \(directory.path), but the configuration expects it in \(path): set metadata.log.dir"
                    + " to its directory, or name that first in log.dirs")
        }
    }

    static func requireUnused(_ directories: [LogDirectory]) throws(StartFailure) {
        for directory in directories where try !areUnused([directory]) {
            throw .refused(
                "\(directory.path) is not empty and has no \(MetaProperties.fileName): it is no log directory, or has lost its"
                    + " identity; nothing was changed")
        }
    }

    /// Whether the directories have only files that formatting writes.
    private static func areUnused(_ directories: [LogDirectory]) throws(StartFailure) -> Bool {
        do throws(StorageError) {
            for directory in directories {
                let store = MetadataStore(logDirectory: directory.path, fileSystem: directory.fileSystem)
                guard
                    try directory.holdsOnly(
                        [MetaProperties.fileName], directories: [MetadataStore.partition.description]),
                    try store.isUnused()
                else { return false }
            }
            return true
        } catch {
            throw .storage(error)
        }
    }

    /// Package installation starts a standalone node before the operator configures it.
    private static let remedyForTrial =
        ". If a node ran here alone and nobody needs its topics, stop it and empty the directory"

    private static func check(
        _ identities: [MetaProperties?], directories: [LogDirectory], node: NodeConfiguration
    ) throws(StartFailure) -> [MetaProperties] {
        var known: [MetaProperties] = []
        for (identity, directory) in zip(identities, directories) {
            guard let identity else {
                throw .refused(
                    "\(directory.path) has no \(MetaProperties.fileName), but other log directories have one; "
                        + "format it with: martlet storage format --ignore-formatted"
                )
            }
            if identity.nodeId.rawValue != node.nodeId {
                throw .refused(
                    "\(directory.path) belongs to node \(identity.nodeId), but node.id is \(node.nodeId)\(remedyForTrial)"
                )
            }
            if let cluster = node[BrokerKeys.clusterId], cluster != identity.clusterId {
                throw .refused(
                    "\(directory.path) belongs to cluster \(identity.clusterId), but cluster.id is \(cluster)\(remedyForTrial)"
                )
            }
            if let first = known.first, first.clusterId != identity.clusterId {
                throw .refused(
                    "\(directory.path) belongs to cluster \(identity.clusterId), and \(directories[0].path) to"
                        + " \(first.clusterId)")
            }
            known.append(identity)
        }
        return known
    }

    // MARK: Formatting

    private static func format(
        _ directories: [LogDirectory], begun: [MetaProperties?], environment: Environment, node: NodeConfiguration,
        logger: Logger
    ) throws(StartFailure) -> [MetaProperties?] {
        var random = RandomSourceGenerator(environment.random)
        let formation = try FormatOptions.automatic(node)
        let known = node[BrokerKeys.clusterId] ?? begun.compactMap(\.self).first?.clusterId
        let cluster = known ?? Uuid.random(using: &random).description
        let identities = try format(
            directories, environment: environment, node: node, cluster: cluster, formation: formation)
        logger.info(
            "broker", message: "formatted",
            fields: [("cluster", cluster), ("folders", directories.map(\.path).joined(separator: ","))])
        return identities
    }

    static func format(
        _ directories: [LogDirectory], environment: Environment, node: NodeConfiguration, cluster: String,
        formation: FormatOptions
    ) throws(StartFailure) -> [MetaProperties] {
        var random = RandomSourceGenerator(environment.random)
        let index = node[BrokerKeys.metadataLogDir].flatMap { path in directories.firstIndex { $0.path == path } } ?? 0
        let named = try formation.directory(of: NodeId(node.nodeId))
        let identities = directories.indices.map { position in
            let made = Uuid.random(using: &random)
            return MetaProperties(
                clusterId: cluster, nodeId: NodeId(node.nodeId),
                directoryId: position == index ? named ?? made : made)
        }
        let endpoint = node.controllerEndpoint
        let isAny = endpoint.map { $0.host.isEmpty || $0.host == "0.0.0.0" } ?? false
        let own = Voter(
            key: ReplicaKey(id: NodeId(node.nodeId), directory: identities[index].directoryId),
            endpoints: [
                Voter.Endpoint(
                    name: endpoint?.name ?? "CONTROLLER", host: isAny ? "localhost" : endpoint?.host ?? "127.0.0.1",
                    port: endpoint?.port ?? unboundControllerPort)
            ])
        let voters = try formation.record(own: own, node: node)
        let records = try formation.records()
        do throws(StorageError) {
            try write(
                identities, to: directories, metadata: index, voters: voters, records: records,
                at: environment.clock.wallClock)
        } catch {
            throw .storage(error)
        }
        return identities
    }

    /// Gives new identities to the directories without one, and returns their paths. The directory of the metadata log
    /// must have its identity: a new one would lack the metadata and the votes of this node.
    static func formatOthers(
        _ found: [(folder: LogDirectory, identity: MetaProperties?)], environment: Environment, node: NodeConfiguration,
        cluster: String
    ) throws(StartFailure) -> [String] {
        let formatted = found.filter { $0.identity != nil }
        let known = try check(formatted.map(\.identity), directories: formatted.map(\.folder), node: node)
        if known[0].clusterId != cluster {
            throw .refused("\(formatted[0].folder.path) belongs to cluster \(known[0].clusterId), not to \(cluster)")
        }
        let empty = found.filter { $0.identity == nil }.map(\.folder)
        if let lost = empty.first(where: { $0.path == metadataPath(node) }) {
            throw .refused(
                "\(lost.path), the directory of the metadata log, is not formatted, but others are; nothing was changed"
            )
        }
        try requireUnused(empty)
        var random = RandomSourceGenerator(environment.random)
        do throws(StorageError) {
            for directory in empty {
                try directory.syncName()
                let identity = MetaProperties(
                    clusterId: cluster, nodeId: NodeId(node.nodeId), directoryId: Uuid.random(using: &random))
                try identity.write(to: directory.path, fileSystem: directory.fileSystem)
            }
        } catch {
            throw .storage(error)
        }
        return empty.map(\.path)
    }

    private static func write(
        _ identities: [MetaProperties], to directories: [LogDirectory], metadata index: Int, voters: VotersRecord?,
        records: [VersionedRecord], at time: Timestamp
    ) throws(StorageError) {
        for directory in directories { try directory.syncName() }
        let store = MetadataStore(logDirectory: directories[index].path, fileSystem: directories[index].fileSystem)
        try store.format(voters: voters, records: records, at: time)
        for other in directories.indices where other != index {
            try identities[other].write(to: directories[other].path, fileSystem: directories[other].fileSystem)
        }
        try identities[index].write(to: directories[index].path, fileSystem: directories[index].fileSystem)
    }
}
