// The throttled replicas of a topic: `leader.replication.throttled.replicas` and
// `follower.replication.throttled.replicas` (KIP-73). The value is `*` for all, or a list
// `partition:broker,partition:broker,…`.

/// A set of a topic's replicas, identified by partition and broker.
package struct ThrottledReplicas: Hashable, Sendable {
    private struct Entry: Hashable, Sendable {
        var partition: Int32
        var broker: Int32
    }

    private var isWildcard = false
    private var entries: [Entry] = []

    /// Creates an empty set.
    package init() {}

    /// Returns nil if the text is invalid.
    package init?(_ text: String) {
        let text = trimmed(text)
        isWildcard = text == "*"
        guard !isWildcard, !text.isEmpty else { return }
        for item in text.split(separator: ",", omittingEmptySubsequences: false) {
            let parts = trimmed(item).split(separator: ":", omittingEmptySubsequences: false)
            guard parts.count == 2, let partition = Int32(parts[0]), let broker = Int32(parts[1]), partition >= 0,
                broker >= 0
            else { return nil }
            entries.append(Entry(partition: partition, broker: broker))
        }
    }

    package func includes(broker: Int32) -> Bool { isWildcard || entries.contains { $0.broker == broker } }

    package func contains(partition: Int32, broker: Int32) -> Bool {
        isWildcard || (!entries.isEmpty && entries.contains(Entry(partition: partition, broker: broker)))
    }
}
