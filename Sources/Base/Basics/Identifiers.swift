// Typed numbers of the log and of the cluster.
//
// On the wire offsets, epochs and ids are all integers. With a type for each, the compiler finds code that mixes them.

/// The position of a record in a partition, counted from 0.
@frozen
public struct Offset: Hashable, Comparable, Sendable, CustomStringConvertible {
    public var rawValue: Int64

    @inlinable public init(_ rawValue: Int64) { self.rawValue = rawValue }

    public static let zero = Offset(0)
    /// The value of the protocol for "no offset".
    public static let none = Offset(-1)

    @inlinable public static func < (left: Offset, right: Offset) -> Bool { left.rawValue < right.rawValue }
    @inlinable public static func + (left: Offset, right: Int64) -> Offset { Offset(left.rawValue + right) }
    @inlinable public static func - (left: Offset, right: Offset) -> Int64 { left.rawValue - right.rawValue }

    public var description: String { String(rawValue) }
}

/// The epoch of a partition's leader, or of a quorum's leader; rises with each election.
@frozen
public struct LeaderEpoch: Hashable, Comparable, Sendable, CustomStringConvertible {
    public var rawValue: Int32

    @inlinable public init(_ rawValue: Int32) { self.rawValue = rawValue }

    /// The value of the protocol for an unknown epoch.
    public static let none = LeaderEpoch(-1)

    @inlinable public static func < (left: LeaderEpoch, right: LeaderEpoch) -> Bool { left.rawValue < right.rawValue }

    public var description: String { String(rawValue) }
}

/// The id of a node: a broker, a controller, or both.
@frozen
public struct NodeId: Hashable, Comparable, Sendable, CustomStringConvertible {
    public var rawValue: Int32

    @inlinable public init(_ rawValue: Int32) { self.rawValue = rawValue }

    /// The value of the protocol for "no node".
    public static let none = NodeId(-1)

    @inlinable public static func < (left: NodeId, right: NodeId) -> Bool { left.rawValue < right.rawValue }

    public var description: String { String(rawValue) }
}

/// A topic by name and a partition of it by number.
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

/// One partition of a topic, by the id of the topic.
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
    /// Nil for a negative number, which stands for nothing in messages and records.
    package var ifNotNegative: Self? { self < 0 ? nil : self }
}
