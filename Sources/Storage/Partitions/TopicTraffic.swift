// What clients write to and read from the topics of a node. Names come from clients, so the number of topics with
// counts of their own has a limit.

import Synchronization

/// Counts of one topic since the start of the node. Any thread may call.
package final class TopicTraffic: Sendable {
    private let receivedBytes = Atomic(0)
    private let receivedRecords = Atomic(0)
    private let sentBytes = Atomic(0)
    private let appends = Atomic(0)
    private let failedAppends = Atomic(0)
    private let fetches = Atomic(0)
    private let failedFetches = Atomic(0)
    private let droppedDuplicates = Atomic(0)
    private let forgottenIds = Atomic(0)

    package init() {}

    package struct Counts: Hashable, Sendable {
        package var receivedBytes: Int
        package var receivedRecords: Int
        package var sentBytes: Int
        /// Partitions in requests of producers and consumers, and those that got an error.
        package var appends: Int
        package var failedAppends: Int
        package var fetches: Int
        package var failedFetches: Int
        /// Records that were not stored since their ids were known, and ids that were forgotten within their window.
        package var droppedDuplicates: Int
        package var forgottenIds: Int
    }

    package var counts: Counts {
        Counts(
            receivedBytes: receivedBytes.load(ordering: .relaxed),
            receivedRecords: receivedRecords.load(ordering: .relaxed),
            sentBytes: sentBytes.load(ordering: .relaxed), appends: appends.load(ordering: .relaxed),
            failedAppends: failedAppends.load(ordering: .relaxed), fetches: fetches.load(ordering: .relaxed),
            failedFetches: failedFetches.load(ordering: .relaxed),
            droppedDuplicates: droppedDuplicates.load(ordering: .relaxed),
            forgottenIds: forgottenIds.load(ordering: .relaxed))
    }

    func received(_ byteCount: Int, records: Int, appends count: Int) {
        appends.add(count, ordering: .relaxed)
        receivedBytes.add(byteCount, ordering: .relaxed)
        receivedRecords.add(records, ordering: .relaxed)
    }

    func dropped(copies count: Int) { droppedDuplicates.add(count, ordering: .relaxed) }

    func forgot(ids count: Int) { forgottenIds.add(count, ordering: .relaxed) }

    /// Counts an append for which a producer gets an error.
    package func failedAppend() { failedAppends.add(1, ordering: .relaxed) }

    /// Counts a read of a partition for a consumer, with its bytes, or with an error.
    package func fetched(_ byteCount: Int, hasFailed: Bool) {
        fetches.add(1, ordering: .relaxed)
        if byteCount > 0 { sentBytes.add(byteCount, ordering: .relaxed) }
        if hasFailed { failedFetches.add(1, ordering: .relaxed) }
    }
}

/// The traffic of all topics of a node. The counts of a topic stay when it is deleted, so that no sum falls.
package final class TrafficTable: Sendable {
    /// Topics that come later share one count.
    private static let maxTopics = 1000
    private static let others = "other"

    private let topics = Mutex<[String: TopicTraffic]>([:])

    package init() {}

    package func traffic(of topic: String) -> TopicTraffic {
        topics.withLock { topics in
            let name = topics[topic] != nil || topics.count < TrafficTable.maxTopics ? topic : TrafficTable.others
            if let known = topics[name] { return known }
            let created = TopicTraffic()
            topics[name] = created
            return created
        }
    }

    /// The counts of all topics, sorted by name.
    package var all: [(topic: String, counts: TopicTraffic.Counts)] {
        topics.withLock { $0 }.map { (topic: $0.key, counts: $0.value.counts) }.sorted { $0.topic < $1.topic }
    }
}
