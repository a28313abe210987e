// Delayed records on their way to a waiting log: where they go, and on which day.

package import Basics
import Configuration
package import Records

/// Where delayed records go when they are due.
package struct DelayTarget: Hashable, Comparable, Sendable {
    package let id: Uuid
    /// Of the topic `id`; negative if that is the id of an exchange of AMQP.
    package let partition: Int32

    package init(_ id: Uuid, partition: Int32) { (self.id, self.partition) = (id, partition) }
    package init(exchange id: Uuid) { self.init(id, partition: -1) }

    package var isExchange: Bool { partition < 0 }

    package static func < (left: DelayTarget, right: DelayTarget) -> Bool {
        (left.id, left.partition) < (right.id, right.partition)
    }
}

/// A day of UTC. The records that are due on it have one topic.
package struct DueDay: Hashable, Comparable, Sendable {
    private static let length: Int64 = 86_400_000
    /// A record that is due for so many milliseconds when it comes does not wait. One that is due for less may be in a waiting log already,
    /// from an earlier attempt of its producer.
    package static let overdueMax: Int64 = 3_600_000

    package let start: Timestamp

    package init(of time: Timestamp) { start = Timestamp(milliseconds: max(0, time.milliseconds) / DueDay.length * DueDay.length) }

    package var end: Timestamp { Timestamp(milliseconds: start.milliseconds + DueDay.length) }
    /// Such as 2026-11-21.
    package var text: String { String(TimeExpression.text(start).prefix(10)) }
    package var topic: String { TopicName.delayedPrefix + text }

    package static func < (left: DueDay, right: DueDay) -> Bool { left.start < right.start }
}

/// Records of one sender for one target, which are due on the same day.
package struct Parcel: Sendable {
    /// Without compression.
    package static let bytesMax = 64 << 20

    package let target: DelayTarget
    /// The metadata have the target below this offset.
    package let knownAt: Offset
    /// The clock of the sender.
    package let sentAt: Timestamp
    /// Their timestamps say when they are due. The producer id, epoch and sequence of the batch name the parcel: a waiting log takes it once.
    package let records: RecordBatch

    package init(_ records: RecordBatch, for target: DelayTarget, knownAt: Offset, sentAt: Timestamp) {
        (self.records, self.target, self.knownAt, self.sentAt) = (records, target, knownAt, sentAt)
    }

    package var day: DueDay { DueDay(of: records.header.baseTimestamp) }
}
