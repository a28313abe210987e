// A streams topology resolved against the cluster's topics: the task count of each subtopology and the partition counts
// of its internal topics, or the reason why the group is not ready.
//
// The checks and messages match Kafka's, and the first failure is reported:
// - Source topics must exist.
// - A repartition topic has its specified partition count, or that of the largest topic that its writer reads.
// - Topics in a copartition group must have equal counts, and source topics take precedence.
// - A changelog topic has one partition per task.
// - The internal topics must exist with these counts.

import ClusterImage
import KafkaProtocol

/// A status in a StreamsGroupHeartbeat response. The codes are wire values.
struct StreamsStatus: Error, Equatable, Sendable {
    enum Code: Int8, Sendable {
        case staleTopology
        case missingSourceTopics
        case incorrectlyPartitionedTopics
        case missingInternalTopics
        case shutdownApplication
        case assignmentDelayed
        case missingClientTags
    }

    var code: Code
    var detail: String

    init(_ code: Code, detail: String) {
        self.code = code
        self.detail = detail
    }
}

struct ConfiguredTopology: Sendable {
    /// The maximum total of input partitions, which ensures that a member's tasks fit in one record.
    static let maxInputPartitions = 50_000

    /// Why the group has no tasks; nil if it is ready.
    private(set) var problem: StreamsStatus?
    /// Each topic's actual or required partition count. Empty unless the group is ready or lacks only internal topics.
    private(set) var partitions: [String: Int] = [:]
    /// The number of tasks of each subtopology. Empty unless the group is ready.
    private(set) var taskCounts: [String: Int] = [:]
    /// The internal topics to create, sorted.
    private(set) var missingTopics: [Topology.TopicInfo] = []
    /// The metadata hash of the required topics, used to detect changes.
    let hash: Int64

    /// Throws if the topology is invalid regardless of which topics exist. Missing or mismatched topics only set
    /// `problem`.
    init(_ topology: Topology, image: ClusterImage) throws(GroupError) {
        try topology.validateSubtopologies()
        hash = SubscriptionHash.of(topology.requiredTopics, in: image)
        let sources = Set(topology.subtopologies.flatMap(\.sourceTopics))
        // Assume one partition for a missing topic, so that a cyclic topology is still detected and never stored.
        for name in sources { partitions[name] = image.topic(named: name)?.partitions.count ?? 1 }
        try resolveRepartitionCounts(topology)
        do throws(StreamsStatus) {
            let missing = sources.filter { image.topic(named: $0) == nil }.sorted()
            guard missing.isEmpty else {
                throw StreamsStatus(.missingSourceTopics, detail: "Source topics \(missing.summary) are missing.")
            }
            for subtopology in topology.subtopologies {
                for group in subtopology.copartitionGroups { try enforceCopartitioning(group, of: subtopology) }
            }
            let counts = try countTasks(topology)
            try findInternalTopics(topology, image: image)
            if missingTopics.isEmpty {
                taskCounts = counts
            } else {
                problem = StreamsStatus(
                    .missingInternalTopics, detail: "Internal topics are missing: \(missingTopics.map(\.name).summary)")
            }
        } catch {
            problem = error
            partitions = [:]
            missingTopics = []
        }
    }

    private mutating func resolveRepartitionCounts(_ topology: Topology) throws(GroupError) {
        let read = topology.subtopologies.flatMap(\.repartitionSourceTopics)
        for topic in read where topic.partitions > 0 { partitions[topic.name] = Int(topic.partitions) }
        var writers = topology.subtopologies.filter { subtopology in
            subtopology.repartitionSinkTopics.contains { partitions[$0] == nil }
        }
        while !writers.isEmpty {
            var unresolved: [Topology.Subtopology] = []
            for subtopology in writers {
                guard let count = largestCount(subtopology) else {
                    if subtopology.repartitionSinkTopics.contains(where: { partitions[$0] == nil }) {
                        unresolved.append(subtopology)
                    }
                    continue
                }
                for name in subtopology.repartitionSinkTopics where partitions[name] == nil { partitions[name] = count }
            }
            guard unresolved.count < writers.count else {
                throw .invalidTopology(
                    """
                    Failed to compute number of partitions for all repartition topics. There may be loops in the \
                    topology that cannot be resolved.
                    """)
            }
            writers = unresolved
        }
        guard read.allSatisfy({ partitions[$0.name] != nil }) else {
            throw .invalidTopology(
                """
                Failed to compute number of partitions for all repartition topics, because a repartition source \
                topic is never used as a sink topic.
                """)
        }
    }

    /// The largest partition count among a subtopology's input topics; nil if none is known yet.
    private func largestCount(_ subtopology: Topology.Subtopology) -> Int? {
        subtopology.inputTopics.compactMap { partitions[$0] }.max()
    }

    /// Gives all repartition topics in a copartition group the same partition count.
    private mutating func enforceCopartitioning(
        _ group: Topology.CopartitionGroup, of subtopology: Topology.Subtopology
    ) throws(StreamsStatus) {
        let sources = group.sourceTopics.map { subtopology.sourceTopics[Int($0)] }
        let repartitions = group.repartitionSourceTopics.map { subtopology.repartitionSourceTopics[Int($0)] }
        let fixedTopics = sources.isEmpty ? repartitions.filter { $0.partitions > 0 }.map(\.name) : sources
        guard Set(fixedTopics.map { partitions[$0] }).count <= 1 else {
            let counts = fixedTopics.sortedUnique().map { "\($0)=\(partitions[$0] ?? 0)" }.joined(separator: ", ")
            throw StreamsStatus(
                .incorrectlyPartitionedTopics,
                detail: "Following topics do not have the same number of partitions: [{\(counts)}]")
        }
        guard
            let count = (fixedTopics.isEmpty ? repartitions.map(\.name) : fixedTopics).compactMap({ partitions[$0] })
                .max()
        else {
            return
        }
        for topic in repartitions {
            guard topic.partitions == 0 || Int(topic.partitions) == count else {
                throw StreamsStatus(
                    .incorrectlyPartitionedTopics,
                    detail:
                        """
                        Number of partitions [\(topic.partitions)] of repartition topic [\(topic.name)] doesn't \
                        match number of partitions [\(count)] of the source topic.
                        """)
            }
            partitions[topic.name] = count
        }
    }

    /// Returns each subtopology's task count, and sets the partition counts of the changelog topics.
    private mutating func countTasks(_ topology: Topology) throws(StreamsStatus) -> [String: Int] {
        let read = topology.subtopologies.flatMap(\.inputTopics).reduce(0) { $0 + (partitions[$1] ?? 0) }
        guard read <= ConfiguredTopology.maxInputPartitions else {
            throw StreamsStatus(
                .incorrectlyPartitionedTopics,
                detail:
                    """
                    The tasks would read \(read) partitions, but the limit is \
                    \(ConfiguredTopology.maxInputPartitions). Use topics with fewer partitions, or split the \
                    application.
                    """)
        }
        var tasks: [String: Int] = [:]
        var changelogs: [String: Int] = [:]
        for subtopology in topology.subtopologies {
            let count = largestCount(subtopology) ?? 0
            tasks[subtopology.subtopologyId] = count
            for topic in subtopology.stateChangelogTopics {
                changelogs[topic.name] = max(count, changelogs[topic.name] ?? 0)
            }
        }
        partitions.merge(changelogs) { _, needed in needed }
        return tasks
    }

    private mutating func findInternalTopics(_ topology: Topology, image: ClusterImage) throws(StreamsStatus) {
        var seen: Set<String> = []
        for var topic in topology.internalTopics.sorted(by: { $0.name < $1.name })
        where seen.insert(topic.name).inserted {
            let needed = partitions[topic.name] ?? 0
            guard let found = image.topic(named: topic.name)?.partitions.count else {
                topic.partitions = Int32(clamping: needed)
                missingTopics.append(topic)
                continue
            }
            guard found == needed else {
                throw StreamsStatus(
                    .incorrectlyPartitionedTopics,
                    detail:
                        """
                        Existing topic \(topic.name) has different number of partitions: expected \(needed), \
                        found \(found)
                        """
                )
            }
        }
    }
}

extension [String] {
    /// The first three topics, and how many others there are.
    var summary: String { prefix(3).joined(separator: ", ") + (count > 3 ? " and \(count - 3) additional topics" : "") }
}
