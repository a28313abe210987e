// Strays: partition directories that the metadata do not name, since the topic was deleted or the replica moved to
// another broker while this node was down. They are renamed and kept, as in Kafka, since no request has asked this node
// to delete them.
//
// Only metadata with the registration of this process tell what is a stray. Older metadata may lack partitions that
// were created later.

import Basics
import ClusterImage
import Environment
import Log
import MetadataService
import Partitions
import Synchronization

extension LocalReplicas {
    /// Renames the directories of partitions that `image` does not have on this node.
    func renameStrayReplicas(_ image: ClusterImage) {
        var hasStrays = false
        for logDirectory in directories where !logDirectory.health.isOffline {
            do throws(StorageError) {
                let listing = try logDirectory.listing()
                for id in listing.partitions
                where id != MetadataStore.partition && !isOpen(id, in: logDirectory, of: image) {
                    hasStrays =
                        renameStray(
                            id, directory: logDirectory.directory(of: id), logDirectory: logDirectory, unlessIn: image)
                        || hasStrays
                }
                // The copy of a stray was dropped with it.
                let futures = listing.futures.isEmpty ? [] : try logDirectory.listing().futures
                for (id, copy) in futures where self.futures.future(of: id)?.future.log.directory != copy {
                    _ = renameStray(id, directory: copy, logDirectory: logDirectory, unlessIn: image)
                }
            } catch {
                logger.error(
                    "log", message: "cannot search a log directory for stray replicas",
                    fields: [("folder", logDirectory.path), ("reason", "\(error)")])
            }
        }
        if hasStrays { forgetCheckpoints() }
    }

    /// Whether the log in `logDirectory` is open, and is a replica that `image` has on this node. Its topic id is known
    /// without a read then.
    private func isOpen(_ id: TopicPartition, in logDirectory: LogDirectory, of image: ClusterImage) -> Bool {
        guard let open = state.withLock({ $0.replicas[id] }), open.folder === logDirectory else { return false }
        return image.topics[open.partition.topicId]?.partitions[id.partition]?.replicas.contains(localId) == true
    }

    private func renameStray(
        _ id: TopicPartition, directory: String, logDirectory: LogDirectory, unlessIn image: ClusterImage
    ) -> Bool {
        do throws(StorageError) {
            // A directory without a topic id has no records either, so its name is enough.
            let topic = try logDirectory.topicId(in: directory).map { image.topics[$0] } ?? image.topic(named: id.topic)
            guard topic?.partitions[id.partition]?.replicas.contains(localId) != true else { return false }
            if directory == logDirectory.directory(of: id) { close(id, logDirectory: logDirectory) }
            var random = RandomSourceGenerator(environment.random)
            let target = try logDirectory.renameStray(directory, of: id, id: Uuid.random(using: &random))
            logger.warning(
                "log",
                message: "renamed a stray replica: the cluster has no such replica here; delete the directory yourself",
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
        if state.withLock({ $0.replicas[id]?.folder === logDirectory }) { futures.dropFuture(of: id) }
        let closed = state.withLock { state in
            if state.failed[id]?.logDirectory === logDirectory { state.failed[id] = nil }
            return state.replicas[id]?.folder === logDirectory ? state.replicas.removeValue(forKey: id)?.partition : nil
        }
        closed?.resign()
        closed?.log.retire()
    }
}
