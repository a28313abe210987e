// What ShareFetch and ShareAcknowledge have in common: topics with partitions, and acknowledgements of ranges of records.

import Basics
import Shares
import WireProtocol

/// The acknowledgements of the records of one partition.
struct PartitionAcknowledgements: Sendable {
    var key: TopicIdPartition
    /// Nil if the request is malformed here.
    var list: [ShareAcknowledgement]?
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
    init(_ key: TopicIdPartition, _ ranges: [some AcknowledgementRange], isRenewal: Bool) {
        self.key = key
        var acknowledgements: [ShareAcknowledgement] = []
        var previous: Int64 = 0
        for range in ranges {
            guard range.firstOffset >= previous, range.lastOffset >= range.firstOffset, range.lastOffset < .max else { return }
            guard PartitionAcknowledgements.add(range, isRenewal: isRenewal, to: &acknowledgements) else { return }
            previous = range.lastOffset
        }
        list = acknowledgements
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
    var namedPartitions: [TopicIdPartition] {
        topics.flatMap { topic in topic.partitions.map { TopicIdPartition(topic.topicId, $0.partitionIndex) } }
    }

    var forgottenPartitions: Set<TopicIdPartition> {
        Set(forgottenTopicsData.flatMap { topic in topic.partitions.map { TopicIdPartition(topic.topicId, $0) } })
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
