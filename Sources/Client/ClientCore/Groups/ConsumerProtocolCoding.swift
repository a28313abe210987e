// Encodes the subscriptions and assignments that classic group members exchange through the coordinator as opaque
// bytes. Each has a version prefix. An unknown version is decoded as the newest known version (KIP-429).

package import Basics
package import Bytes
import KafkaProtocol

extension Message {
    /// Encodes the message with a version prefix.
    func prefixed(version: Int16) -> ByteSlice {
        var writer = ByteWriter(capacity: 2 + encodedSize(version: version))
        writer.writeInteger(version)
        write(to: &writer, version: version)
        return writer.finishSlice()
    }

    /// Decodes a version-prefixed message.
    package init(prefixed bytes: ByteSlice) throws(DecodeError) {
        var reader = ByteReader(bytes)
        let version = try reader.readInteger(Int16.self, "Version")
        try self.init(from: &reader, version: max(0, min(version, Self.versions.upperBound)))
    }
}

extension ConsumerProtocolAssignment {
    init(_ partitions: [Basics.TopicPartition]) {
        self.init()
        assignedPartitions = byTopic(partitions).map { topic, numbers in
            TopicPartition {
                $0.topic = topic
                $0.partitions = numbers
            }
        }
    }

    package var flattened: [Basics.TopicPartition] {
        assignedPartitions.flatMap { topic in topic.partitions.map { Basics.TopicPartition(topic.topic, $0) } }
    }
}

extension ConsumerProtocolSubscription {
    var owned: [Basics.TopicPartition] {
        ownedPartitions.flatMap { topic in topic.partitions.map { Basics.TopicPartition(topic.topic, $0) } }
    }

    static func owning(_ partitions: [Basics.TopicPartition]) -> [TopicPartition] {
        byTopic(partitions).map { topic, numbers in
            TopicPartition {
                $0.topic = topic
                $0.partitions = numbers
            }
        }
    }
}
