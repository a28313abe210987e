// How many messages of a queue are ready, held, delayed and dead. The commands and the console show it.

import Basics
package import Client

package struct QueueReport: Sendable {
    /// What the names of the topic and the group of a queue begin with, if `martlet queue` has made it.
    package static let prefix = "queue."
    private static let queueKey = "martlet.queue"

    package let topic: String
    /// Nil while the queue has no leader that responds.
    package private(set) var records: ShareRecords?
    package private(set) var letterTopic: String?
    /// Dead letters that were not brought back; nil if the queue keeps none.
    package private(set) var deadCount: Int64?

    package var name: String { QueueReport.name(ofTopic: topic) }
    package var readyCount: Int? { records.map { $0.waiting + $0.available } }

    package static func name(ofTopic topic: String) -> String {
        topic.hasPrefix(prefix) ? String(topic.dropFirst(prefix.count)) : topic
    }

    /// Returns those of `topics` that are queues; of all topics without it.
    package static func queues(among topics: [String]? = nil, _ client: some WaitingClient) throws(ClientError) -> [TopicInfo] {
        let known: [TopicInfo] = try client.ask { admin, done in
            if let topics { admin.describeTopics(topics, completion: done) } else { admin.listTopics(completion: done) }
        }
        var queues: [TopicInfo] = []
        for part in Admin.parts(of: known.filter { !$0.isInternal && $0.partitions.count == 1 }) {
            let values: [String: String] = try client.ask {
                $0.configs(part.map { .topic($0.name) }, key: queueKey, completion: $1)
            }
            queues += part.filter { values[$0.name]?.lowercased().contains("true") ?? false }
        }
        return queues
    }

    /// Asks the leaders of `queues`, a few requests for many of them.
    package static func all(_ queues: [TopicInfo], _ client: some WaitingClient) throws(ClientError) -> [QueueReport] {
        var reports: [QueueReport] = []
        for part in Admin.parts(of: queues) {
            let records = try records(of: part, client)
            // Whoever must not see the group or the dead letters sees the rest.
            let letters: [String: String]? = try? client.ask {
                $0.configs(part.map { .group($0.name) }, key: DeadLetterTopic.nameKey, completion: $1)
            }
            let names = Set((letters ?? [:]).values.filter { !$0.isEmpty })
            let dead = deadCounts(names.sorted(), client)
            reports += part.map { queue in
                let topic = letters?[queue.name].flatMap { $0.isEmpty ? nil : $0 }
                return QueueReport(
                    topic: queue.name, records: records[queue.name], letterTopic: topic, deadCount: topic.flatMap { dead[$0] })
            }
        }
        return reports
    }

    private static func records(of queues: [TopicInfo], _ client: some WaitingClient) throws(ClientError) -> [String: ShareRecords]
    {
        var found: [String: ShareRecords] = [:]
        for (leader, led) in Dictionary(grouping: queues, by: \.partitions[0].leader) where leader != .none {
            let entries: [String: [ConfigEntry]]
            do throws(ClientError) {
                entries = try client.ask { $0.configs(led.map { .shareRecords($0.name, leader) }, keys: nil, completion: $1) }
            } catch {
                if error.isMissingRight { throw error }
                continue
            }
            for queue in led {
                let partition = TopicPartition(queue.name, 0)
                found[queue.name] =
                    ShareRecords.all(entries[queue.name] ?? []).first { $0.partition == partition }
                    ?? ShareRecords(partition: partition)
            }
        }
        // A leader has no window of a queue that is empty, or that it has not read yet.
        let lengths = lengths(of: found.filter { !$0.value.isCounted }.keys.sorted().map { TopicPartition($0, 0) }, client)
        for (name, records) in found where !records.isCounted {
            if let length = lengths[name] { found[name]?.waiting = Int(length) } else { found[name] = nil }
        }
        return found
    }

    private static func deadCounts(_ topics: [String], _ client: some WaitingClient) -> [String: Int64] {
        guard !topics.isEmpty, let known: [TopicInfo] = try? client.ask({ $0.describeTopics(topics, completion: $1) }) else {
            return [:]
        }
        var counts = lengths(of: known.flatMap(\.topicPartitions), client)
        for (topic, count) in counts where count > 0 {
            counts[topic] = (try? DeadLetterTopic(topic, client))?.waitingCount ?? count
        }
        return counts
    }

    /// The number of offsets in the logs, by topic.
    private static func lengths(of partitions: [TopicPartition], _ client: some WaitingClient) -> [String: Int64] {
        guard !partitions.isEmpty else { return [:] }
        let offsets = (try? client.offsets(partitions.with([.start, .end]), readsCommitted: true)) ?? []
        var lengths: [String: Int64] = [:]
        for found in offsets { lengths[found.partition.topic, default: 0] += found.offset.rawValue * (found.spec == .end ? 1 : -1) }
        for found in offsets where found.error != nil { lengths[found.partition.topic] = nil }
        return lengths.mapValues { max(0, $0) }
    }
}
