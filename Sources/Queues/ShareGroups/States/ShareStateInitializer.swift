// Initializes, resets and deletes a share group's partition states. The group coordinator decides, the share
// coordinators store the change, and the group coordinator records the result.
//
// `groups.submit` runs a closure on the group's `GroupCoordinator` (`core`), and passes the reply for `token` to the
// completion handler. A nil start offset leaves the choice to `share.auto.offset.reset`.

package import Basics
import CoordinatorRuntime
import Environment
package import Groups
package import KafkaProtocol

/// Owner: one event loop. Each loop has its own instance.
package struct ShareStateInitializer {
    let groups: GroupCoordinators
    let stateClient: ShareStateClient
    let logger: Logger

    /// Initializes states, and reports the result for each partition. Failures are not retried here; a later heartbeat
    /// requests the initialization again.
    package func initialize(
        _ initialization: ShareInitialization, completion: @escaping ([SharePartitionKey: ErrorCode]) -> Void
    ) {
        let starts = initialization.startOffsets.flatMap { topicId, partitions in
            partitions.map { partition, start in
                (SharePartitionKey(groupId: initialization.groupId, topicId: topicId, partition: partition), start)
            }
        }.sorted { $0.0 < $1.0 }
        guard !starts.isEmpty else { return completion([:]) }
        var codes: [SharePartitionKey: ErrorCode] = [:]
        for (key, start) in starts {
            stateClient.initialize(key, stateEpoch: initialization.epoch, startOffset: start) { code in
                codes[key] = code
                guard codes.count == starts.count else { return }
                let fenced = codes.filter { $0.value == .fencedStateEpoch }.keys.sorted()
                self.findConflictingEpoch(fenced) { conflictingEpoch in
                    self.finishInitialization(initialization, codes: codes, conflictingEpoch: conflictingEpoch) {
                        code in
                        // A state that the group failed to record is initialized again later, so report the failure.
                        completion(code.isError ? codes.mapValues { $0.isError ? $0 : code } : codes)
                    }
                }
            }
        }
    }

    /// Resets the start offsets of an empty group. Reports a group error, or a result for each partition.
    package func alter(
        _ starts: [Uuid: [Int32: Int64?]], of groupId: String,
        completion: @escaping (ErrorCode, [SharePartitionKey: ErrorCode]) -> Void
    ) { alter(starts, of: groupId, isLastAttempt: false, completion: completion) }

    private func alter(
        _ starts: [Uuid: [Int32: Int64?]], of groupId: String, isLastAttempt: Bool,
        completion: @escaping (ErrorCode, [SharePartitionKey: ErrorCode]) -> Void
    ) {
        groups.submit(groupId) { core, token, moment in
            core.alterShareOffsets(groupId, startOffsets: starts, token: token, moment: moment)
        } completion: { outcome in
            switch outcome {
            case .success(let change):
                guard let initialization = change.initialization else { return completion(change.code, [:]) }
                initialize(initialization) { results in
                    guard !isLastAttempt, results.values.contains(.fencedStateEpoch) else {
                        return completion(.none, results)
                    }
                    // A deleted group with this ID left states with higher epochs. The group's epoch has now been
                    // raised above them.
                    alter(starts, of: groupId, isLastAttempt: true, completion: completion)
                }
            case .failure(let error): completion(error.code, [:])
            }
        }
    }

    /// Finds the highest epoch among states left by a deleted group with the same ID; nil if there is none.
    private func findConflictingEpoch(_ keys: [SharePartitionKey], completion: @escaping (Int32?) -> Void) {
        guard !keys.isEmpty else { return completion(nil) }
        var epochs: [Int32?] = []
        for key in keys {
            stateClient.summarize(key) { result in
                epochs.append(try? result.get().stateEpoch)
                if epochs.count == keys.count { completion(epochs.compactMap(\.self).max()) }
            }
        }
    }

    private func finishInitialization(
        _ initialization: ShareInitialization, codes: [SharePartitionKey: ErrorCode], conflictingEpoch: Int32?,
        completion: @escaping (ErrorCode) -> Void
    ) {
        let failed = codes.filter(\.value.isError)
        if let first = failed.min(by: { $0.key < $1.key }) {
            logger.warning(
                "coordinator", message: "cannot initialize the share partition state; retrying",
                fields: [("group", initialization.groupId), ("count", "\(failed.count)"), ("code", "\(first.value)")],
                atMostEvery: .seconds(10))
        }
        let done = codes.keys.filter { codes[$0] == ErrorCode.none }.byTopic
        groups.submit(initialization.groupId) { core, token, moment in
            core.endShareInitialization(
                initialization, succeeded: done, conflictingEpoch: conflictingEpoch, token: token, moment: moment)
        } completion: { outcome in
            switch outcome {
            case .success(let change): completion(change.code)
            case .failure(let error): completion(error.code)
            }
        }
    }

    /// Deletes an empty group's states in `topics`. Reports a group error, or a result for each topic.
    package func delete(
        topics: Set<Uuid>, of groupId: String, completion: @escaping (ErrorCode, [Uuid: ErrorCode]) -> Void
    ) {
        groups.submit(groupId) { core, token, moment in
            core.beginShareDeletion(groupId, topics: topics, token: token, moment: moment)
        } completion: { outcome in
            switch outcome {
            case .success(.needsStateDeletion(let partitions)):
                delete(partitions, of: groupId) { completion(.none, $0) }
            case .success(.finished(let code)): completion(code, [:])
            case .failure(let error): completion(error.code, [:])
            }
        }
    }

    /// Deletes the partitions' states at the share coordinators, then tells the group coordinator which topics
    /// succeeded. Reports a result for each topic.
    package func delete(
        _ partitions: [Uuid: Set<Int32>], of groupId: String, completion: @escaping ([Uuid: ErrorCode]) -> Void
    ) {
        var codes = partitions.mapValues { _ in ErrorCode.none }
        var remaining = partitions.values.reduce(0) { $0 + $1.count }
        let finish = {
            let all = Set(codes.keys)
            let done = Set(codes.filter { !$0.value.isError }.keys)
            groups.submit(groupId) { core, token, moment in
                core.endShareDeletion(groupId, topics: all, succeeded: done, token: token, moment: moment)
            } completion: { _ in
                completion(codes)
            }
        }
        guard remaining > 0 else { return finish() }
        for (topicId, numbers) in partitions.sorted(by: { $0.key < $1.key }) {
            for number in numbers.sorted() {
                stateClient.delete(SharePartitionKey(groupId: groupId, topicId: topicId, partition: number)) { code in
                    // The share coordinator deletes the states of deleted topics itself.
                    if code.isError, code != .unknownTopicOrPartition { codes[topicId] = code }
                    remaining -= 1
                    if remaining == 0 { finish() }
                }
            }
        }
    }
}

extension Sequence<SharePartitionKey> {
    /// The partition numbers by topic.
    fileprivate var byTopic: [Uuid: Set<Int32>] {
        reduce(into: [:]) { $0[$1.topicId, default: []].insert($1.partition) }
    }
}
