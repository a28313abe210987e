// Begins and deletes the states of a group's partitions. That takes both coordinators: the one of the group decides, the one of each state
// stores, and the one of the group learns the result.

package import Basics
import Coordinators
import Environment
package import Groups
package import WireProtocol

/// Owner: a loop.
package struct ShareStarts {
    let groups: GroupCoordinators
    let states: ShareStateClient
    let logger: Logger

    /// Asks the share coordinator to begin states, and tells the group the result. `then` gets the result of each partition.
    package func begin(_ initialization: ShareInitialization, then: @escaping ([SharePartitionKey: ErrorCode]) -> Void) {
        let starts = initialization.starts.flatMap { topicId, partitions in
            partitions.map { partition, start in
                (SharePartitionKey(groupId: initialization.groupId, topicId: topicId, partition: partition), start)
            }
        }.sorted { $0.0 < $1.0 }
        guard !starts.isEmpty else { return then([:]) }
        var codes: [SharePartitionKey: ErrorCode] = [:]
        for (key, start) in starts {
            states.initialize(key, stateEpoch: initialization.epoch, startOffset: start) { code in
                codes[key] = code
                guard codes.count == starts.count else { return }
                let refused = codes.filter { $0.value == .fencedStateEpoch }.keys.sorted()
                self.findFormerEpoch(refused) { former in
                    self.end(initialization, codes, former: former) { code in
                        // If the group could not record a state, it begins that state again later. So the client gets the error.
                        then(code.isError ? codes.mapValues { $0.isError ? $0 : code } : codes)
                    }
                }
            }
        }
    }

    /// Sets where a group without members begins to read. `then` gets the error of the group, or the result of each partition.
    package func alter(
        _ starts: [Uuid: [Int32: Int64?]], of groupId: String, then: @escaping (ErrorCode, [SharePartitionKey: ErrorCode]) -> Void
    ) { alter(starts, of: groupId, isLastTry: false, then: then) }

    private func alter(
        _ starts: [Uuid: [Int32: Int64?]], of groupId: String, isLastTry: Bool,
        then: @escaping (ErrorCode, [SharePartitionKey: ErrorCode]) -> Void
    ) {
        groups.ask(groupId) { core, token, moment in
            core.alterShareOffsets(groupId, starts, token, moment)
        } then: { outcome in
            switch outcome {
            case .success(let change):
                guard let initialization = change.initialization else { return then(change.code, [:]) }
                begin(initialization) { results in
                    guard !isLastTry, results.values.contains(.fencedStateEpoch) else { return then(.none, results) }
                    // A former group with this id has left states with higher epochs. The group is above them now.
                    alter(starts, of: groupId, isLastTry: true, then: then)
                }
            case .failure(let error): then(error.code, [:])
            }
        }
    }

    /// Finds the epoch of states that a former group with the same id has left behind; nil if there is none.
    private func findFormerEpoch(_ keys: [SharePartitionKey], then: @escaping (Int32?) -> Void) {
        guard !keys.isEmpty else { return then(nil) }
        var epochs: [Int32?] = []
        for key in keys {
            states.summarize(key) { result in
                epochs.append(try? result.get().stateEpoch)
                if epochs.count == keys.count { then(epochs.compactMap(\.self).max()) }
            }
        }
    }

    private func end(
        _ initialization: ShareInitialization, _ codes: [SharePartitionKey: ErrorCode], former: Int32?,
        then: @escaping (ErrorCode) -> Void
    ) {
        let failed = codes.filter(\.value.isError)
        if let first = failed.min(by: { $0.key < $1.key }) {
            logger.warning(
                "coordinator", "cannot begin the states of partitions in a share group; trying again",
                [("group", initialization.groupId), ("count", "\(failed.count)"), ("code", "\(first.value)")],
                atMostEvery: .seconds(10))
        }
        let done = codes.keys.filter { codes[$0] == ErrorCode.none }.byTopic
        groups.ask(initialization.groupId) { core, token, moment in
            core.endShareInitialization(initialization, done: done, former: former, token, moment)
        } then: { outcome in
            switch outcome {
            case .success(let change): then(change.code)
            case .failure(let error): then(error.code)
            }
        }
    }

    /// Deletes the states that a group without members has in `topics`. `then` gets the error of the group, or the result of each topic.
    package func delete(topics: Set<Uuid>, of groupId: String, then: @escaping (ErrorCode, [Uuid: ErrorCode]) -> Void) {
        groups.ask(groupId) { core, token, moment in
            core.beginShareDeletion(groupId, topics, token, moment)
        } then: { outcome in
            switch outcome {
            case .success(.needsDeletionOfStates(let partitions)): delete(partitions, of: groupId) { then(.none, $0) }
            case .success(.finished(let code)): then(code, [:])
            case .failure(let error): then(error.code, [:])
            }
        }
    }

    /// Deletes the states of partitions at the share coordinator, and tells the group which topics have none now. `then` gets the
    /// result of each topic.
    package func delete(
        _ partitions: [Uuid: Set<Int32>], of groupId: String, then: @escaping ([Uuid: ErrorCode]) -> Void
    ) {
        var codes = partitions.mapValues { _ in ErrorCode.none }
        var remaining = partitions.values.reduce(0) { $0 + $1.count }
        let finish = {
            let (all, done) = (Set(codes.keys), Set(codes.filter { !$0.value.isError }.keys))
            groups.ask(groupId) { core, token, moment in
                core.endShareDeletion(groupId, all, done: done, token, moment)
            } then: { _ in
                then(codes)
            }
        }
        guard remaining > 0 else { return finish() }
        for (topicId, numbers) in partitions.sorted(by: { $0.key < $1.key }) {
            for number in numbers.sorted() {
                states.delete(SharePartitionKey(groupId: groupId, topicId: topicId, partition: number)) { code in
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
    fileprivate var byTopic: [Uuid: Set<Int32>] { reduce(into: [:]) { $0[$1.topicId, default: []].insert($1.partition) } }
}
