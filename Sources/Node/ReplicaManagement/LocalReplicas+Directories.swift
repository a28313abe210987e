// Compares the log directory of each replica with the metadata: takes replicas in offline directories out of service,
// reports directories that the controller does not know, and selects directories for new replicas.

package import Basics
import ClusterImage
import Environment
package import Log
import Partitions
import Synchronization

extension LocalReplicas {
    /// Sets the directories that get no new replicas while others are online.
    package func setCordoned(_ directories: [Uuid]) { state.withLock { $0.cordoned = Set(directories) } }

    /// The log directory that has a replica.
    struct ReplicaDirectory: Hashable, Sendable {
        var topicId: Uuid
        var partition: Int32
        var directory: Uuid
    }

    /// Whether `directory` has the metadata log, without which the node cannot run.
    package func holdsMetadata(_ directory: LogDirectory) -> Bool {
        metadata.directory == directory.directory(of: metadata.partition)
    }

    /// Takes the replicas in offline directories out of service, and returns their topics.
    func detachOfflineReplicas() -> Set<Uuid> {
        guard directories.contains(where: \.health.isOffline) else { return [] }
        let offline = state.withLock { state in
            let offline = state.replicas.filter { $0.value.folder.health.isOffline }.sorted { $0.key < $1.key }
            for (id, entry) in offline {
                state.replicas[id] = nil
                state.failed[id] = Failed(
                    reason: .file(FileError(.offline, operation: "open", path: entry.folder.path)),
                    topicId: entry.partition.topicId, logDirectory: entry.folder,
                    checkpoints: LogDirectory.Checkpoints())
            }
            return offline.map(\.value.partition)
        }
        for partition in offline { partition.resign() }
        for id in futures.moving where futures.future(of: id).map({ isLost($0.future) }) ?? false {
            futures.dropFuture(of: id)
        }
        return Set(offline.map(\.topicId))
    }

    private func isLost(_ future: FutureReplica) -> Bool {
        future.logDirectory.health.isOffline || future.replica.directory.isOffline
    }

    /// Returns the ids of the directories with the paths `names`; `*` stands for all.
    package func directoryIds(named names: [String]) -> [Uuid] {
        zip(directories, directoryIds).filter { directory, _ in names == ["*"] || names.contains(directory.path) }.map(
            \.1)
    }

    /// Whether `directory` gets no new replicas (KIP-1066).
    package func isCordoned(_ directory: LogDirectory) -> Bool {
        guard let index = directories.firstIndex(where: { $0 === directory }) else { return false }
        return state.withLock { $0.cordoned.contains(directoryIds[index]) }
    }

    /// Whether opening a replica must be tried again.
    var hasTopicsToRetry: Bool { state.withLock { !$0.topicsToRetry.isEmpty } }

    func recordDirectory(of id: TopicPartition, topicId: Uuid, partition: PartitionImage) {
        state.withLock { state in
            guard let directory = state.replicas[id]?.folder,
                let index = directories.firstIndex(where: { $0 === directory })
            else { return }
            let named = partition.directory(of: localId)
            guard named != directoryIds[index] else { return }
            // During a folder move the controller knows the new directory before the replica is there.
            if let future = state.futures.byPartition[id]?.logDirectory,
                let target = directories.firstIndex(where: { $0 === future }),
                named == directoryIds[target]
            {
                return
            }
            let replica = ReplicaDirectory(topicId: topicId, partition: id.partition, directory: directoryIds[index])
            if !state.reported.contains(replica) { state.unassigned.append(replica) }
        }
    }

    /// Records that the controller must learn the directory of `id`.
    func recordUnassigned(_ id: TopicPartition) {
        state.withLock { state in
            let known = state.replicas[id]
            let failed = state.failed[id]
            guard let topicId = known?.partition.topicId ?? failed?.topicId,
                let index = directories.firstIndex(where: { $0 === known?.folder ?? failed?.logDirectory })
            else { return }
            let directory = known == nil ? BrokerImage.lostDirectory : directoryIds[index]
            state.unassigned.append(ReplicaDirectory(topicId: topicId, partition: id.partition, directory: directory))
        }
    }

    /// Returns the replicas whose directory the controller must learn. The caller must call `finishReporting` for them.
    func takeUnassigned() -> [ReplicaDirectory] {
        state.withLock { state in
            defer { state.unassigned = [] }
            return state.unassigned.filter { state.reported.insert($0).inserted }
        }
    }

    func finishReporting(of replicas: [ReplicaDirectory]) { state.withLock { $0.reported.subtract(replicas) } }

    /// Records again the directories that the controller has not accepted, if they are still right.
    func recordUnassigned(_ replicas: [ReplicaDirectory], image: ClusterImage) {
        state.withLock { state in
            for replica in replicas {
                guard let topic = image.topics[replica.topicId] else { continue }
                let id = TopicPartition(topic.name, replica.partition)
                let isLost = replica.directory == BrokerImage.lostDirectory
                let directory = directoryIds.firstIndex(of: replica.directory).map { directories[$0] }
                let isStillRight =
                    isLost ? state.failed[id] != nil : directory != nil && state.replicas[id]?.folder === directory
                if isStillRight { state.unassigned.append(replica) }
            }
        }
    }

    // MARK: New replicas

    /// Returns the replicas of `topic` that are new on this node, with the index of the log directory for each. Where
    /// the metadata name no directory, it selects one for each and keeps it as preferred until the replica is opened.
    func newReplicas(_ topic: TopicImage, before: TopicView?) -> [(id: TopicPartition, folder: Int)] {
        let candidates = topic.sortedPartitions.filter {
            $0.image.replicas.contains(localId) && before?.replicas[$0.index] == nil
        }
        guard !candidates.isEmpty else { return [] }
        // A replica without a log may have one in an offline directory.
        let hasAll = unopened.isEmpty && directories.allSatisfy { !$0.health.isOffline }
        return state.withLock { state in
            var choice: DirectoryChoice?
            return candidates.compactMap { index, partition in
                let id = TopicPartition(topic.name, index)
                guard state.replicas[id] == nil, state.failed[id] == nil else { return nil }
                if let directory = assignedDirectory(partition) { return (id, directory) }
                if let preferred = state.preferred[id] {
                    return directories.firstIndex { $0 === preferred }.map { (id, $0) }
                }
                guard hasAll else { return nil }
                var next = choice ?? DirectoryChoice(directories, directoryIds: directoryIds, state: state)
                let directory = next.next()
                choice = next
                state.preferred[id] = directories[directory]
                return (id, directory)
            }
        }
    }
}

/// Spreads new replicas over the log directories: the next one gets the directory with the fewest replicas. Cordoned
/// directories get none while others are online.
struct DirectoryChoice {
    /// Indexes of the directories that get replicas, with the number of replicas in each.
    private var counts: [(folder: Int, count: Int)]

    init(_ directories: [LogDirectory], directoryIds: [Uuid], state: LocalReplicas.State) {
        let online = directories.indices.filter { !directories[$0].health.isOffline }
        let open = online.filter { !state.cordoned.contains(directoryIds[$0]) }
        var found: [ObjectIdentifier: Int] = [:]
        for entry in state.replicas.values { found[ObjectIdentifier(entry.folder), default: 0] += 1 }
        counts = (open.isEmpty ? online : open).map { ($0, found[ObjectIdentifier(directories[$0])] ?? 0) }
    }

    /// Returns the index of the directory for the next replica. At least one directory must be online.
    mutating func next() -> Int {
        var least = 0
        for index in counts.indices where counts[index].count < counts[least].count { least = index }
        counts[least].count += 1
        return counts[least].folder
    }
}
