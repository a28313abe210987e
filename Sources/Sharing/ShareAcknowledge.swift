// ShareAcknowledge: what a member says of its records. The response comes when that is stored. The last request of a session gives back all
// other records of the member, too.

import Authorization
import Access
import Basics
import ClusterImage
import Environment
import Metadata
import Replicas
import Serving
import Shares
import WireProtocol

enum ShareAcknowledgeHandler {
    static func handle(_ request: ShareAcknowledgeRequest, _ call: Call) {
        guard call.shard.servesShareGroups else {
            return call.answer(ShareAcknowledgeResponse { $0.errorCode = .unsupportedVersion })
        }
        guard let client = ShareClient(request.groupId, request.memberId, call) else {
            return call.answer(ShareAcknowledgeResponse { $0.errorCode = .invalidRequest })
        }
        call.sendToShareGroups(client) { (localGroups, answer: @escaping (ShareAcknowledgeResponse) -> Void) in
            guard let group = localGroups.group(client.groupId, opens: false) else {
                return answer(ShareAcknowledgeResponse { $0.errorCode = missingSession(request.shareSessionEpoch) })
            }
            group.acknowledge(request, client, answer)
        } complete: { response in
            let moved = response.responses.flatMap(\.partitions).filter { $0.errorCode.namesLeader }
            response.nodeEndpoints = call.endpoints(of: moved.map(\.currentLeader.leaderId))
        }
    }

    /// The error for a request without a session. Only a fetch can open one.
    static func missingSession(_ epoch: Int32) -> ErrorCode {
        epoch == ShareSessions.firstEpoch ? .invalidShareSessionEpoch : .shareSessionNotFound
    }
}

extension ShareClient {
    /// Nil if the request does not name the member.
    init?(_ groupId: String?, _ memberId: String?, _ call: Call) {
        guard let groupId, !groupId.isEmpty, let memberId, !memberId.isEmpty else { return nil }
        self.init(
            groupId: groupId, memberId: memberId, connection: call.connectionNumber, subject: call.access?.subject,
            version: call.version)
    }
}

extension Call {
    /// The endpoints of the leaders that a response names (KIP-951).
    func endpoints<Endpoint: CurrentLeaderEndpoint>(of leaders: [Int32]) -> [Endpoint] {
        Set(leaders).sorted().compactMap { endpoint(ofLeader: NodeId($0)) }
    }
}

extension ErrorCode {
    /// Whether a response with this error names the present leader.
    var namesLeader: Bool { self == .notLeaderOrFollower || self == .fencedLeaderEpoch }
}

extension LocalShareGroup {
    func acknowledge(
        _ request: ShareAcknowledgeRequest, _ client: ShareClient, _ answer: @escaping (ShareAcknowledgeResponse) -> Void
    ) {
        let isLast = request.shareSessionEpoch == ShareSessions.lastEpoch
        do throws(ShareSessionError) {
            if isLast {
                guard sessions[client.memberId] != nil else { throw ShareSessionError(code: .shareSessionNotFound) }
            } else {
                guard request.shareSessionEpoch != ShareSessions.firstEpoch else {
                    throw ShareSessionError(code: .invalidShareSessionEpoch)
                }
                _ = try sessions.advance(client.memberId, epoch: request.shareSessionEpoch)
            }
        } catch {
            return answer(ShareAcknowledgeResponse { $0.errorCode = error.code })
        }
        let lockMilliseconds = settings.lockMilliseconds
        acknowledge(request.acknowledgements, client) { results in
            answer(
                ShareAcknowledgeResponse { response in
                    response.acquisitionLockTimeoutMs = lockMilliseconds
                    for (key, result) in results { response.add(self.partitionData(key, result), of: key.topicId) }
                })
        }
        if isLast, let freed = try? sessions.close(client.memberId) { release(freed) }
    }

    private func partitionData(_ key: TopicIdPartition, _ result: ShareResult) -> ShareAcknowledgeResponse.PartitionData {
        ShareAcknowledgeResponse.PartitionData {
            $0.partitionIndex = key.partition
            $0.errorCode = result.code
            $0.errorMessage = result.message
            $0.currentLeader = leader(of: key, for: result.code)
        }
    }

    /// Names the leader to a client that asked another broker; -1 if the response names none. Some clients take 0 for a broker.
    func leader<Leader: CurrentLeader>(of key: TopicIdPartition, for code: ErrorCode) -> Leader {
        let known = code.namesLeader ? shard.view.topic(key.topicId)?.image.partitions[key.partition] : nil
        // A broker that has refused to lead is none.
        let named = known.flatMap { $0.leader == shard.node.nodeId ? nil : $0 }
        return Leader {
            $0.leaderId = named?.leader.rawValue ?? -1
            $0.leaderEpoch = named?.leaderEpoch.rawValue ?? -1
        }
    }

    /// Calls `completion` when all acknowledgements are stored or refused. The results are in the order of the request.
    func acknowledge(
        _ acknowledgements: [PartitionAcknowledgements], _ client: ShareClient,
        completion: @escaping ([(key: TopicIdPartition, ShareResult)]) -> Void
    ) {
        guard !acknowledgements.isEmpty else { return completion([]) }
        let holders = sessions.holders(of: client.memberId)
        var results = [ShareResult?](repeating: nil, count: acknowledgements.count)
        var remaining = acknowledgements.count
        for (index, wanted) in acknowledgements.enumerated() {
            acknowledge(wanted, holders, client) { result in
                results[index] = result
                remaining -= 1
                guard remaining == 0 else { return }
                completion(zip(acknowledgements, results).map { ($0.key, $1 ?? ShareResult(.unknownServerError)) })
            }
        }
    }

    private func acknowledge(
        _ wanted: PartitionAcknowledgements, _ holders: [Int32], _ client: ShareClient, completion: @escaping (ShareResult) -> Void
    ) {
        guard let acknowledgements = wanted.list else { return completion(ShareResult(.invalidRequest)) }
        guard let topic = shard.view.topic(wanted.key.topicId) else { return completion(ShareResult(.unknownTopicId)) }
        if let subject = client.subject, !subject.may(.read, Resource(.topic, topic.name), by: shard.view.image.accessRules) {
            return completion(ShareResult(.topicAuthorizationFailed))
        }
        // After this error, a client looks for the present leader.
        guard let partition = partitions[wanted.key] else { return completion(ShareResult(.unknownTopicOrPartition)) }
        partition.acknowledge(acknowledgements, by: holders, completion)
    }
}

/// What a member learns of its acknowledgements of one partition.
struct ShareResult: Sendable {
    var code: ErrorCode
    var message: String?

    init(_ code: ErrorCode, _ message: String? = nil) {
        self.code = code
        self.message = message
    }
}

extension ShareAcknowledgeResponse {
    fileprivate mutating func add(_ data: PartitionData, of topicId: Uuid) {
        if responses.last?.topicId == topicId { return responses[responses.count - 1].partitions.append(data) }
        responses.append(
            ShareAcknowledgeTopicResponse {
                $0.topicId = topicId
                $0.partitions = [data]
            })
    }
}
