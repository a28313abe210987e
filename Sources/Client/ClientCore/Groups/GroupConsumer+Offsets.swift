// Start offsets and offset commits for `GroupConsumer`.

package import Basics
import Environment
import KafkaProtocol

extension GroupConsumer {
    private var requestTimeout: Duration { .seconds(30) }

    // MARK: Start offsets

    /// Begins to read newly assigned partitions at the committed offsets of the group. `OffsetReset` decides for the
    /// other partitions.
    func begin(_ partitions: [TopicPartition]) {
        guard !partitions.isEmpty else {
            onEvent?(.assigned([]))
            return
        }
        // A commit in flight may change the offsets, so they are fetched after its response.
        guard !isCommitting else { return partitionsAwaitingCommit.append(partitions) }
        let lossCount = lossCount
        fetchCommitted(partitions) { [weak self] result in
            guard let self, !isClosed, lossCount == self.lossCount else { return }
            switch result {
            case .failure(.refused(let code, _)) where Self.fencingErrors.contains(code):
                retryAfterFencing(partitions, code: code)
            case .failure(.timedOut): retryLater(partitions)
            case .failure(let error): fail(error)
            case .success(let committed):
                var found: [TopicPartition: Offset] = [:]
                for partition in partitions {
                    found[partition] = owned[partition]?.start(committed: committed[partition])
                }
                let missing = partitions.filter { owned[$0] != nil && found[$0] == nil }
                if missing.count < partitions.count { read(from: found) }
                if !missing.isEmpty { beginReset(missing) }
            }
        }
    }

    private func beginReset(_ partitions: [TopicPartition]) {
        let lossCount = lossCount
        findReset(partitions) { [weak self] result in
            guard let self, !isClosed, lossCount == self.lossCount else { return }
            switch result {
            case .failure(.timedOut): retryLater(partitions)
            case .failure(let error): fail(error)
            case .success(let found): read(from: found)
            }
        }
    }

    /// Tries again in a second. Partitions whose brokers respond are read meanwhile.
    private func retryLater(_ partitions: [TopicPartition]) {
        let lossCount = lossCount
        _ = loop.schedule(at: loop.now + .seconds(1)) { [weak self] in
            guard let self, !isClosed, lossCount == self.lossCount else { return }
            beginRemaining(partitions)
        }
    }

    /// Errors with which the coordinator rejects the member id, the instance or the epoch of this member.
    private static let fencingErrors: Set<ErrorCode> = [
        .unknownMemberId, .illegalGeneration, .staleMemberEpoch, .fencedInstanceId,
    ]

    /// Reports the error to the membership, and begins again with the partitions that the member still has then.
    private func retryAfterFencing(_ partitions: [TopicPartition], code: ErrorCode) {
        membership.handleRejection(code)
        let lossCount = lossCount
        _ = loop.schedule(at: loop.now + .milliseconds(100)) { [weak self] in
            guard let self, !isClosed, lossCount == self.lossCount else { return }
            beginRemaining(partitions)
        }
    }

    private func read(from offsets: [TopicPartition: Offset]) {
        var begun: [(partition: TopicPartition, offset: Offset)] = []
        var hasContinued = false
        for (partition, offset) in offsets.sorted(by: { $0.key < $1.key }) {
            // The partition may have been revoked since the request.
            guard let state = owned[partition], state.processed == nil, !state.isRevoking else { continue }
            let offset = state.pendingSeek ?? offset
            owned[partition]?.begin(at: offset)
            // The owner has the partition already if the member only waited for the end of a transaction.
            if state.restart == nil { begun.append((partition, offset)) } else { hasContinued = true }
            consumer.assign(partition, from: offset)
            if state.isPaused { consumer.setPaused(partition, isPaused: true) }
        }
        if !begun.isEmpty || !hasContinued { onEvent?(.assigned(begun)) }
    }

    /// Fetches the committed offsets. Partitions without one are left out of the result.
    private func fetchCommitted(
        _ partitions: [TopicPartition], completion: @escaping ResultHandler<[TopicPartition: Offset]>
    ) {
        Admin(client, deadline: loop.now + requestTimeout).fetchOffsets(
            coordinator, partitions: partitions, requireStable: true,
            member: settings.groupProtocol == .consumer ? identity : nil
        ) { result in
            completion(
                result.map { found in
                    Dictionary(found.map { ($0.partition, $0.offset) }) { first, _ in first }
                })
        }
    }

    private func findReset(
        _ partitions: [TopicPartition], completion: @escaping ResultHandler<[TopicPartition: Offset]>
    ) {
        let spec: OffsetSpec
        switch settings.reset {
        case .earliest: spec = .start
        case .latest: spec = .end
        case .none:
            return completion(
                .failure(
                    .invalid(
                        "group '\(settings.group)' has no committed offset of \(partitions[0]), and offset reset is 'none'"
                    ))
            )
        }
        Admin(client, deadline: loop.now + requestTimeout).listOffsets(
            partitions.map { ($0, spec) }, readsCommitted: settings.fetch.readsCommitted, retriesUnknown: true
        ) { result in
            completion(
                result.flatMap { found in
                    if let error = found.lazy.compactMap(\.error).first { return .failure(error) }
                    return .success(Dictionary(found.map { ($0.partition, $0.offset) }) { first, _ in first })
                })
        }
    }

    // MARK: Commits

    /// Commits the offsets of all processed records, or only those of the partitions in `only`.
    package func commit(
        only: Set<TopicPartition>? = nil, deadline: Instant? = nil, completion: @escaping ResultHandler<Void>
    ) {
        commit(uncommitted(only: only), deadline: deadline, completion: completion)
    }

    /// The offsets of processed records that are not committed.
    private func uncommitted(only: Set<TopicPartition>? = nil) -> [TopicPartition: Offset] {
        var offsets: [TopicPartition: Offset] = [:]
        for partition in owned.keys where only?.contains(partition) ?? true {
            owned[partition]?.updateProcessed()
            guard let state = owned[partition], let processed = state.processed, processed != state.committed
            else { continue }
            offsets[partition] = processed
        }
        return offsets
    }

    /// Makes the offsets of all processed records part of the transaction of `producer`. They stay uncommitted here: if
    /// the transaction is aborted, the next one must have them again.
    package func commit(in producer: Producer, completion: @escaping ResultHandler<Void>) {
        let offsets = uncommitted()
        inTransaction.merge(offsets) { _, last in last }
        transactionalProducer = producer
        producer.addOffsets(
            offsets, of: coordinator, member: identity, deadline: loop.now + settings.sessionTimeout,
            completion: completion)
    }

    /// Handles the end of the transaction with offsets of this member. After an abort the member reads their records
    /// again. If a commit has failed before the abort, it may have succeeded nevertheless, so the committed offsets of
    /// the group decide.
    package func endTransaction(isCommitted: Bool) {
        let offsets = inTransaction
        let mayBeCommitted = transactionalProducer?.mayBeCommitted ?? false
        inTransaction = [:]
        transactionalProducer = nil
        guard isCommitted || !mayBeCommitted else { return awaitCommitted(offsets) }
        for (partition, offset) in offsets.sorted(by: { $0.key < $1.key }) {
            if isCommitted {
                owned[partition]?.committed = offset
                owned[partition]?.restart = offset
            } else if let restart = owned[partition]?.restart {
                seek(partition, to: restart)
            }
        }
    }

    /// Reads the partitions of a transaction again when the group's committed offsets show whether it is committed.
    private func awaitCommitted(_ offsets: [TopicPartition: Offset]) {
        let partitions = offsets.keys.filter { owned[$0].map { $0.processed != nil && !$0.isRevoking } ?? false }
            .sorted()
        for partition in partitions {
            consumer.unassign(partition)
            owned[partition]?.awaitCommitted(offsets[partition])
        }
        if !partitions.isEmpty { begin(partitions) }
    }

    /// Commits `offsets`, each the offset of the next record to read. Commits are sent one at a time; otherwise a
    /// retried commit could arrive after a later one and rewind the group's offset.
    package func commit(
        _ offsets: [TopicPartition: Offset], deadline: Instant? = nil, completion: @escaping ResultHandler<Void>
    ) {
        guard !offsets.isEmpty else { return completion(.success(())) }
        guard commits.count < GroupConsumer.maxCommits else { return completion(.failure(.bufferFull)) }
        // The commit keeps the identity of the member that requested it: the coordinator rejects it if the member has
        // rejoined since.
        commits.append(
            PendingCommit(
                offsets: offsets, member: identity, lossCount: lossCount,
                deadline: deadline ?? loop.now + settings.sessionTimeout,
                completion: completion))
        sendCommit()
    }

    private func sendCommit() {
        guard !isCommitting, !commits.isEmpty else { return }
        isCommitting = true
        let next = commits.removeFirst()
        let offsets = next.offsets.map { OffsetToCommit($0.key, offset: $0.value) }.sorted {
            $0.partition < $1.partition
        }
        // Drop the commit if the partitions were lost meanwhile. The epoch cannot detect this, because a static member
        // may rejoin with the same epoch.
        let shouldSend = { [self] in lossCount == next.lossCount }
        Admin(client, deadline: next.deadline).commitOffsets(
            coordinator, offsets: offsets, member: next.member, while: shouldSend
        ) {
            [self] result in
            isCommitting = false
            let outcome = handleCommit(result, commit: next)
            next.completion(outcome)
            sendCommit()
            if !isCommitting { beginAwaitingPartitions() }
        }
    }

    private func beginAwaitingPartitions() {
        let waiting = partitionsAwaitingCommit
        partitionsAwaitingCommit = []
        for partitions in waiting where !isClosed { beginRemaining(partitions) }
    }

    /// Begins to read those of `partitions` that the member still has and does not read yet.
    private func beginRemaining(_ partitions: [TopicPartition]) {
        let remaining = partitions.filter { owned[$0].map { $0.processed == nil && !$0.isRevoking } ?? false }
        if !remaining.isEmpty { begin(remaining) }
    }

    private func handleCommit(
        _ result: Result<[OffsetOutcome], ClientError>, commit: PendingCommit
    ) -> Result<Void, ClientError> {
        switch result {
        case .failure(let error):
            onEvent?(.commitFailed(error))
            return .failure(error)
        case .success(let outcomes):
            var stored: [TopicPartition: Offset] = [:]
            var firstError: ErrorCode?
            for outcome in outcomes {
                if outcome.code.isError {
                    firstError = firstError ?? outcome.code
                } else if let offset = commit.offsets[outcome.partition] {
                    stored[outcome.partition] = offset
                    owned[outcome.partition]?.committed = offset
                }
            }
            if !stored.isEmpty { onEvent?(.committed(stored)) }
            guard let firstError else { return .success(()) }
            let error = ClientError.refused(firstError, subject: "commit of group '\(settings.group)'", message: nil)
            onEvent?(.commitFailed(error))
            // An error for an earlier identity of the member does not concern the present one.
            if Self.fencingErrors.contains(firstError), commit.member == identity {
                membership.handleRejection(firstError)
            }
            return .failure(error)
        }
    }
}
