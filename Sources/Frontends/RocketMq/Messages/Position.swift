// The number by which clients refer to a stored message. RocketMQ uses its position in the commit log, so a request need
// not name the topic.
//
//     zero (1 bit) | retry topic (1) | hash of the topic ID (12) | partition (10) | offset (40)

import Basics

struct Position: Sendable {
    private static let offsetMask: Int64 = (1 << 40) - 1

    let rawValue: Int64

    init(rawValue: Int64) { self.rawValue = rawValue }

    /// An offset that does not fit yields a position at which no message is found.
    init(_ partition: TopicIdPartition, offset: Offset, isRetry: Bool) {
        rawValue =
            (isRetry ? 1 << 62 : 0) | Position.hash(of: partition.topicId) << 50 | Int64(partition.partition) << 40
            | (offset == .none ? Position.offsetMask : min(offset.rawValue, Position.offsetMask))
    }

    private static func hash(of topicId: Uuid) -> Int64 { Int64(truncatingIfNeeded: topicId.low & 0xfff) }

    var isRetry: Bool { rawValue >> 62 & 1 == 1 }
    var partition: Int32 { Int32(truncatingIfNeeded: rawValue >> 40 & 0x3ff) }
    /// Nil if the message had no offset that fits.
    var offset: Offset? {
        rawValue & Position.offsetMask == Position.offsetMask ? nil : Offset(rawValue & Position.offsetMask)
    }

    /// Different topics can match the same position.
    func matches(_ topicId: Uuid) -> Bool { rawValue >= 0 && rawValue >> 50 & 0xfff == Position.hash(of: topicId) }
}
