// Handles stray replicas: partition directories that the metadata does not assign to this node, because the topic was
// deleted or the replica was reassigned while the node was down. As in Kafka, they are renamed and kept, since this
// node was never told to delete them.
//
// Strays can be identified only from metadata that contains this process's registration. Older metadata may lack
// recently created partitions.

import Basics
import ClusterImage
import Environment
import Log
import MetadataService
import Partitions
import Synchronization

extension LocalReplicas {
    /// Renames the directories of partitions that `image` does not assign to this node.
    func renameStrayReplicas(_ image: ClusterImage) {
        var hasStrays = false
        for logDirectory in directories where !logDirectory.health.isOffline {
            do throws(StorageError) {
                let listing = try logDirectory.listing()
                var renamedCount = 0
                for id in listing.partitions
                where id != MetadataStore.partition && !isOpenAndAssigned(id, in: logDirectory, of: image) {
                    let isRenamed = renameStray(
                        id, directory: logDirectory.directory(of: id), logDirectory: logDirectory, unlessIn: image)
                    if isRenamed { renamedCount += 1 }
                    hasStrays = hasStrays || isRenamed
                }
                // List again, because closing a stray also drops its future replica.
                let futures = listing.futures.isEmpty ? [] : try logDirectory.listing().futures
                for (id, copy) in futures where self.futures.future(of: id)?.future.log.directory != copy {
                    let isRenamed = renameStray(id, directory: copy, logDirectory: logDirectory, unlessIn: image)
                    if isRenamed { renamedCount += 1 }
                }
                if renamedCount > 0 { try logDirectory.fileSystem.storage.syncDirectory(logDirectory.path) }
            } catch {
                logger.error(
                    "log", message: "cannot search a log directory for stray replicas",
                    fields: [("folder", logDirectory.path), ("reason", "\(error)")])
            }
        }
        if hasStrays { pruneCheckpoints(of: directories) }
    }

    /// Whether the log in `logDirectory` is open and `image` assigns it to this node. This check avoids reading the
    /// topic ID from disk.
    private func isOpenAndAssigned(_ id: TopicPartition, in logDirectory: LogDirectory, of image: ClusterImage) -> Bool
    {
        guard let open = state.withLock({ $0.replicas[id] }), open.directory === logDirectory else { return false }
        return image.topics[open.partition.topicId]?.partitions[id.partition]?.replicas.contains(localId) == true
    }

    /// Renames `directory` unless `image` assigns its partition to this node, and returns whether it did. The caller
    /// must sync the log directory.
    private func renameStray(
        _ id: TopicPartition, directory: String, logDirectory: LogDirectory, unlessIn image: ClusterImage
    ) -> Bool {
        Coverage.mark("startup: set a stray log aside")
        do throws(StorageError) {
            // A directory without a topic ID has no records either, so matching by name is safe.
            let topic = try logDirectory.topicId(in: directory).map { image.topics[$0] } ?? image.topic(named: id.topic)
            guard topic?.partitions[id.partition]?.replicas.contains(localId) != true else { return false }
            if directory == logDirectory.directory(of: id) { close(id, logDirectory: logDirectory) }
            var random = RandomSourceGenerator(environment.random)
            let target = try logDirectory.renameStrayWithoutSync(directory, of: id, id: Uuid.random(using: &random))
            logger.warning(
                "log",
                message: """
                    renamed a stray replica: its partition is not assigned to this node; delete the directory \
                    manually
                    """,
                fields: [("partition", "\(id)"), ("folder", target)])
            return true
        } catch {
            logger.error(
                "log", message: "cannot rename a stray replica",
                fields: [("partition", "\(id)"), ("reason", "\(error)")])
            return false
        }
    }

    /// Closes the log in `logDirectory` and takes its replica out of service.
    private func close(_ id: TopicPartition, logDirectory: LogDirectory) {
        if state.withLock({ $0.replicas[id]?.directory === logDirectory }) { futures.dropFuture(of: id) }
        let closed = state.withLock { state in
            if state.quarantined[id]?.logDirectory === logDirectory { state.quarantined[id] = nil }
            return state.replicas[id]?.directory === logDirectory
                ? state.replicas.removeValue(forKey: id)?.partition : nil
        }
        closed?.resign()
        closed?.log.retire()
    }
}
