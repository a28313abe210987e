// ShareGroupHeartbeat and ShareGroupDescribe, and the states that a share group needs for its partitions.

import Basics
import ClusterImage
import Environment
import Groups
import Metadata
import Replicas
import Serving
import Shares
import WireProtocol

extension Shard {
    /// Whether the cluster has share groups.
    var servesShareGroups: Bool { view.image.level(of: "share.version") >= 1 }

    /// Asks the share coordinator to begin states, and tells the group the result. `then` gets the result of each partition.
    func begin(_ initialization: ShareInitialization, then: @escaping ([SharePartitionKey: ErrorCode]) -> Void) {
        let starts = initialization.starts.flatMap { topicId, partitions in
            partitions.map { partition, start in
                (SharePartitionKey(groupId: initialization.groupId, topicId: topicId, partition: partition), start)
            }
        }.sorted { $0.0 < $1.0 }
        guard !starts.isEmpty else { return then([:]) }
        var codes: [SharePartitionKey: ErrorCode] = [:]
        for (key, start) in starts {
            shareStates.initialize(key, stateEpoch: initialization.epoch, startOffset: start) { code in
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

    /// Finds the epoch of states that a former group with the same id has left behind; nil if there is none.
    private func findFormerEpoch(_ keys: [SharePartitionKey], then: @escaping (Int32?) -> Void) {
        guard !keys.isEmpty else { return then(nil) }
        var epochs: [Int32?] = []
        for key in keys {
            shareStates.summarize(key) { result in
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
        askGroupCoordinator(initialization.groupId) { core, token, moment in
            core.endShareInitialization(initialization, done: done, former: former, token, moment)
        } then: { outcome in
            switch outcome {
            case .success(.shareChange(let code, _)): then(code)
            case .success: then(.unknownServerError)
            case .failure(let error): then(error.code)
            }
        }
    }
}

extension Sequence<SharePartitionKey> {
    /// The partition numbers by topic.
    var byTopic: [Uuid: Set<Int32>] { reduce(into: [:]) { $0[$1.topicId, default: []].insert($1.partition) } }
}

enum ShareGroupHeartbeatHandler {
    static func handle(_ request: ShareGroupHeartbeatRequest, _ call: Call) {
        guard call.shard.servesShareGroups else { return fail(.unsupportedVersion, call) }
        // Members stay until they leave.
        if request.memberEpoch == 0, let error = call.shard.node.error(without: .shareGroups) {
            return fail(error.code, call, error.text)
        }
        let client = call.groupClient()
        call.shard.askGroupCoordinator(request.groupId) { core, token, moment in
            core.shareGroupHeartbeat(request, client, token, moment)
        } then: { outcome in
            switch outcome {
            case .success(.shareGroupHeartbeat(let response, let initialization)):
                call.answer(response)
                if let initialization { call.shard.begin(initialization) { _ in } }
            case .success: call.failWithMismatchedResult()
            case .failure(let error): fail(error.code, call)
            }
        }
    }

    private static func fail(_ code: ErrorCode, _ call: Call, _ message: String? = nil) {
        call.answer(
            ShareGroupHeartbeatResponse {
                $0.errorCode = code
                $0.errorMessage = message
            })
    }
}

enum ShareGroupDescribeHandler {
    private typealias Described = ShareGroupDescribeResponse.DescribedGroup

    static func handle(_ request: ShareGroupDescribeRequest, _ call: Call) {
        let operations = request.includeAuthorizedOperations ? AuthorizedOperations.group : Int32.min
        let isServed = call.shard.servesShareGroups
        GroupResponseCollector<Described>.collect(request.groupIds.count, call) { index in
            failed(request.groupIds[index], .invalidRequest)
        } request: { index, add in
            let groupId = request.groupIds[index]
            guard isServed else { return add(failed(groupId, .unsupportedVersion)) }
            call.shard.askGroupCoordinator(groupId) { core, token, moment in
                core.describeShareGroup(groupId, token, moment)
            } then: { outcome in
                switch outcome {
                case .success(.shareGroupDescribe(var described)):
                    if !described.errorCode.isError { described.authorizedOperations = operations }
                    add(described)
                case .success: call.failWithMismatchedResult()
                case .failure(let error): add(failed(groupId, error.code))
                }
            }
        } done: { groups in
            call.answer(ShareGroupDescribeResponse { $0.groups = groups })
        }
    }

    private static func failed(_ groupId: String, _ code: ErrorCode) -> Described {
        Described {
            $0.groupId = groupId
            $0.errorCode = code
            $0.errorMessage = code.message
        }
    }
}
