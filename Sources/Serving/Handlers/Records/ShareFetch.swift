// ShareFetch and ShareAcknowledge: hand the request of a member to `LocalShareGroups`, and make the response of its outcome.

import Authorization
import Basics
import Bytes
import Operations
import Shares
import WireProtocol

enum ShareFetchHandler {
    static func handle(_ request: ShareFetchRequest, _ call: Call) {
        func refuse(_ code: ErrorCode) { call.answer(ShareFetchResponse { $0.errorCode = code }) }
        guard call.shard.shares.isServed else { return refuse(.unsupportedVersion) }
        guard let client = ShareClient(request.groupId, request.memberId, call), !request.isContradictory else {
            return refuse(.invalidRequest)
        }
        let step = ShareRequest(client, epoch: request.shareSessionEpoch, acknowledgements: request.acknowledgements)
        let demand = request.demand(bytesMax: call.shard.limits.fetchBytesMax)
        client.submit(call) { call.shard.shares.fetch(step, demand) { respond($0, call) } }
    }

    private static func respond(_ outcome: ShareOutcome, _ call: Call) {
        var response = ShareFetchResponse()
        (response.errorCode, response.acquisitionLockTimeoutMs) = (outcome.code, outcome.lockMilliseconds)
        let topics = outcome.parts.map { part in
            ShareFetchResponse.ShareFetchableTopicResponse { ($0.topicId, $0.partitions) = (part.key.topicId, [data(part)]) }
        }
        response.responses.append(topics, by: \.topicId) { $0.partitions += $1.partitions }
        response.nodeEndpoints = call.endpoints(of: outcome.parts.compactMap { $0.leader?.id.rawValue })
        let delay = call.recordDelivery(outcome.parts.lazy.flatMap(\.pieces).reduce(0) { $0 + $1.count })
        response.throttleTimeMs = Int32(clamping: delay.wholeMilliseconds)
        call.answer(response)
    }

    private static func data(_ part: ShareOutcome.Part) -> ShareFetchResponse.PartitionData {
        ShareFetchResponse.PartitionData {
            ($0.partitionIndex, $0.errorCode, $0.currentLeader) = (part.key.partition, part.code, part.currentLeader())
            ($0.acknowledgeErrorCode, $0.acknowledgeErrorMessage) = (part.acknowledged?.code ?? .none, part.acknowledged?.message)
            $0.records = part.pieces.isEmpty ? .bytes(.empty) : .pieces(part.pieces)
            $0.acquiredRecords = part.ranges.map { range in
                ShareFetchResponse.AcquiredRecords {
                    ($0.firstOffset, $0.lastOffset, $0.deliveryCount) = (range.first, range.last, range.deliveryCount)
                }
            }
        }
    }
}

enum ShareAcknowledgeHandler {
    static func handle(_ request: ShareAcknowledgeRequest, _ call: Call) {
        func refuse(_ code: ErrorCode) { call.answer(ShareAcknowledgeResponse { $0.errorCode = code }) }
        guard call.shard.shares.isServed else { return refuse(.unsupportedVersion) }
        guard let client = ShareClient(request.groupId, request.memberId, call) else { return refuse(.invalidRequest) }
        let step = ShareRequest(client, epoch: request.shareSessionEpoch, acknowledgements: request.acknowledgements)
        client.submit(call) { call.shard.shares.acknowledge(step) { respond($0, call) } }
    }

    private static func respond(_ outcome: ShareOutcome, _ call: Call) {
        var response = ShareAcknowledgeResponse()
        (response.errorCode, response.acquisitionLockTimeoutMs) = (outcome.code, outcome.lockMilliseconds)
        for part in outcome.parts {
            if response.responses.last?.topicId != part.key.topicId {
                response.responses.append(ShareAcknowledgeResponse.ShareAcknowledgeTopicResponse { $0.topicId = part.key.topicId })
            }
            response.responses[response.responses.count - 1].partitions.append(
                ShareAcknowledgeResponse.PartitionData {
                    ($0.partitionIndex, $0.currentLeader) = (part.key.partition, part.currentLeader())
                    ($0.errorCode, $0.errorMessage) = (part.acknowledged?.code ?? .none, part.acknowledged?.message)
                })
        }
        response.nodeEndpoints = call.endpoints(of: outcome.parts.compactMap { $0.leader?.id.rawValue })
        call.answer(response)
    }
}

extension ShareClient {
    /// Nil if the request does not name the member.
    fileprivate init?(_ groupId: String?, _ memberId: String?, _ call: Call) {
        guard let groupId, !groupId.isEmpty, let memberId, !memberId.isEmpty else { return nil }
        self.init(groupId: groupId, memberId: memberId, connection: call.connectionNumber, subject: call.access?.subject)
    }

    /// Runs `send`, which gives the request of `call` to the group. The group learns when the connection ends, and when the node stops.
    fileprivate func submit(_ call: Call, _ send: () -> Void) {
        let shares = call.shard.shares
        guard call.atEndOfConnection("share:" + groupId, { shares.endConnection(of: self) }) else {
            return call.fail("the connection has members of too many share groups: use further connections")
        }
        send()
        call.park { if $0 == .nodeStopping { shares.finishFetches(of: self) } }
    }
}

extension ShareOutcome.Part {
    /// Has -1 if the response names no leader: some clients take 0 for a broker.
    fileprivate func currentLeader<Leader: CurrentLeader>() -> Leader {
        Leader { ($0.leaderId, $0.leaderEpoch) = (leader?.id.rawValue ?? -1, leader?.epoch.rawValue ?? -1) }
    }
}

/// A range of records with one acknowledgement for all, or one for each.
protocol AcknowledgementRange {
    var firstOffset: Int64 { get }
    var lastOffset: Int64 { get }
    var acknowledgeTypes: [Int8] { get }
}

extension ShareFetchRequest.AcknowledgementBatch: AcknowledgementRange {}
extension ShareAcknowledgeRequest.AcknowledgementBatch: AcknowledgementRange {}

extension PartitionAcknowledgements {
    /// Ranges are in order. Only a request `isRenewal` can renew locks.
    fileprivate init(_ key: TopicIdPartition, _ ranges: [some AcknowledgementRange], isRenewal: Bool) {
        var acknowledgements: [ShareAcknowledgement] = []
        var previous: Int64 = 0
        let isValid = ranges.allSatisfy { range in
            defer { previous = range.lastOffset }
            return range.firstOffset >= previous && range.lastOffset >= range.firstOffset && range.lastOffset < .max
                && PartitionAcknowledgements.add(range, isRenewal: isRenewal, to: &acknowledgements)
        }
        self.init(key, isValid ? acknowledgements : nil)
    }

    private static func add(
        _ range: some AcknowledgementRange, isRenewal: Bool, to acknowledgements: inout [ShareAcknowledgement]
    ) -> Bool {
        let types = range.acknowledgeTypes
        guard types.count == 1 || Int64(types.count) - 1 == range.lastOffset - range.firstOffset else { return false }
        for (index, value) in types.enumerated() {
            guard let type = AcknowledgeType(rawValue: value), type != .renew || isRenewal else { return false }
            let first = range.firstOffset + Int64(index)
            let last = types.count == 1 ? range.lastOffset : first
            if index > 0, acknowledgements.last?.type == type {
                acknowledgements[acknowledgements.count - 1].last = last
            } else {
                acknowledgements.append(ShareAcknowledgement(first: first, last: last, type))
            }
        }
        return !types.isEmpty
    }
}

extension ShareFetchRequest {
    func demand(bytesMax: Int) -> ShareDemand {
        var demand = ShareDemand()
        demand.added = topics.flatMap { topic in topic.partitions.map { TopicIdPartition(topic.topicId, $0.partitionIndex) } }
        demand.removed = Set(forgottenTopicsData.flatMap { topic in topic.partitions.map { TopicIdPartition(topic.topicId, $0) } })
        (demand.isRenewal, demand.wait) = (isRenewAck, .milliseconds(Int64(max(0, maxWaitMs))))
        (demand.bytesMin, demand.bytesMax) = (Int(minBytes), min(Int(max(0, maxBytes)), bytesMax))
        (demand.recordsMax, demand.batchSize, demand.isExact) = (
            Int(max(0, maxRecords)), max(1, Int(batchSize)), shareAcquireMode == 1
        )
        return demand
    }

    var acknowledgements: [PartitionAcknowledgements] {
        topics.flatMap { topic in
            topic.partitions.filter { !$0.acknowledgementBatches.isEmpty }.map {
                let partition = TopicIdPartition(topic.topicId, $0.partitionIndex)
                return PartitionAcknowledgements(partition, $0.acknowledgementBatches, isRenewal: isRenewAck)
            }
        }
    }

    /// Whether a request that renews locks asks for records, too, which it must not.
    var isContradictory: Bool { isRenewAck && (maxBytes != 0 || minBytes != 0 || maxRecords != 0 || maxWaitMs != 0) }
}

extension ShareAcknowledgeRequest {
    var acknowledgements: [PartitionAcknowledgements] {
        topics.flatMap { topic in
            topic.partitions.map {
                let partition = TopicIdPartition(topic.topicId, $0.partitionIndex)
                return PartitionAcknowledgements(partition, $0.acknowledgementBatches, isRenewal: isRenewAck)
            }
        }
    }
}
