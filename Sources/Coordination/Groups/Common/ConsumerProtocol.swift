// The embedded protocol of classic consumers: subscriptions and assignments (KIP-429, KIP-792, KIP-881). In a classic
// group the coordinator only passes the bytes on; in a consumer group it decodes and encodes them.
//
//   version (int16) | fields of that version
//
// Each version begins with the fields of the one before, so an unknown newer version is decoded as the newest known
// one.

import Basics
import Bytes
import ClusterImage
import KafkaProtocol

enum ConsumerProtocol {
    /// The protocol type of all consumers.
    static let type = "consumer"

    static func version(of bytes: ByteSlice) -> Int16? {
        var reader = ByteReader(bytes)
        guard let version = try? reader.readInteger(Int16.self, "Version"), version >= 0 else { return nil }
        return min(version, ConsumerProtocolSubscription.versions.upperBound)
    }

    /// Nil if the bytes cannot be decoded.
    static func subscription(_ bytes: ByteSlice) -> ConsumerProtocolSubscription? { decode(bytes) }
    static func assignment(_ bytes: ByteSlice) -> ConsumerProtocolAssignment? { decode(bytes) }

    /// The topics of a subscription. As in Kafka, only the version 0 fields are decoded, so malformed later fields do
    /// not hide the topics.
    static func topics(_ bytes: ByteSlice) -> [String]? {
        var reader = ByteReader(bytes)
        guard let version = try? reader.readInteger(Int16.self, "Version"), version >= 0 else { return nil }
        return try? ConsumerProtocolSubscription(from: &reader, version: 0).topics
    }

    private static func decode<Data: Message>(_ bytes: ByteSlice) -> Data? {
        var reader = ByteReader(bytes)
        guard let version = try? reader.readInteger(Int16.self, "Version"), version >= 0 else { return nil }
        return try? Data(checking: &reader, version: min(version, Data.versions.upperBound))
    }

    /// Encodes an assignment in `version`, omitting deleted topics.
    static func encode(
        _ target: TopicAssignment, userData: ByteSlice? = nil, version: Int16, image: ClusterImage
    ) -> ByteSlice {
        let named = target.compactMap { id, partitions in
            image.topics[id].map { (name: $0.name, partitions: partitions) }
        }
        let data = ConsumerProtocolAssignment {
            $0.userData = userData
            $0.assignedPartitions = named.sorted { $0.name < $1.name }.map { topic in
                ConsumerProtocolAssignment.TopicPartition {
                    $0.topic = topic.name
                    $0.partitions = topic.partitions
                }
            }
        }
        var writer = ByteWriter(capacity: 2 + data.encodedSize(version: version))
        writer.writeInteger(version)
        data.write(to: &writer, version: version)
        return writer.finishSlice()
    }

    /// The user data that an assignor needs in an empty assignment. Kafka Streams crashes without its task lists: format
    /// version 1, followed by the numbers of active and standby tasks.
    static func emptyUserData(forAssignor name: String?) -> ByteSlice? {
        guard name == "stream" else { return nil }
        var writer = ByteWriter(capacity: 12)
        for field: Int32 in [1, 0, 0] { writer.writeInteger(field) }
        return writer.finishSlice()
    }

    /// Resolves topic names to IDs, omitting unknown topics.
    static func partitions(_ named: [(String, [Int32])], image: ClusterImage) -> TopicAssignment {
        var partitions: TopicAssignment = [:]
        for (name, numbers) in named {
            guard let id = image.topicIds[name], !numbers.isEmpty else { continue }
            partitions[id] = Set(partitions[id] ?? []).union(numbers).sorted()
        }
        return partitions
    }
}
