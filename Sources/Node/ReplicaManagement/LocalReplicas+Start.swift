// Opens all logs when the node starts and closes them when it stops: many at the same time, with one sync for the whole
// disk.

import Basics
package import ClusterImage
import Configuration
import Controller
import Environment
package import Log
import MetadataService
import Partitions
import Synchronization

/// What a start reads of a log directory while it reads the metadata, too.
package struct DirectoryScan: Sendable {
    fileprivate let found: Result<(files: LogDirectory.CheckpointFiles, listing: LogDirectory.Listing), StorageError>

    package init(_ directory: LogDirectory) {
        found = Result { () throws(StorageError) in (try directory.readCheckpointFiles(), try directory.listing()) }
    }
}

extension LocalReplicas {
    /// Opens all logs in the log directories that the metadata name. Others are logged and not touched. Each directory
    /// has one of `surveys`.
    package func loadAll(_ image: ClusterImage, surveys: [DirectoryScan]) throws(StorageError) {
        var loaded: [(folder: LogDirectory, checkpoints: LogDirectory.Checkpoints)] = []
        var hasFutures = false
        for (directory, survey) in zip(directories, surveys) {
            try takingOfflineAtStart(directory) { () throws(StorageError) in
                let (files, listing) = try survey.found.get()
                let checkpoints = files.checkpoints { image.topicIds[$0] }
                for file in checkpoints.unreadable { try self.keep(file, of: directory) }
                hasFutures = hasFutures || !listing.futures.isEmpty
                self.loadAll(listing, of: directory, image: image, checkpoints: checkpoints)
                loaded.append((directory, checkpoints))
            }
        }
        recovery.findMissingDirectories(loaded, image: image)
        recovery.suspectOldDirectories()
        if hasFutures { try futures.resumeMoves(image) }
    }

    private func loadAll(
        _ listing: LogDirectory.Listing, of directory: LogDirectory, image: ClusterImage,
        checkpoints: LogDirectory.Checkpoints
    ) {
        for path in listing.retired { maintenance.remove(directory: path, after: .zero) }
        let partitions = listing.partitions.filter { $0 != MetadataStore.partition }
        progress.addLogs(partitions.count)
        environment.pool.forEach(partitions.count) { [self] index in
            defer { progress.openedLog() }
            let id = partitions[index]
            load(
                id, image: image, directory: directory, checkpoints: checkpoints,
                configuration: image.topic(named: id.topic).map { configuration(of: $0, image: image) })
        }
    }

    /// Renames a checkpoint that cannot be read, and names it in the log. `clearCleanShutdownMarkers` writes a new one.
    private func keep(_ file: UnreadableCheckpoint, of directory: LogDirectory) throws(StorageError) {
        var kept = ""
        do throws(StorageError) {
            kept = try directory.keep(file)
        } catch {
            // A full disk must not prevent the start.
            guard error.isOutOfResources else { throw error }
        }
        state.withLock { _ = $0.lacksCheckpoints.insert(ObjectIdentifier(directory)) }
        logger.error(
            "log", message: "a checkpoint cannot be read: the node starts without it",
            fields: [
                ("file", directory.path + "/" + file.name), ("reason", file.reason), ("effect", file.effect),
                ("kept", kept),
            ],
            bypassRateLimit: true)
    }

    func configuration(of topic: TopicImage, image: ClusterImage) -> TopicConfiguration {
        let layers = RecentConfigurations.Layers(
            topic: image.configuration(.topic, name: topic.name),
            brokerDynamic: image.configuration(.broker, name: String(node.nodeId)),
            clusterDynamic: image.configuration(.broker, name: ""),
            syncsByDefault: image.syncsByDefault(topic: topic.name))
        return recentConfigurations.withLock { $0.configuration(of: layers, node: node) }
    }

    /// Opens a log in `directory`. One that cannot be opened is quarantined.
    func load(
        _ id: TopicPartition, image: ClusterImage, directory: LogDirectory, checkpoints: LogDirectory.Checkpoints,
        configuration: TopicConfiguration?
    ) {
        guard let topic = image.topic(named: id.topic), let configuration, topic.partitions[id.partition] != nil else {
            return ignore(id, in: directory, reason: "the cluster has no such partition")
        }
        do throws(StorageError) {
            let found = try directory.topicId(of: id)
            if let topicId = found, topicId != topic.id {
                if let other = image.topics[topicId] {
                    state.withLock { _ = $0.misplaced.insert(id) }
                    throw .malformed(
                        path: directory.directory(of: id),
                        reason:
                            "it has a log of the topic \(other.name): stop the node and give the directories their right names"
                    )
                }
                return ignore(id, in: directory, reason: "it belongs to a deleted topic of the same name")
            }
            guard isAssignedDirectory(of: id, topic: topic, directory: directory) else { return }
            // Without the id it would count as a log of a deleted topic after a start whose metadata lack this one. A
            // disk that takes nothing must not prevent the start.
            if found == nil { try? directory.adopt(id, topicId: topic.id) }
            let replica = try load(
                id, topicId: topic.id, logDirectory: directory,
                configuration: LogConfiguration(configuration, of: id, topicId: topic.id),
                isClean: directory.isClean, checkpoints: checkpoints)
            try recovery.compare(
                replica.log, topicId: topic.id, checkpoints: checkpoints,
                configuration: LogConfiguration(configuration, of: id, topicId: topic.id))
            state.withLock { $0.replicas[id] = (replica, directory) }
        } catch {
            quarantine(
                id,
                failed: Failed(
                    reason: error, topicId: topic.id, logDirectory: directory, checkpoints: checkpoints,
                    isMisplaced: state.withLock { $0.misplaced.contains(id) }))
        }
    }

    private func ignore(_ id: TopicPartition, in directory: LogDirectory, reason: String) {
        logger.warning("log", message: "ignored a log: \(reason)", fields: [("partition", "\(id)")])
        guard let topicId = try? directory.topicId(of: id) else { return }
        state.withLock { $0.ignored[topicId, default: []].append((id, directory)) }
    }

    /// Opens the logs of `topic` that the start has ignored. Its metadata may have been old, or have ended with a
    /// deletion that was never committed. Without this a replica could be made anew, and empty, in another log
    /// directory.
    func loadIgnored(of topic: TopicImage, image: ClusterImage, configuration: TopicConfiguration) {
        let due = state.withLock { state in
            let all = state.ignored[topic.id] ?? []
            if !all.isEmpty { state.ignored[topic.id] = all.filter { topic.partitions[$0.id.partition] == nil } }
            return all.filter { $0.id.topic == topic.name && topic.partitions[$0.id.partition] != nil }
        }
        for (id, directory) in due.sorted(by: { $0.id < $1.id }) where !directory.health.isOffline {
            // An earlier topic of the same name may have taken the directory meanwhile, and the checkpoints may have
            // been of that.
            guard (try? directory.topicId(of: id)) == topic.id else { continue }
            load(
                id, image: image, directory: directory, checkpoints: LogDirectory.Checkpoints(),
                configuration: configuration)
        }
    }

    /// Quarantines the log of `id`: it stays closed until a restart after a repair.
    private func quarantine(_ id: TopicPartition, failed: Failed) {
        state.withLock { state in
            state.failed[id] = failed
            guard !failed.logDirectory.health.isOffline else { return }
            // The controller treats the replica as lost, and elects another leader if it can (KIP-858).
            state.unassigned.append(
                ReplicaDirectory(topicId: failed.topicId, partition: id.partition, directory: BrokerImage.lostDirectory)
            )
        }
        var fields = [("partition", "\(id)"), ("reason", "\(failed.reason)")]
        if case .corrupt = failed.reason {
            let repair = "martlet log repair \(failed.logDirectory.path.shellWord)"
            fields.append(
                ("help", "if no other replica leads and fills the log anew: stop the broker and run \(repair)"))
        }
        logger.error("log", message: "quarantined", fields: fields, bypassRateLimit: true)
    }

    /// Quarantines the log of a replica in service; returns false if it is no longer in service. Its topic must be
    /// applied again.
    func quarantine(_ partition: Partition, reason: StorageError) -> Bool {
        let id = partition.id
        let directory = state.withLock { state -> LogDirectory? in
            guard let entry = state.replicas[id], entry.partition === partition else { return nil }
            state.replicas[id] = nil
            state.topicsToRetry.insert(partition.topicId)
            return entry.folder
        }
        guard let directory else { return false }
        var checkpoints = LogDirectory.Checkpoints()
        checkpoints.recoveryPoints[id] = partition.log.recoveryPoint
        checkpoints.highWatermarks[id] = partition.highWatermark
        checkpoints.startOffsets[id] = partition.log.startOffset
        quarantine(
            id,
            failed: Failed(
                reason: reason, topicId: partition.topicId, logDirectory: directory, checkpoints: checkpoints,
                log: partition.log))
        partition.resign()
        // The closed log must not touch the directory, which may get a new one. `retire` waits for the log's
        // maintenance, so the pool calls it.
        environment.pool.run {
            self.futures.dropFuture(of: id)
            partition.log.retire()
        }
        return true
    }

    /// Whether the log of `id` in `directory` is the right one. A log directory that was missing while its replica
    /// moved to another one returns with an older log. The log that the metadata name is served, and the other is
    /// ignored.
    private func isAssignedDirectory(of id: TopicPartition, topic: TopicImage, directory: LogDirectory) -> Bool {
        guard let known = state.withLock({ $0.replicas[id] }), known.folder !== directory else { return true }
        let named = topic.partitions[id.partition]?.directory(of: localId)
        let isNamed = directories.firstIndex { $0 === directory }.map { directoryIds[$0] == named } ?? false
        if isNamed { state.withLock { $0.replicas[id] = nil } }
        let other = isNamed ? known.folder : directory
        if !removeBeginning(of: id, in: other) {
            logger.error(
                "log", message: "ignored a log: another log directory has the right one",
                fields: [("partition", "\(id)"), ("folder", other.path)])
        }
        return isNamed
    }

    /// Removes the directory of `id` in `directory` if its creation failed before it had a log; returns whether it did.
    @discardableResult
    func removeBeginning(of id: TopicPartition, in directory: LogDirectory) -> Bool {
        let path = directory.directory(of: id)
        guard let entries = try? directory.fileSystem.entries(path),
            !entries.contains(where: { $0.name.hasSuffix(".log") })
        else {
            return false
        }
        futures.remove(path, of: id, logDirectory: directory)
        return true
    }

    /// Closes all logs; no append may follow. Of several failures, one for lack of space is thrown last, since it only
    /// costs the next start time.
    package func closeLogs() throws(StorageError) {
        var failures: [StorageError] = []
        for run in compactions { abortCompaction(run) }
        // The next start continues the folder moves.
        for id in futures.moving { futures.future(of: id)?.future.log.endMaintenance() }
        for entry in all() { entry.partition.log.endMaintenance() }
        for directory in directories where !directory.health.isOffline {
            let logs = all().filter { $0.folder === directory }.map(\.partition.log)
            if logs.count >= LogDirectory.minSharedSync, let disk = directory.disk {
                failures += close(logs, batch: SyncBatch(directory.fileSystem, disk: disk))
            } else {
                failures += logs.compactMap { log in attempt(log) { () throws(StorageError) in try log.close() } }
            }
        }
        do throws(StorageError) {
            try writeCheckpoints()
        } catch {
            failures.append(error)
        }
        state.withLock { $0.isClosed = true }
        if let failure = failures.first(where: { !$0.isOutOfResources }) ?? failures.first { throw failure }
    }

    private func close(_ logs: [PartitionLog], batch: SyncBatch) -> [StorageError] {
        var failures: [StorageError] = []
        var marks: [(log: PartitionLog, mark: PartitionLog.SyncMark)] = []
        for log in logs {
            let failure = attempt(log) { () throws(StorageError) in
                if let mark = try log.close(in: batch) { marks.append((log, mark)) }
            }
            if let failure { failures.append(failure) }
        }
        do {
            try batch.commit()
        } catch {
            logger.error("log", message: "cannot close a log", fields: [("reason", "\(error)")])
            return failures + [error]
        }
        for (log, mark) in marks { log.endSync(mark) }
        return failures
    }

    private func attempt(_ log: PartitionLog, body: () throws(StorageError) -> Void) -> StorageError? {
        do {
            try body()
            return nil
        } catch {
            // A full disk fails for all logs, and is logged once.
            if !error.isOutOfResources {
                logger.error(
                    "log", message: "cannot close a log",
                    fields: [("partition", "\(log.partition)"), ("reason", "\(error)")])
            }
            return error
        }
    }

    /// Removes the markers of the clean shutdown, since the logs are in use from now on.
    package func clearCleanShutdownMarkers() throws(StorageError) {
        for directory in directories {
            try takingOfflineAtStart(directory) { () throws(StorageError) in
                // Without checkpoints a later start would treat the logs as lost.
                let lacksSome = state.withLock { $0.lacksCheckpoints.contains(ObjectIdentifier(directory)) }
                if directory.lastAlive == nil || lacksSome {
                    try writeIfSpaceAllows(of: directory, withCleaned: lacksSome)
                }
                let hasUnopened = state.withLock {
                    $0.failed.values.contains { $0.logDirectory === directory && $0.reason.isTransient }
                }
                try directory.clearCleanShutdownMarker(isMended: !hasUnopened)
            }
        }
        syncSealedSegments()
    }

    private func writeIfSpaceAllows(of directory: LogDirectory, withCleaned: Bool) throws(StorageError) {
        do throws(StorageError) {
            try writeCheckpoints(of: directory)
            if withCleaned { try writeCleaned(of: directory) }
        } catch {
            if !error.isOutOfResources { throw error }
        }
    }

    /// Writes the markers of a clean shutdown, except in log directories with a log that could not be opened.
    package func writeCleanShutdownMarkers(brokerEpoch: Int64) throws(StorageError) {
        let failed = state.withLock { $0.failed.values.map(\.logDirectory) }
        for directory in directories where !failed.contains(where: { $0 === directory }) && !directory.health.isOffline
        {
            let logs = all().filter { $0.folder === directory }.map(\.partition.log)
            let shapes = Dictionary(logs.map { ($0.partition, $0.shape) }) { first, _ in first }
            try directory.writeCleanShutdownMarker(brokerEpoch: brokerEpoch, shapes: shapes)
        }
    }
}
