// Schedules folder moves: moves of replicas between the log directories of this node (KIP-113, KIP-858). Each move has
// these phases:
//
//     copying      the future replica is behind and copies in pieces, all moves together at no more than
//                  `replica.alter.log.dirs.io.max.bytes.per.second`
//     assigning    it has caught up once, and the controller was sent the new log directory
//     accepted     the controller has recorded it; the logs are swapped when the future replica has caught up again
//
// If a move ends without a swap after the controller was sent the new directory, the controller gets the present one
// again. `FutureReplicas` does the work on directories and logs. Owner: the controller's loop. The pool copies the
// pieces, as many at the same time as there are log directories.

import Basics
import Configuration
import Environment
import Log
import MetadataService
import Partitions

final class DirectoryMoves {
    private enum Phase {
        case copying
        case assigning
        case accepted
    }

    /// A move, identified by its copy: a later request may begin another move of the same replica, to another log
    /// directory.
    private struct Move {
        let copy: PartitionLog
        var phase = Phase.copying
    }

    /// Delay before a copy that has caught up is checked again.
    private static let checkDelay: Duration = .milliseconds(50)
    /// Delay before a throttled copy continues.
    private static let throttleDelay: Duration = .milliseconds(100)
    /// Delay after an error of the file system or the controller.
    private static let retryDelay: Duration = .seconds(1)

    private let service: ReplicaService
    private let loop: any EventLoop
    private let maxSteps: Int
    private var moves: [TopicPartition: Move] = [:]
    /// Moves whose next step is due, in order.
    private var ready: [TopicPartition] = []
    /// Steps and swaps on the pool. `0 <= stepsInFlight <= maxSteps`.
    private var stepsInFlight = 0 {
        didSet {
            precondition((0...maxSteps).contains(stepsInFlight), "each step ends once, and at most `stepsMax` run")
        }
    }

    init(service: ReplicaService, loop: any EventLoop) {
        self.service = service
        self.loop = loop
        let configured = service.node.configuration[BrokerKeys.numReplicaAlterLogDirsThreads]
        maxSteps = max(1, configured ?? service.local.directories.count)
    }

    private var replicas: LocalReplicas { service.local }
    private var isStopping: Bool { service.node.isStopping }

    /// Begins all moves that are not in progress yet. Inside the loop.
    func startPendingMoves() {
        loop.assertInside()
        for id in replicas.futures.moving where moves[id] == nil {
            guard let (future, _) = replicas.futures.future(of: id) else { continue }
            moves[id] = Move(copy: future.log)
            ready.append(id)
        }
        proceed()
    }

    // MARK: Steps

    private func proceed() {
        while !isStopping, stepsInFlight < maxSteps, !ready.isEmpty { step(ready.removeFirst()) }
    }

    private func step(_ id: TopicPartition) {
        guard !service.quotas.moves.isExceeded(service, at: loop.now) else {
            return retry(id, after: DirectoryMoves.throttleDelay)
        }
        stepsInFlight += 1
        let here = Confined(self, to: loop)
        service.node.environment.pool.run { [replicas, loop] in
            let step = replicas.futures.copy(id)
            loop.post { here.value.handleStep(id, step: step) }
        }
    }

    private func handleStep(_ id: TopicPartition, step: CopyStep) {
        stepsInFlight -= 1
        switch step {
        case _ where future(of: id) == nil: finishMove(id)
        case .copied(let bytes, let isWhole):
            if bytes > 0 { service.quotas.moves.record(bytes, at: loop.now) }
            if isWhole { caughtUp(id) } else { ready.append(id) }
        case .gone: finishMove(id)
        case .failed(let error) where error.isTransient: retry(id, after: DirectoryMoves.retryDelay)
        case .failed(let error): fail(id, error: error)
        }
        proceed()
    }

    /// Returns the future replica and its directory id; nil if the move has ended or another one has replaced it.
    private func future(of id: TopicPartition) -> (future: FutureReplica, directory: Uuid)? {
        guard let found = replicas.futures.future(of: id), found.future.log === moves[id]?.copy else { return nil }
        return found
    }

    private func retry(_ id: TopicPartition, after delay: Duration) {
        _ = loop.schedule(at: loop.now + delay) {
            self.ready.append(id)
            self.proceed()
        }
    }

    /// Ends a move without a swap. If the controller was sent the new directory, it gets the present one again.
    private func finishMove(_ id: TopicPartition) {
        guard let move = moves.removeValue(forKey: id) else { return }
        if move.phase != .copying {
            replicas.recordUnassigned(id)
            service.sendDirectoryAssignments()
        }
        // A new move of the same replica may be waiting. The delay is for a log directory that is just going offline.
        _ = loop.schedule(at: loop.now + DirectoryMoves.checkDelay) { self.startPendingMoves() }
    }

    private func fail(_ id: TopicPartition, error: StorageError) {
        service.node.logger.error(
            "log", message: "a folder move failed; the replica stays in its log directory",
            fields: [("partition", "\(id)"), ("reason", "\(error)")])
        let here = Confined(self, to: loop)
        service.node.environment.pool.run { [replicas, loop] in
            replicas.futures.dropFuture(of: id)
            loop.post { here.value.finishMove(id) }
        }
    }

    // MARK: Swap

    private func caughtUp(_ id: TopicPartition) {
        switch moves[id]?.phase {
        case .copying: requestAssignment(id)
        case .assigning: retry(id, after: DirectoryMoves.checkDelay)
        case .accepted: swapLog(of: id)
        case nil: break
        }
    }

    /// Sends the new log directory to the controller. Meanwhile the copy continues.
    private func requestAssignment(_ id: TopicPartition) {
        guard let (future, directory) = future(of: id) else { return finishMove(id) }
        moves[id]?.phase = .assigning
        let assignment = LocalReplicas.ReplicaDirectory(
            topicId: future.replica.topicId, partition: id.partition, directory: directory)
        service.sendDirectoryAssignments([assignment]) { isAccepted in
            func enter(_ phase: Phase) {
                guard self.moves[id]?.copy === future.log, self.moves[id]?.phase == .assigning else { return }
                self.moves[id]?.phase = phase
            }
            guard !isAccepted else { return enter(.accepted) }
            _ = self.loop.schedule(at: self.loop.now + DirectoryMoves.retryDelay) { enter(.copying) }
        }
        retry(id, after: DirectoryMoves.checkDelay)
    }

    private func swapLog(of id: TopicPartition) {
        guard let (future, _) = future(of: id) else { return finishMove(id) }
        stepsInFlight += 1
        let here = Confined(self, to: loop)
        let replicas = replicas
        let loop = loop
        let pool = service.node.environment.pool
        let finish: @Sendable (Result<Bool, StorageError>) -> Void = { result in
            here.value.handleSwap(id, result: result)
        }
        pool.run {
            do throws(StorageError) {
                try replicas.futures.prepareChange(of: id)
            } catch {
                return loop.post { finish(.failure(error)) }
            }
            future.replica.move(
                pool: pool, on: loop,
                body: { () throws(StorageError) in try replicas.futures.swapLog(of: id, with: future.log) },
                completion: finish)
        }
    }

    private func handleSwap(_ id: TopicPartition, result: Result<Bool, StorageError>) {
        stepsInFlight -= 1
        switch result {
        // The controller has the right directory already. A client that saw the swap before this loop may have
        // requested the next move.
        case .success(true):
            moves[id] = nil
            startPendingMoves()
        case .success(false): retry(id, after: DirectoryMoves.checkDelay)
        case .failure(.closed): finishMove(id)
        case .failure(let error) where error.isTransient: retry(id, after: DirectoryMoves.retryDelay)
        case .failure(let error): fail(id, error: error)
        }
        proceed()
    }
}
