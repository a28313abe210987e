// Strays: partition directories that the metadata do not name, since the topic was deleted or the replica moved to another
// broker while this node was down. They are renamed and kept, as in Kafka, since no request has asked this node to delete them.
//
// Only metadata with the registration of this process tell what is a stray. Older metadata may lack partitions that were
// created later.

import Basics
import ClusterImage
import Environment
import Log
import Metadata
import Replication
import Synchronization

extension LocalReplicas {
    /// Renames the directories of partitions that `image` does not have on this node.
    func renameStrayReplicas(_ image: ClusterImage) {
        var hasStrays = false
        for folder in folders where !folder.health.isOffline {
            do throws(StorageError) {
                let listing = try folder.listing()
                for id in listing.partitions where id != MetadataStore.partition && !isOpen(id, in: folder, of: image) {
                    hasStrays = renameStray(id, folder.directory(of: id), folder, unlessIn: image) || hasStrays
                }
                // The copy of a stray was dropped with it.
                let futures = listing.futures.isEmpty ? [] : try folder.listing().futures
                for (id, copy) in futures where future(of: id)?.future.log.directory != copy {
                    _ = renameStray(id, copy, folder, unlessIn: image)
                }
            } catch {
                logger.error(
                    "log", "cannot search a log directory for stray replicas", [("folder", folder.path), ("reason", "\(error)")])
            }
        }
        if hasStrays { forgetCheckpoints() }
    }

    /// Whether the log in `folder` is open, and is a replica that `image` has on this node. Its topic id is known without a read then.
    private func isOpen(_ id: TopicPartition, in folder: LogFolder, of image: ClusterImage) -> Bool {
        guard let open = state.withLock({ $0.replicas[id] }), open.folder === folder else { return false }
        return image.topics[open.partition.topicId]?.partitions[id.partition]?.replicas.contains(localId) == true
    }

    private func renameStray(
        _ id: TopicPartition, _ directory: String, _ folder: LogFolder, unlessIn image: ClusterImage
    ) -> Bool {
        do throws(StorageError) {
            // A directory without a topic id has no records either, so its name is enough.
            let topic = try folder.topicId(in: directory).map { image.topics[$0] } ?? image.topic(named: id.topic)
            guard topic?.partitions[id.partition]?.replicas.contains(localId) != true else { return false }
            if directory == folder.directory(of: id) { close(id, folder) }
            var random = RandomSourceGenerator(environment.random)
            let target = try folder.renameStray(directory, of: id, id: Uuid.random(using: &random))
            logger.warning(
                "log", "renamed a stray replica: the cluster has no such replica here; delete the directory yourself",
                [("partition", "\(id)"), ("folder", target)])
            return true
        } catch {
            logger.error("log", "cannot rename a stray replica", [("partition", "\(id)"), ("reason", "\(error)")])
            return false
        }
    }

    /// Closes the log in `folder` and takes its replica out of service.
    private func close(_ id: TopicPartition, _ folder: LogFolder) {
        if state.withLock({ $0.replicas[id]?.folder === folder }) { dropFuture(of: id) }
        let closed = state.withLock { state in
            if state.failed[id]?.folder === folder { state.failed[id] = nil }
            return state.replicas[id]?.folder === folder ? state.replicas.removeValue(forKey: id)?.partition : nil
        }
        closed?.resign()
        closed?.log.retire()
    }
}
