// The acknowledgements of acquired records as ShareFetch and ShareAcknowledge have them: ranges of offsets with one
// type each.

import Basics
import KafkaProtocol

/// How a member acknowledges an acquired record.
package enum AcknowledgementType: Int8, Hashable, Sendable, CaseIterable {
    /// The offset has no record that a reader could get.
    case gap = 0
    /// The record is processed.
    case accept = 1
    /// Makes the record available for redelivery to any member.
    case release = 2
    /// The record cannot be processed. It is dead-lettered if the group has a dead-letter topic.
    case reject = 3
    /// The member still works on the record, and gets a new lock.
    case renew = 4
}

/// A partition in requests of a share group. The id tells a topic from a later one with the same name.
struct SharedPartition: Hashable, Comparable {
    var topicId: Uuid
    var name: TopicPartition

    static func < (left: SharedPartition, right: SharedPartition) -> Bool { left.name < right.name }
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
    var inOrder: [Batch] {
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

extension [SharedPartition: Acknowledgements] {
    /// The entries by topic, sorted, so that equal acknowledgements make equal requests.
    func requestTopics<Topic: AcknowledgedTopic>() -> [Topic] {
        var topics: [Topic] = []
        for (partition, acknowledgements) in sorted(by: { $0.key < $1.key }) {
            if topics.last?.topicId != partition.topicId { topics.append(Topic { $0.topicId = partition.topicId }) }
            topics[topics.count - 1].partitions.append(
                Topic.Partition {
                    $0.partitionIndex = partition.name.partition
                    $0.acknowledgementBatches = acknowledgements.inOrder.map { batch in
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
