// Opens all logs when the node starts and closes them when it stops: many at the same time, with one sync for the whole disk.

import Basics
package import ClusterImage
import Configuration
import Controller
import Environment
package import Log
import Metadata
import Replication
import Synchronization

/// What a start reads of a log directory while it reads the metadata, too.
package struct FolderSurvey: Sendable {
    fileprivate let found: Result<(files: LogFolder.CheckpointFiles, listing: LogFolder.Listing), StorageError>

    package init(_ folder: LogFolder) {
        found = Result { () throws(StorageError) in (try folder.readCheckpointFiles(), try folder.listing()) }
    }
}

extension LocalReplicas {
    /// Opens all logs in the log directories that the metadata name. Others are logged and not touched. Each directory has one of `surveys`.
    package func loadAll(_ image: ClusterImage, _ surveys: [FolderSurvey]) throws(StorageError) {
        var loaded: [(folder: LogFolder, checkpoints: LogFolder.Checkpoints)] = []
        var hasFutures = false
        for (folder, survey) in zip(folders, surveys) {
            try takingOfflineAtStart(folder) { () throws(StorageError) in
                let (files, listing) = try survey.found.get()
                let checkpoints = files.checkpoints { image.topicIds[$0] }
                for file in checkpoints.unreadable { try self.keep(file, of: folder) }
                hasFutures = hasFutures || !listing.futures.isEmpty
                self.loadAll(listing, of: folder, image, checkpoints)
                loaded.append((folder, checkpoints))
            }
        }
        findMissingFolders(loaded, image)
        suspectOldDirectories()
        if hasFutures { try resumeMoves(image) }
    }

    private func loadAll(
        _ listing: LogFolder.Listing, of folder: LogFolder, _ image: ClusterImage, _ checkpoints: LogFolder.Checkpoints
    ) {
        for path in listing.retired { maintenance.remove(folder: path, after: .zero) }
        let partitions = listing.partitions.filter { $0 != MetadataStore.partition }
        progress.addLogs(partitions.count)
        environment.pool.forEach(partitions.count) { [self] index in
            defer { progress.openedLog() }
            let id = partitions[index]
            load(id, image, folder, checkpoints, image.topic(named: id.topic).map { configuration(of: $0, image) })
        }
    }

    /// Renames a checkpoint that cannot be read, and names it in the log. `clearCleanShutdownMarkers` writes a new one.
    private func keep(_ file: UnreadableCheckpoint, of folder: LogFolder) throws(StorageError) {
        var kept = ""
        do throws(StorageError) {
            kept = try folder.keep(file)
        } catch {
            // A full disk must not prevent the start.
            guard error.isOutOfResources else { throw error }
        }
        state.withLock { _ = $0.lacksCheckpoints.insert(ObjectIdentifier(folder)) }
        logger.error(
            "log", "a checkpoint cannot be read: the node starts without it",
            [("file", folder.path + "/" + file.name), ("reason", file.reason), ("effect", file.effect), ("kept", kept)],
            isEvery: true)
    }

    func configuration(of topic: TopicImage, _ image: ClusterImage) -> TopicConfiguration {
        let layers = RecentConfigurations.Layers(
            topic: image.configuration(.topic, topic.name),
            brokerDynamic: image.configuration(.broker, String(node.nodeId)),
            clusterDynamic: image.configuration(.broker, ""), syncsByDefault: image.syncsByDefault(topic: topic.name))
        return recentConfigurations.withLock { $0.configuration(of: layers, node: node) }
    }

    /// Opens a log in `folder`. One that cannot be opened is quarantined.
    func load(
        _ id: TopicPartition, _ image: ClusterImage, _ folder: LogFolder, _ checkpoints: LogFolder.Checkpoints,
        _ configuration: TopicConfiguration?
    ) {
        guard let topic = image.topic(named: id.topic), let configuration, topic.partitions[id.partition] != nil else {
            return ignore(id, in: folder, "the cluster has no such partition")
        }
        do throws(StorageError) {
            let found = try folder.topicId(of: id)
            if let topicId = found, topicId != topic.id {
                if let other = image.topics[topicId] {
                    state.withLock { _ = $0.misplaced.insert(id) }
                    throw .malformed(
                        path: folder.directory(of: id),
                        reason: "it has a log of the topic \(other.name): stop the node and give the directories their right names")
                }
                return ignore(id, in: folder, "it belongs to a deleted topic of the same name")
            }
            guard isAssignedFolder(of: id, topic, folder) else { return }
            // Without the id it would count as a log of a deleted topic after a start whose metadata lack this one. A disk that takes
            // nothing must not prevent the start.
            if found == nil { try? folder.adopt(id, topicId: topic.id) }
            let replica = try load(
                id, topicId: topic.id, folder: folder, configuration: LogConfiguration(configuration, of: id, topic.id),
                isClean: folder.isClean, checkpoints: checkpoints)
            try compare(replica.log, topicId: topic.id, checkpoints, LogConfiguration(configuration, of: id, topic.id))
            state.withLock { $0.replicas[id] = (replica, folder) }
        } catch {
            quarantine(
                id,
                Failed(
                    reason: error, topicId: topic.id, folder: folder, checkpoints: checkpoints,
                    isMisplaced: state.withLock { $0.misplaced.contains(id) }))
        }
    }

    private func ignore(_ id: TopicPartition, in folder: LogFolder, _ reason: String) {
        logger.warning("log", "ignored a log: \(reason)", [("partition", "\(id)")])
        guard let topicId = try? folder.topicId(of: id) else { return }
        state.withLock { $0.ignored[topicId, default: []].append((id, folder)) }
    }

    /// Opens the logs of `topic` that the start has ignored. Its metadata may have been old, or have ended with a deletion that was never
    /// committed. Without this a replica could be made anew, and empty, in another log directory.
    func loadIgnored(of topic: TopicImage, _ image: ClusterImage, _ configuration: TopicConfiguration) {
        let due = state.withLock { state in
            let all = state.ignored[topic.id] ?? []
            if !all.isEmpty { state.ignored[topic.id] = all.filter { topic.partitions[$0.id.partition] == nil } }
            return all.filter { $0.id.topic == topic.name && topic.partitions[$0.id.partition] != nil }
        }
        for (id, folder) in due.sorted(by: { $0.id < $1.id }) where !folder.health.isOffline {
            // An earlier topic of the same name may have taken the directory meanwhile, and the checkpoints may have been of that.
            guard (try? folder.topicId(of: id)) == topic.id else { continue }
            load(id, image, folder, LogFolder.Checkpoints(), configuration)
        }
    }

    /// Quarantines the log of `id`: it stays closed until a restart after a repair.
    private func quarantine(_ id: TopicPartition, _ failed: Failed) {
        state.withLock { state in
            state.failed[id] = failed
            guard !failed.folder.health.isOffline else { return }
            // The controller treats the replica as lost, and elects another leader if it can (KIP-858).
            state.unassigned.append(
                ReplicaDirectory(topicId: failed.topicId, partition: id.partition, directory: BrokerImage.lostDirectory))
        }
        var fields = [("partition", "\(id)"), ("reason", "\(failed.reason)")]
        if case .corrupt = failed.reason {
            let repair = "martlet log repair \(failed.folder.path.shellWord)"
            fields.append(("help", "if no other replica leads and fills the log anew: stop the broker and run \(repair)"))
        }
        logger.error("log", "quarantined", fields, isEvery: true)
    }

    /// Quarantines the log of a replica in service; returns false if it is no longer in service. Its topic must be applied
    /// again.
    func quarantine(_ partition: Partition, _ reason: StorageError) -> Bool {
        let id = partition.id
        let folder = state.withLock { state -> LogFolder? in
            guard let entry = state.replicas[id], entry.partition === partition else { return nil }
            state.replicas[id] = nil
            state.topicsToRetry.insert(partition.topicId)
            return entry.folder
        }
        guard let folder else { return false }
        var checkpoints = LogFolder.Checkpoints()
        checkpoints.recoveryPoints[id] = partition.log.recoveryPoint
        checkpoints.highWatermarks[id] = partition.highWatermark
        checkpoints.startOffsets[id] = partition.log.startOffset
        quarantine(
            id,
            Failed(reason: reason, topicId: partition.topicId, folder: folder, checkpoints: checkpoints, log: partition.log))
        partition.resign()
        // The closed log must not touch the directory, which may get a new one. `retire` waits for the log's maintenance, so
        // the pool calls it.
        environment.pool.run {
            self.dropFuture(of: id)
            partition.log.retire()
        }
        return true
    }

    /// Whether the log of `id` in `folder` is the right one. A log directory that was missing while its replica moved to
    /// another one returns with an older log. The log that the metadata name is served, and the other is ignored.
    private func isAssignedFolder(of id: TopicPartition, _ topic: TopicImage, _ folder: LogFolder) -> Bool {
        guard let known = state.withLock({ $0.replicas[id] }), known.folder !== folder else { return true }
        let named = topic.partitions[id.partition]?.directory(of: localId)
        let isNamed = folders.firstIndex { $0 === folder }.map { directoryIds[$0] == named } ?? false
        if isNamed { state.withLock { $0.replicas[id] = nil } }
        let other = isNamed ? known.folder : folder
        if !removeBeginning(of: id, in: other) {
            logger.error(
                "log", "ignored a log: another log directory has the right one", [("partition", "\(id)"), ("folder", other.path)])
        }
        return isNamed
    }

    /// Removes the directory of `id` in `folder` if its creation failed before it had a log; returns whether it did.
    @discardableResult
    func removeBeginning(of id: TopicPartition, in folder: LogFolder) -> Bool {
        let path = folder.directory(of: id)
        guard let entries = try? folder.fileSystem.entries(path), !entries.contains(where: { $0.name.hasSuffix(".log") }) else {
            return false
        }
        remove(path, of: id, folder)
        return true
    }

    /// Closes all logs; no append may follow. Of several failures, one for lack of space is thrown last, since it only costs
    /// the next start time.
    package func closeLogs() throws(StorageError) {
        var failures: [StorageError] = []
        for run in compactions { abortCompaction(run) }
        // The next start continues the folder moves.
        for id in moving { future(of: id)?.future.log.endMaintenance() }
        for entry in all() { entry.partition.log.endMaintenance() }
        for folder in folders where !folder.health.isOffline {
            let logs = all().filter { $0.folder === folder }.map(\.partition.log)
            if logs.count >= LogFolder.sharedSyncMin, let disk = folder.disk {
                failures += close(logs, SyncBatch(folder.fileSystem, disk))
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

    private func close(_ logs: [PartitionLog], _ batch: SyncBatch) -> [StorageError] {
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
            logger.error("log", "cannot close a log", [("reason", "\(error)")])
            return failures + [error]
        }
        for (log, mark) in marks { log.endSync(mark) }
        return failures
    }

    private func attempt(_ log: PartitionLog, _ body: () throws(StorageError) -> Void) -> StorageError? {
        do {
            try body()
            return nil
        } catch {
            // A full disk fails for all logs, and is logged once.
            if !error.isOutOfResources {
                logger.error("log", "cannot close a log", [("partition", "\(log.partition)"), ("reason", "\(error)")])
            }
            return error
        }
    }

    /// Removes the markers of the clean shutdown, since the logs are in use from now on.
    package func clearCleanShutdownMarkers() throws(StorageError) {
        for folder in folders {
            try takingOfflineAtStart(folder) { () throws(StorageError) in
                // Without checkpoints a later start would treat the logs as lost.
                let lacksSome = state.withLock { $0.lacksCheckpoints.contains(ObjectIdentifier(folder)) }
                if folder.lastAlive == nil || lacksSome { try writeIfThereIsRoom(of: folder, withCleaned: lacksSome) }
                let hasUnopened = state.withLock { $0.failed.values.contains { $0.folder === folder && $0.reason.isTransient } }
                try folder.clearCleanShutdownMarker(isMended: !hasUnopened)
            }
        }
        syncSealedSegments()
    }

    private func writeIfThereIsRoom(of folder: LogFolder, withCleaned: Bool) throws(StorageError) {
        do throws(StorageError) {
            try writeCheckpoints(of: folder)
            if withCleaned { try writeCleaned(of: folder) }
        } catch {
            if !error.isOutOfResources { throw error }
        }
    }

    /// Writes the markers of a clean shutdown, except in log directories with a log that could not be opened.
    package func writeCleanShutdownMarkers(brokerEpoch: Int64) throws(StorageError) {
        let failed = state.withLock { $0.failed.values.map(\.folder) }
        for folder in folders where !failed.contains(where: { $0 === folder }) && !folder.health.isOffline {
            let logs = all().filter { $0.folder === folder }.map(\.partition.log)
            let shapes = Dictionary(logs.map { ($0.partition, $0.shape) }) { first, _ in first }
            try folder.writeCleanShutdownMarker(brokerEpoch: brokerEpoch, shapes: shapes)
        }
    }
}
