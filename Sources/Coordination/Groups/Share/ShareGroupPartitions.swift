// Tracks which of a share group's partitions have state at the share coordinator. Only initialized partitions are
// assigned.
//
// Partitions of a new topic start according to `share.auto.offset.reset`. Partitions added to a known topic start at
// their first record, however late they are discovered. The record persists this distinction, so a retry uses the same
// start.

import Basics
import ClusterImage
import KafkaProtocol

struct ShareGroupPartitions: Hashable, Sendable {
    struct Topic: Hashable, Sendable {
        var name: String
        var partitions: Set<Int32>
        /// Partitions added to a known topic, which start at their first record.
        var added: Set<Int32> = []
    }

    var initializing: [Uuid: Topic] = [:]
    var initialized: [Uuid: Topic] = [:]
    /// The names of topics whose state is being deleted.
    var deleting: [Uuid: String] = [:]

    var isEmpty: Bool { initializing.isEmpty && initialized.isEmpty && deleting.isEmpty }
    var topicIds: Set<Uuid> { Set(initializing.keys).union(initialized.keys).union(deleting.keys) }

    /// All initialized and initializing partitions.
    var all: [Uuid: Set<Int32>] {
        initializing.mapValues(\.partitions).merging(initialized.mapValues(\.partitions)) { $0.union($1) }
    }

    /// Whether any of the topic's partitions is initialized or initializing.
    func containsTopic(_ topicId: Uuid) -> Bool { initialized[topicId] != nil || initializing[topicId] != nil }

    // MARK: Changes

    /// Marks the uninitialized partitions of `topic` as initializing, except those in `excluded` (deferred, or covered
    /// by another attempt). Returns their start offsets; nil means that the group's settings apply.
    mutating func markInitializing(_ topic: TopicImage, besides excluded: Set<Int32>) -> [Int32: Int64?] {
        let isKnown = containsTopic(topic.id)
        let before = initializing[topic.id]
        let missing = Set(topic.partitions.keys).subtracting(initialized[topic.id]?.partitions ?? []).subtracting(
            excluded)
        guard !missing.isEmpty else { return [:] }
        var entry = before ?? Topic(name: topic.name, partitions: [])
        if isKnown { entry.added.formUnion(missing.subtracting(before?.partitions ?? [])) }
        entry.partitions.formUnion(missing)
        initializing[topic.id] = entry
        deleting[topic.id] = nil
        return Dictionary(uniqueKeysWithValues: missing.map { ($0, entry.added.contains($0) ? 0 : nil) })
    }

    mutating func markInitialized(_ partitions: [Uuid: Set<Int32>]) {
        for (id, done) in partitions {
            guard var entry = initializing[id] else { continue }
            let found = entry.partitions.intersection(done)
            entry.partitions.subtract(done)
            entry.added.subtract(done)
            initializing[id] = entry.partitions.isEmpty ? nil : entry
            guard !found.isEmpty else { continue }
            initialized[id, default: Topic(name: entry.name, partitions: [])].partitions.formUnion(found)
        }
    }

    mutating func remove(_ topicId: Uuid) {
        initializing[topicId] = nil
        initialized[topicId] = nil
        deleting[topicId] = nil
    }
}

// MARK: Records

extension ShareGroupPartitions {
    private typealias Info = ShareGroupStatePartitionMetadataValue.TopicPartitionsInfo

    init(_ value: ShareGroupStatePartitionMetadataValue) {
        func topics(_ infos: [Info]) -> [Uuid: Topic] {
            Dictionary(
                infos.map {
                    (
                        $0.topicId,
                        Topic(name: $0.topicName, partitions: Set($0.partitions), added: Set($0.addedPartitions))
                    )
                }
            ) { _, last in last }
        }
        initializing = topics(value.initializingTopics)
        initialized = topics(value.initializedTopics)
        deleting = Dictionary(value.deletingTopics.map { ($0.topicId, $0.topicName) }) { _, last in last }
    }

    var record: ShareGroupStatePartitionMetadataValue {
        func infos(_ topics: [Uuid: Topic]) -> [Info] {
            topics.sorted { $0.key < $1.key }.map { id, topic in
                Info {
                    $0.topicId = id
                    $0.topicName = topic.name
                    $0.partitions = topic.partitions.sorted()
                    $0.addedPartitions = topic.added.sorted()
                }
            }
        }
        return ShareGroupStatePartitionMetadataValue {
            $0.initializingTopics = infos(initializing)
            $0.initializedTopics = infos(initialized)
            $0.deletingTopics = deleting.sorted { $0.key < $1.key }.map { id, name in
                ShareGroupStatePartitionMetadataValue.TopicInfo {
                    $0.topicId = id
                    $0.topicName = name
                }
            }
        }
    }
}
