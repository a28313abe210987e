// The subscriptions and assignments that members of classic groups exchange through the coordinator, which does not
// read them. Each begins with its version. A member reads an unknown version as the newest version that it knows
// (KIP-429).

package import Basics
package import Bytes
import KafkaProtocol

extension Message {
    /// Encodes the message after its version.
    func prefixed(version: Int16) -> ByteSlice {
        var writer = ByteWriter(capacity: 2 + encodedSize(version: version))
        writer.writeInteger(version)
        write(to: &writer, version: version)
        return writer.finishSlice()
    }

    /// Decodes a message that follows its version.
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

    package var flat: [Basics.TopicPartition] {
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
