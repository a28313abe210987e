// Groups partitions by topic, the layout that most Kafka requests use.

package import Basics

/// The partition numbers of each topic, sorted.
package func byTopic(_ partitions: [TopicPartition]) -> [(topic: String, numbers: [Int32])] {
    byTopic(partitions.sorted().map { ($0, ()) }).map { ($0.name, $0.items.map(\.number)) }
}

/// Groups items by topic, preserving their order. Topics are in order of first appearance.
package func byTopic<Item>(_ items: [(TopicPartition, Item)]) -> [(name: String, items: [(number: Int32, item: Item)])]
{
    var positions: [String: Int] = [:]
    var topics: [(name: String, items: [(number: Int32, item: Item)])] = []
    for (partition, item) in items {
        let position = positions[partition.topic] ?? topics.count
        if position == topics.count {
            positions[partition.topic] = position
            topics.append((partition.topic, []))
        }
        topics[position].items.append((partition.partition, item))
    }
    return topics
}
