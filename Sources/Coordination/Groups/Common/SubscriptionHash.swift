// The metadata hash of a group's subscribed topics (KIP-1101). It changes, triggering a new assignment, when a topic is
// created or deleted, gains partitions, or has replicas move to other racks.
//
// The hash matches Kafka's, so a group does not rebalance when it migrates between the two. A topic hash covers these
// bytes:
//
//   0 | id (high, low) | name (UTF-16 units, then their number) | partitions (int32)
//   and for each partition: number (int32) | for each replica's rack, sorted: length (int32) | rack, as the name
//
// All integers are little-endian. The group hash covers the topic hashes in name order, and is 0 if there are no
// topics.

import Basics
package import ClusterImage

package enum SubscriptionHash {
    /// Returns the hash of the existing topics among `names`.
    package static func of(_ names: some Sequence<String>, in image: ClusterImage) -> Int64 {
        var bytes: [UInt8] = []
        // Java orders strings by their UTF-16 units; topic names are ASCII, where all orders are the same.
        for name in names.sorted() {
            guard let topic = image.topic(named: name) else { continue }
            append(hash(topic, image: image), to: &bytes)
        }
        return bytes.isEmpty ? 0 : Int64(bitPattern: Xxh3.hash(bytes))
    }

    private static func hash(_ topic: TopicImage, image: ClusterImage) -> UInt64 {
        var bytes: [UInt8] = [0]
        append(topic.id.high, to: &bytes)
        append(topic.id.low, to: &bytes)
        append(topic.name, to: &bytes)
        append(UInt32(truncatingIfNeeded: topic.partitions.count), to: &bytes)
        for index in 0..<Int32(clamping: topic.partitions.count) {
            append(UInt32(truncatingIfNeeded: index), to: &bytes)
            let replicas = topic.partitions[index]?.replicas ?? []
            for rack in replicas.compactMap({ image.brokers[$0]?.rack }).sorted() {
                append(UInt32(truncatingIfNeeded: rack.utf16.count), to: &bytes)
                append(rack, to: &bytes)
            }
        }
        return Xxh3.hash(bytes)
    }

    private static func append(_ text: String, to bytes: inout [UInt8]) {
        for unit in text.utf16 { append(unit, to: &bytes) }
        append(UInt32(truncatingIfNeeded: text.utf16.count), to: &bytes)
    }

    private static func append(_ value: some FixedWidthInteger & UnsignedInteger, to bytes: inout [UInt8]) {
        for shift in stride(from: 0, to: value.bitWidth, by: 8) {
            bytes.append(UInt8(truncatingIfNeeded: value >> shift))
        }
    }
}
