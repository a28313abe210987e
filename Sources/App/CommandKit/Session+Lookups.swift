// Blocking cluster lookups shared by the record commands and the admin commands. `Session` is a command's connection to
// the cluster.

import AdminClient
import Basics
package import ClientCore
import Configuration
import KafkaProtocol

extension Session {
    /// Returns a topic's metadata. If the topic does not exist, the error explains how to create it.
    package func existingTopic(_ name: String) throws -> TopicInfo {
        let found = result { $0.topic(name, completion: $1) }
        if case .failure(.refused(.unknownTopicOrPartition, _)) = found { throw Failure.noTopic(name) }
        return try value(found)
    }

    /// Returns the value of one setting for each resource, keyed by resource name.
    package func values(of key: String, for resources: [ConfigResource]) throws -> [String: String] {
        var found: [String: String] = [:]
        for chunk in Admin.chunks(of: resources) {
            let values: [String: String] = try admin { $0.configs(chunk, key: key, completion: $1) }
            found.merge(values) { first, _ in first }
        }
        return found
    }

    /// Counts, per topic, the existing records that a share group would skip by starting at the end. Topics are left
    /// out if the group already has a start offset, or if their `martlet.queue.groups` lists the group, which makes it
    /// start at the beginning. Best effort: errors are ignored.
    package func recordsBefore(group: String, of topics: [String]) -> [(topic: String, count: Int64)] {
        let coordinator = coordinator(of: group)
        let offsets: [ShareOffset] = (try? admin { $0.shareOffsets(coordinator.value, completion: $1) }) ?? []
        let queueGroups = (try? values(of: "martlet.queue.groups", for: topics.map { .topic($0) })) ?? [:]
        let unreadTopics = topics.filter { topic in
            !offsets.contains { $0.partition.topic == topic && $0.start >= .zero }
                && !splitList(queueGroups[topic] ?? "").contains(group)
        }
        guard !unreadTopics.isEmpty,
            let described: [TopicInfo] = try? admin({ $0.describeTopics(unreadTopics, completion: $1) })
        else {
            return []
        }
        return described.compactMap { topic in
            let found = (try? self.offsets(topic.topicPartitions.with([.start, .end]))) ?? []
            let count = found.reduce(0) { $0 + $1.offset.rawValue * ($1.spec == .end ? 1 : -1) }
            return count > 0 && found.allSatisfy { $0.error == nil } ? (topic.name, count) : nil
        }
    }
}
