// What the list of topics and the head of a topic say of its records.

import AdminClient
import Basics
import Client
import Environment
import Reactor

struct TopicFigures {
    /// The number of partitions on a page up to which their records are counted.
    private static let partitionsMax = 2000
    /// The same for the times of records, which brokers have to search.
    private static let timedPartitionsMax = 500
    private static let minute: Int64 = 60_000

    var records: Int64 = 0
    /// Records whose time is in the last minute; nil if nobody has looked.
    var recent: Int64?
    /// The newest time of a record.
    var last: Timestamp?

    /// The figures by topic. Topics that the person must not see are left out; all are where they have too many partitions.
    static func all(_ topics: [TopicInfo], _ person: Person) -> [String: TopicFigures] {
        let partitions = topics.flatMap(\.topicPartitions)
        guard !partitions.isEmpty, partitions.count <= partitionsMax else { return [:] }
        let minuteAgo = Timestamp(milliseconds: SystemClock().wallClock.milliseconds - minute)
        let counted: [OffsetSpec] = [.end, .start]
        let all: [OffsetSpec] = [.end, .start, .time(minuteAgo), .maxTimestamp]
        let wanted = partitions.count <= timedPartitionsMax ? all : counted
        let found = try? person.offsets(partitions.with(wanted))
        var ends: [TopicPartition: Offset] = [:]
        var figures: [String: TopicFigures] = [:]
        for item in found ?? [] where item.error == nil {
            let topic = item.partition.topic
            guard item.spec != .end else {
                ends[item.partition] = item.offset
                continue
            }
            // The end comes first in the answer, as in the question.
            guard let end = ends[item.partition] else { continue }
            switch item.spec {
            case .start: figures[topic, default: TopicFigures()].records += max(0, end - item.offset)
            case .time:
                // Without such a record there is no offset.
                let count = item.offset < .zero ? 0 : max(0, end - item.offset)
                figures[topic, default: TopicFigures()].recent = (figures[topic]?.recent ?? 0) + count
            case .maxTimestamp where item.timestamp.milliseconds >= 0:
                figures[topic, default: TopicFigures()].last = max(figures[topic]?.last ?? item.timestamp, item.timestamp)
            default: continue
            }
        }
        return figures
    }

    /// The bytes on the leaders by topic.
    static func sizes(_ topics: [TopicInfo], _ person: Person) -> [String: Int64] {
        let bytes: [ReplicaSize] = person.call(within: .seconds(3)) { $0.sizes(of: topics, completion: $1) }
        return Dictionary(bytes.map { ($0.partition.topic, $0.bytes) }, uniquingKeysWith: +)
    }
}
