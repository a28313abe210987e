// Deletes the logs of deleted topics, and of replicas that have moved to other brokers. Called on the thread pool while
// a metadata image is applied.
//
// A quarantined log is out of service after a storage error. Retiring a log stops its maintenance and syncs, but
// deletes no files.

import Basics
import ClusterImage
import Environment
import Log
import Partitions
import Synchronization

extension LocalReplicas {
    /// Deletes replicas that have moved to other brokers.
    func deleteReassignedReplicas(_ topic: TopicImage, before: TopicView?) {
        guard let before else { return }
        let removed = before.replicas.filter { !(topic.partitions[$0.key]?.replicas.contains(localId) ?? false) }
        guard !removed.isEmpty else { return }
        deleteLogs([TopicView(image: before.image, configuration: before.configuration, replicas: removed)])
    }

    /// Deletes the logs of `topics`. Their checkpoint entries are removed first; otherwise, after a crash between the
    /// two steps, startup would report the logs as lost.
    func deleteLogs(_ topics: [TopicView]) {
        guard !topics.isEmpty else { return }
        let removed = topics.flatMap(detach)
        pruneCheckpoints()
        for (log, directory) in removed {
            do {
                // The log may have moved to another log directory in the meantime.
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
    private func detach(_ topic: TopicView) -> [(log: PartitionLog, directory: LogDirectory)] {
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
            return (removed.partition.log, removed.directory)
        }
    }

    /// Deletes the quarantined logs of topics that are not in `image`, and clears their missing-record state because a
    /// new topic may reuse the name. Does nothing until the metadata contains this process's registration, since an
    /// older image cannot prove that a topic was deleted.
    func deleteQuarantined(_ image: ClusterImage) {
        let deleted = state.withLock { state -> [(id: TopicPartition, failed: QuarantinedLog)] in
            guard state.isRegistered else { return [] }
            state.recovery.forgetTopics(deletedIn: image)
            let deleted = state.quarantined.filter { image.topics[$0.value.topicId] == nil }
            for id in deleted.keys {
                state.quarantined[id] = nil
                state.misplaced.remove(id)
                state.replaced.remove(id)
            }
            return deleted.sorted { $0.key < $1.key }.map { ($0.key, $0.value) }
        }
        guard !deleted.isEmpty else { return }
        pruneCheckpoints()
        for (id, quarantined) in deleted where !quarantined.logDirectory.health.isOffline {
            quarantined.log?.retire()
            do throws(StorageError) {
                try deleteQuarantined(id, quarantined: quarantined)
            } catch {
                logger.error(
                    "log", message: "cannot delete a quarantined log",
                    fields: [("partition", "\(id)"), ("reason", "\(error)")])
            }
        }
    }

    /// Deletes a quarantined log. A misplaced one, whose directory holds another partition's records, is renamed and
    /// kept instead.
    private func deleteQuarantined(_ id: TopicPartition, quarantined: QuarantinedLog) throws(StorageError) {
        let directory = quarantined.logDirectory
        guard try directory.fileSystem.storage.attributes(directory.directory(of: id)) != nil else { return }
        guard quarantined.isMisplaced else { return try scheduleDeletion(id, directory: directory, delay: .zero) }
        var random = RandomSourceGenerator(environment.random)
        let backupPath = try directory.renameStray(directory.directory(of: id), of: id, id: Uuid.random(using: &random))
        logger.warning(
            "log",
            message:
                """
                renamed a deleted partition's directory because it contains another partition's log; inspect the \
                renamed directory and delete it manually
                """,
            fields: [("partition", "\(id)"), ("kept", backupPath)])
    }

    /// Renames a partition's directory and deletes it after `delay`, because fetches may still be reading from it.
    func scheduleDeletion(_ id: TopicPartition, directory: LogDirectory, delay: Duration) throws(StorageError) {
        var random = RandomSourceGenerator(environment.random)
        maintenance.scheduleRemoval(
            directory: try directory.renameForDeletion(id, id: Uuid.random(using: &random)), after: delay)
    }

    /// Rewrites all checkpoints to drop the entries of removed logs. Failures are only logged.
    func pruneCheckpoints() {
        do {
            try writeCheckpoints()
            try writeCleanerCheckpoint()
        } catch {
            logger.error(
                "log", message: "cannot write log directory checkpoints", fields: [("reason", "\(error)")])
        }
    }
}
