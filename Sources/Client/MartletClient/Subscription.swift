// Connects a manually assigned `Consumer` on the event loop to the consuming task. The consumer closes when the
// subscription is deallocated.

import Basics
import ClientCore
import Reactor
import Synchronization

/// A partition with its start offset and optional exclusive stop offset.
struct Assignment: Sendable {
    var partition: TopicPartition
    var from: Offset
    var stop: Offset?
}

/// A consumer on the event loop and the queue of its records.
final class Subscription: Sendable {
    let inbox = BlockingQueue<FetchedRecords, ClusterError>()
    private let unfinished: Mutex<Set<TopicPartition>>
    private let stops: [TopicPartition: Offset]
    private let cluster: Cluster
    private let consumer: Confined<Consumer>

    private init(_ cluster: Cluster, consumer: Confined<Consumer>, assignment: [Assignment]) {
        self.cluster = cluster
        self.consumer = consumer
        unfinished = Mutex(Set(assignment.map(\.partition)))
        stops = Dictionary(assignment.compactMap { item in item.stop.map { (item.partition, $0) } }) { first, _ in first
        }
        if assignment.isEmpty { inbox.finish() }
    }

    static func begin(
        _ cluster: Cluster, settings: ConsumerSettings, assignment: [Assignment]
    ) async -> Subscription {
        await cluster.loop.value { done in
            let consumer = Consumer(cluster.client.value, settings: settings)
            let subscription = Subscription(
                cluster, consumer: Confined(consumer, to: cluster.loop), assignment: assignment)
            consumer.onEvent = { [weak subscription] event in subscription?.handleEvent(event) }
            for item in assignment { consumer.assign(item.partition, from: item.from, stop: item.stop) }
            done(subscription)
        }
    }

    deinit {
        let consumer = consumer
        cluster.loop.post { consumer.value.close() }
    }

    private func handleEvent(_ event: Consumer.Event) {
        switch event {
        case .records(let records):
            inbox.put(records)
            if let stop = stops[records.partition], records.next >= stop { finish(records.partition) }
        case .end(let partition, _): if stops[partition] != nil { finish(partition) }
        case .reset: break
        case .failed(_, let error): inbox.finish(ClusterError(error))
        }
    }

    private func finish(_ partition: TopicPartition) {
        let isLast = unfinished.withLock { partitions in
            partitions.remove(partition)
            return partitions.isEmpty
        }
        if isLast { inbox.finish() }
    }

    func release(_ records: FetchedRecords) {
        let consumer = consumer
        cluster.loop.post { consumer.value.release(records) }
    }

    func stop(of partition: TopicPartition) -> Offset? { stops[partition] }
}
