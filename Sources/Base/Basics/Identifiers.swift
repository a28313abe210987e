// Strongly typed offsets, epochs and IDs.
//
// On the wire these are all plain integers. Distinct types let the compiler catch code that mixes them up.

/// The position of a record in a partition, counted from 0.
@frozen
public struct Offset: Hashable, Comparable, Sendable, CustomStringConvertible {
    public var rawValue: Int64

    @inlinable public init(_ rawValue: Int64) { self.rawValue = rawValue }

    public static let zero = Offset(0)
    /// The protocol's sentinel for "no offset".
    public static let none = Offset(-1)

    @inlinable public static func < (left: Offset, right: Offset) -> Bool { left.rawValue < right.rawValue }
    @inlinable public static func + (left: Offset, right: Int64) -> Offset { Offset(left.rawValue + right) }
    @inlinable public static func - (left: Offset, right: Offset) -> Int64 { left.rawValue - right.rawValue }

    public var description: String { String(rawValue) }
}

/// The epoch of a partition leader or quorum leader. It increases with each election.
@frozen
public struct LeaderEpoch: Hashable, Comparable, Sendable, CustomStringConvertible {
    public var rawValue: Int32

    @inlinable public init(_ rawValue: Int32) { self.rawValue = rawValue }

    /// The protocol's sentinel for an unknown epoch.
    public static let none = LeaderEpoch(-1)

    @inlinable public static func < (left: LeaderEpoch, right: LeaderEpoch) -> Bool { left.rawValue < right.rawValue }

    public var description: String { String(rawValue) }
}

/// The ID of a node, which can be a broker, a controller, or both.
@frozen
public struct NodeId: Hashable, Comparable, Sendable, CustomStringConvertible {
    public var rawValue: Int32

    @inlinable public init(_ rawValue: Int32) { self.rawValue = rawValue }

    /// The protocol's sentinel for "no node".
    public static let none = NodeId(-1)

    @inlinable public static func < (left: NodeId, right: NodeId) -> Bool { left.rawValue < right.rawValue }

    public var description: String { String(rawValue) }
}

/// A partition identified by topic name and partition index.
public struct TopicPartition: Hashable, Comparable, Sendable, CustomStringConvertible {
    public var topic: String
    public var partition: Int32

    public init(_ topic: String, _ partition: Int32) {
        self.topic = topic
        self.partition = partition
    }

    public static func < (left: TopicPartition, right: TopicPartition) -> Bool {
        (left.topic, left.partition) < (right.topic, right.partition)
    }

    /// `topic-partition`, which is also the name of the partition directory.
    public var description: String { "\(topic)-\(partition)" }
}

/// A partition identified by topic ID and partition index.
package struct TopicIdPartition: Hashable, Comparable, Sendable {
    package var topicId: Uuid
    package var partition: Int32

    package init(_ topicId: Uuid, partition: Int32) {
        self.topicId = topicId
        self.partition = partition
    }

    package static func < (left: TopicIdPartition, right: TopicIdPartition) -> Bool {
        (left.topicId, left.partition) < (right.topicId, right.partition)
    }
}

extension FixedWidthInteger where Self: SignedInteger {
    /// Nil for a negative number, which means "absent" in Kafka messages and records.
    package var ifNotNegative: Self? { self < 0 ? nil : self }
}
