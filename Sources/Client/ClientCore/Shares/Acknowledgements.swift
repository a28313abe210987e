// Acknowledgements in the form that ShareFetch and ShareAcknowledge use: offset ranges with one acknowledgement type
// each.

import Basics
import KafkaProtocol

/// How a member acknowledges an acquired record.
package enum AcknowledgementType: Int8, Hashable, Sendable, CaseIterable {
    /// The offset has no deliverable record.
    case gap = 0
    /// The record is processed.
    case accept = 1
    /// Makes the record available for redelivery to any member.
    case release = 2
    /// The record cannot be processed. It is dead-lettered if the group has a dead-letter topic.
    case reject = 3
    /// Renews the acquisition lock because the member is still processing the record.
    case renew = 4
}

/// Identifies a partition in share group requests. The topic ID distinguishes a re-created topic from its predecessor.
struct ShareTopicPartition: Hashable, Comparable {
    var topicId: Uuid
    var name: TopicPartition

    static func < (left: ShareTopicPartition, right: ShareTopicPartition) -> Bool { left.name < right.name }
}

/// Acknowledgements of one partition.
struct Acknowledgements {
    struct Batch: Hashable {
        var offsets: ClosedRange<Int64>
        var type: AcknowledgementType
    }

    private var batches: [Batch] = []

    var isEmpty: Bool { batches.isEmpty }
    var count: Int { batches.reduce(0) { $0 + $1.offsets.count } }

    mutating func add(_ offsets: ClosedRange<Int64>, type: AcknowledgementType) {
        if let last = batches.last, last.type == type, last.offsets.upperBound + 1 == offsets.lowerBound {
            batches[batches.count - 1].offsets = last.offsets.lowerBound...offsets.upperBound
        } else {
            batches.append(Batch(offsets: offsets, type: type))
        }
    }

    /// The batches in offset order, as brokers require, with adjacent batches of the same type merged.
    var coalesced: [Batch] {
        var joined = Acknowledgements()
        for batch in batches.sorted(by: { $0.offsets.lowerBound < $1.offsets.lowerBound }) {
            joined.add(batch.offsets, type: batch.type)
        }
        return joined.batches
    }
}

// MARK: Requests

/// The parts that ShareFetch and ShareAcknowledge have in common.
protocol AcknowledgedTopic: WireStruct {
    associatedtype Partition: AcknowledgedPartition
    var topicId: Uuid { get set }
    var partitions: [Partition] { get set }
}

protocol AcknowledgedPartition: WireStruct {
    associatedtype Range: AcknowledgedRange
    var partitionIndex: Int32 { get set }
    var acknowledgementBatches: [Range] { get set }
}

protocol AcknowledgedRange: WireStruct {
    var firstOffset: Int64 { get set }
    var lastOffset: Int64 { get set }
    var acknowledgeTypes: [Int8] { get set }
}

extension ShareFetchRequest.FetchTopic: AcknowledgedTopic {}
extension ShareFetchRequest.FetchPartition: AcknowledgedPartition {}
extension ShareFetchRequest.AcknowledgementBatch: AcknowledgedRange {}
extension ShareAcknowledgeRequest.AcknowledgeTopic: AcknowledgedTopic {}
extension ShareAcknowledgeRequest.AcknowledgePartition: AcknowledgedPartition {}
extension ShareAcknowledgeRequest.AcknowledgementBatch: AcknowledgedRange {}

extension [ShareTopicPartition: Acknowledgements] {
    /// Groups the entries by topic in sorted order, so that requests are deterministic.
    func requestTopics<Topic: AcknowledgedTopic>() -> [Topic] {
        var topics: [Topic] = []
        for (partition, acknowledgements) in sorted(by: { $0.key < $1.key }) {
            if topics.last?.topicId != partition.topicId { topics.append(Topic { $0.topicId = partition.topicId }) }
            topics[topics.count - 1].partitions.append(
                Topic.Partition {
                    $0.partitionIndex = partition.name.partition
                    $0.acknowledgementBatches = acknowledgements.coalesced.map { batch in
                        Topic.Partition.Range {
                            $0.firstOffset = batch.offsets.lowerBound
                            $0.lastOffset = batch.offsets.upperBound
                            $0.acknowledgeTypes = [batch.type.rawValue]
                        }
                    }
                })
        }
        return topics
    }
}
