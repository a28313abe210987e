// Measures the free space of the log directories every second, and tells the controller which directory each replica is
// in.

import Basics
import ClusterImage
import Configuration
import Environment
import KafkaProtocol
import Log
import MetadataService
import Partitions
import Synchronization

extension ReplicaService {
    /// Measures the free space every second, and opens replicas again that failed for lack of space.
    func startDiskSpaceChecks() {
        let reserve = byteLimit(BrokerKeys.diskReserveBytes)
        let throttle = byteLimit(BrokerKeys.diskThrottleBytes)
        node.environment.pool.run { self.local.measureSpace(reserve: reserve, throttle: throttle) }
        node.every(.seconds(1)) {
            self.node.environment.pool.run { self.local.measureSpace(reserve: reserve, throttle: throttle) }
            if self.local.hasTopicsToRetry { self.reapplyImage() }
        }
    }

    /// Returns a number of bytes; nil for -1, which stands for the default.
    private func byteLimit(_ key: Setting<Int>) -> Int? {
        let value = node.configuration[key]
        return value < 0 ? nil : value
    }

    /// Quarantines a replica whose log is unusable, and has the controller informed. Any thread may call.
    func quarantine(_ partition: Partition, reason: StorageError) {
        if local.quarantine(partition, reason: reason) { reapplyImage() }
    }

    /// Limits the replicas in one request, since the controller's loop handles it at once.
    private static let maxAssignments = 2000
    /// Delay before a rejected assignment is sent again.
    private static let assignmentRetryDelay: Duration = .seconds(5)

    /// Sends the controller the log directories of replicas that the metadata do not have.
    func sendDirectoryAssignments() {
        guard node.brokerEpoch >= 0 else { return }
        // Older levels of metadata.version have no directories.
        let found = local.takeUnassigned()
        guard image.recordVersions.partition >= 1 else {
            return local.finishReporting(of: found)
        }
        sendNextDirectoryAssignments(found[...])
    }

    private func sendNextDirectoryAssignments(_ remaining: ArraySlice<LocalReplicas.ReplicaDirectory>) {
        guard !remaining.isEmpty else { return }
        let replicas = Array(remaining.prefix(ReplicaService.maxAssignments))
        sendDirectoryAssignments(replicas) { isAccepted in
            self.local.finishReporting(of: replicas)
            if !isAccepted { self.retryDirectoryAssignments(replicas) }
            self.sendNextDirectoryAssignments(remaining.dropFirst(ReplicaService.maxAssignments))
        }
    }

    private func retryDirectoryAssignments(_ replicas: [LocalReplicas.ReplicaDirectory]) {
        _ = node.controllerLoop.schedule(at: node.controllerLoop.now + ReplicaService.assignmentRetryDelay) {
            guard !self.node.isStopping else { return }
            self.local.recordUnassigned(replicas, image: self.image)
            self.sendDirectoryAssignments()
        }
    }

    /// Sends the log directories of `found`. `completion` runs inside the controller's loop, with whether the
    /// controller has accepted all.
    func sendDirectoryAssignments(_ found: [LocalReplicas.ReplicaDirectory], completion: @escaping (Bool) -> Void) {
        guard let controllerClient = node.controllerClient?.value else { return completion(false) }
        let id = node.nodeId
        let epoch = node.brokerEpoch
        let request = AssignReplicasToDirsRequest {
            $0.brokerId = id.rawValue
            $0.brokerEpoch = epoch
            for (directory, here) in Dictionary(grouping: found, by: \.directory).sorted(by: { $0.key < $1.key }) {
                $0.directories.append(
                    AssignReplicasToDirsRequest.DirectoryData {
                        $0.id = directory
                        for (topic, replicas) in Dictionary(grouping: here, by: \.topicId).sorted(by: {
                            $0.key < $1.key
                        }) {
                            $0.topics.append(
                                AssignReplicasToDirsRequest.TopicData {
                                    $0.topicId = topic
                                    $0.partitions = replicas.map(\.partition).sorted().map { index in
                                        AssignReplicasToDirsRequest.PartitionData { $0.partitionIndex = index }
                                    }
                                })
                        }
                    })
            }
        }
        controllerClient.send(request, deadline: node.controllerLoop.now + .seconds(30)) { result in
            guard case .success(let response) = result, !response.errorCode.isError else {
                self.node.logger.error(
                    "broker",
                    message: "cannot report the log directories of replicas to the controller; trying again later",
                    fields: [("reason", result.reason(\.errorCode))])
                return completion(false)
            }
            let partitions = response.directories.flatMap(\.topics).flatMap(\.partitions)
            completion(!partitions.contains { $0.errorCode.isError })
        }
    }

    /// Begins the folder moves that were requested, or that were in progress at the last stop. Any thread may call.
    package func startPendingDirectoryMoves() {
        guard let moves = state.withLock({ $0.moves }) else { return }
        moves.confinement.post { moves.value.startPendingMoves() }
    }
}
