// Deletes the logs of deleted topics, and of replicas that have moved to other brokers.

import Basics
import ClusterImage
import Environment
import Log
import Partitions
import Synchronization

extension LocalReplicas {
    /// Deletes replicas that have moved to other brokers.
    func retireReassigned(_ topic: TopicImage, before: TopicView?) {
        guard let before else { return }
        let removed = before.replicas.filter { !(topic.partitions[$0.key]?.replicas.contains(localId) ?? false) }
        guard !removed.isEmpty else { return }
        retire([TopicView(image: before.image, configuration: before.configuration, replicas: removed)])
    }

    /// Deletes the logs of `topics`. Their entries in the checkpoints go first: after a crash in between, a start would
    /// treat the logs as lost.
    func retire(_ topics: [TopicView]) {
        guard !topics.isEmpty else { return }
        let removed = topics.flatMap(detach)
        forgetCheckpoints()
        for (log, directory) in removed {
            do {
                // A folder move may have swapped the log meanwhile.
                let directory = directories.first { $0.directory(of: log.partition) == log.directory } ?? directory
                try scheduleDeletion(log.partition, directory: directory, delay: log.configuration.fileDeleteDelay)
            } catch {
                logger.error(
                    "log", message: "cannot delete a log",
                    fields: [("partition", "\(log.partition)"), ("reason", "\(error)")])
            }
        }
    }

    /// Takes the replicas of a topic out of service.
    private func detach(_ topic: TopicView) -> [(log: PartitionLog, folder: LogDirectory)] {
        topic.replicas.sorted { $0.key < $1.key }.compactMap { index, replica in
            let id = TopicPartition(topic.name, index)
            replica.resign()
            let removed = state.withLock { state in
                state.recovery.forget(id, topicId: topic.id)
                return state.replicas[id]?.partition.topicId == topic.id ? state.replicas.removeValue(forKey: id) : nil
            }
            guard let removed else { return nil }
            futures.dropFuture(of: id)
            removed.partition.log.retire()
            return (removed.partition.log, removed.folder)
        }
    }

    /// Deletes the quarantined logs of topics that `image` does not have, and forgets which records of theirs were
    /// missing: a new topic can have the name. Only metadata with the registration of this process tell that a topic
    /// was deleted.
    func retireQuarantined(_ image: ClusterImage) {
        let deleted = state.withLock { state -> [(id: TopicPartition, failed: Failed)] in
            guard state.isRegistered else { return [] }
            state.recovery.forgetTopics(deletedIn: image)
            let deleted = state.failed.filter { image.topics[$0.value.topicId] == nil }
            for id in deleted.keys {
                state.failed[id] = nil
                state.misplaced.remove(id)
                state.replaced.remove(id)
            }
            return deleted.sorted { $0.key < $1.key }.map { ($0.key, $0.value) }
        }
        guard !deleted.isEmpty else { return }
        forgetCheckpoints()
        for (id, failed) in deleted where !failed.logDirectory.health.isOffline {
            failed.log?.retire()
            do throws(StorageError) {
                try retireQuarantined(id, failed: failed)
            } catch {
                logger.error(
                    "log", message: "cannot delete a quarantined log",
                    fields: [("partition", "\(id)"), ("reason", "\(error)")])
            }
        }
    }

    private func retireQuarantined(_ id: TopicPartition, failed: Failed) throws(StorageError) {
        let directory = failed.logDirectory
        guard try directory.fileSystem.storage.attributes(directory.directory(of: id)) != nil else { return }
        guard failed.isMisplaced else { return try scheduleDeletion(id, directory: directory, delay: .zero) }
        var random = RandomSourceGenerator(environment.random)
        let kept = try directory.renameStray(directory.directory(of: id), of: id, id: Uuid.random(using: &random))
        logger.warning(
            "log",
            message:
                "renamed a directory that had the log of another partition, since its own partition was deleted; check the kept copy and"
                + " delete it yourself",
            fields: [("partition", "\(id)"), ("kept", kept)])
    }

    /// Renames the directory of a partition. It is deleted after `delay`, since fetches may still read it.
    func scheduleDeletion(_ id: TopicPartition, directory: LogDirectory, delay: Duration) throws(StorageError) {
        var random = RandomSourceGenerator(environment.random)
        maintenance.remove(directory: try directory.retire(id, id: Uuid.random(using: &random)), after: delay)
    }

    /// Writes the checkpoints without deleted partitions.
    func forgetCheckpoints() {
        do {
            try writeCheckpoints()
            try writeCleaned()
        } catch {
            logger.error(
                "log", message: "cannot write the checkpoints of the log directories", fields: [("reason", "\(error)")])
        }
    }
}
