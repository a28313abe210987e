// A topology held against the topics of the cluster: how many tasks each subtopology has, how many partitions its internal topics need,
// or why the group is not ready.
//
// Rule: the steps and their texts are Kafka's, and the first problem counts. Source topics must exist. A repartition topic has the given
// number of partitions, or as many as the largest topic that its writer reads. Topics of a copartition group must agree, and source
// topics decide. A changelog topic has a partition for each task. Last, the internal topics must exist with these numbers.

import ClusterImage
import WireProtocol

/// What a response tells a member besides its tasks. The codes are those of the protocol.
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

    init(_ code: Code, _ detail: String) { (self.code, self.detail) = (code, detail) }
}

struct ConfiguredTopology: Sendable {
    /// The most partitions that all tasks read together. So the tasks of a member fit into one record.
    static let readPartitionsMax = 50_000

    /// Why the group has no tasks; nil if it is ready.
    private(set) var problem: StreamsStatus?
    /// The partitions that each topic has or shall have. Empty unless the group is ready or only lacks internal topics.
    private(set) var partitions: [String: Int] = [:]
    /// The number of tasks of each subtopology. Empty unless the group is ready.
    private(set) var taskCounts: [String: Int] = [:]
    /// The internal topics to create, sorted.
    private(set) var missingTopics: [Topology.TopicInfo] = []
    /// Changes when one of the topics does.
    let hash: Int64

    /// Throws if no topics could make the topology work.
    init(_ topology: Topology, _ image: ClusterImage) throws(GroupError) {
        try topology.checkParts()
        hash = SubscriptionHash.of(topology.requiredTopics, in: image)
        let sources = Set(topology.subtopologies.flatMap(\.sourceTopics))
        // A missing topic counts for now, so that a topology with a loop is never stored.
        for name in sources { partitions[name] = image.topic(named: name)?.partitions.count ?? 1 }
        try countRepartitions(topology)
        do throws(StreamsStatus) {
            let missing = sources.filter { image.topic(named: $0) == nil }.sorted()
            guard missing.isEmpty else {
                throw StreamsStatus(.missingSourceTopics, "Source topics \(missing.summary) are missing.")
            }
            for part in topology.subtopologies {
                for group in part.copartitionGroups { try align(group, of: part) }
            }
            let counts = try countTasks(topology)
            try findInternalTopics(topology, image)
            if missingTopics.isEmpty {
                taskCounts = counts
            } else {
                problem = StreamsStatus(.missingInternalTopics, "Internal topics are missing: \(missingTopics.map(\.name).summary)")
            }
        } catch {
            (problem, partitions, missingTopics) = (error, [:], [])
        }
    }

    private mutating func countRepartitions(_ topology: Topology) throws(GroupError) {
        let read = topology.subtopologies.flatMap(\.repartitionSourceTopics)
        for topic in read where topic.partitions > 0 { partitions[topic.name] = Int(topic.partitions) }
        var writers = topology.subtopologies.filter { part in part.repartitionSinkTopics.contains { partitions[$0] == nil } }
        while !writers.isEmpty {
            var waiting: [Topology.Subtopology] = []
            for part in writers {
                guard let count = largestCount(part) else {
                    if part.repartitionSinkTopics.contains(where: { partitions[$0] == nil }) { waiting.append(part) }
                    continue
                }
                for name in part.repartitionSinkTopics where partitions[name] == nil { partitions[name] = count }
            }
            guard waiting.count < writers.count else {
                throw .invalidTopology(
                    "Failed to compute number of partitions for all repartition topics. There may be loops in the topology that "
                        + "cannot be resolved.")
            }
            writers = waiting
        }
        guard read.allSatisfy({ partitions[$0.name] != nil }) else {
            throw .invalidTopology(
                "Failed to compute number of partitions for all repartition topics, because a repartition source topic is never "
                    + "used as a sink topic.")
        }
    }

    /// The most partitions among the topics that a subtopology reads; nil if no number is known yet.
    private func largestCount(_ part: Topology.Subtopology) -> Int? { part.readTopics.compactMap { partitions[$0] }.max() }

    /// Gives the repartition topics of a copartition group one number of partitions.
    private mutating func align(_ group: Topology.CopartitionGroup, of part: Topology.Subtopology) throws(StreamsStatus) {
        let sources = group.sourceTopics.map { part.sourceTopics[Int($0)] }
        let repartitions = group.repartitionSourceTopics.map { part.repartitionSourceTopics[Int($0)] }
        let deciding = sources.isEmpty ? repartitions.filter { $0.partitions > 0 }.map(\.name) : sources
        guard Set(deciding.map { partitions[$0] }).count <= 1 else {
            let counts = deciding.sortedUnique().map { "\($0)=\(partitions[$0] ?? 0)" }.joined(separator: ", ")
            throw StreamsStatus(
                .incorrectlyPartitionedTopics, "Following topics do not have the same number of partitions: [{\(counts)}]")
        }
        guard let count = (deciding.isEmpty ? repartitions.map(\.name) : deciding).compactMap({ partitions[$0] }).max() else {
            return
        }
        for topic in repartitions {
            guard topic.partitions == 0 || Int(topic.partitions) == count else {
                throw StreamsStatus(
                    .incorrectlyPartitionedTopics,
                    "Number of partitions [\(topic.partitions)] of repartition topic [\(topic.name)] doesn't match number of "
                        + "partitions [\(count)] of the source topic.")
            }
            partitions[topic.name] = count
        }
    }

    /// Returns the number of tasks of each subtopology, and gives the changelog topics their partitions.
    private mutating func countTasks(_ topology: Topology) throws(StreamsStatus) -> [String: Int] {
        let read = topology.subtopologies.flatMap(\.readTopics).reduce(0) { $0 + (partitions[$1] ?? 0) }
        guard read <= ConfiguredTopology.readPartitionsMax else {
            throw StreamsStatus(
                .incorrectlyPartitionedTopics,
                "The tasks would read \(read) partitions. At most \(ConfiguredTopology.readPartitionsMax) are possible: use topics "
                    + "with fewer partitions, or divide the application.")
        }
        var (tasks, changelogs): ([String: Int], [String: Int]) = ([:], [:])
        for part in topology.subtopologies {
            let count = largestCount(part) ?? 0
            tasks[part.subtopologyId] = count
            for topic in part.stateChangelogTopics { changelogs[topic.name] = max(count, changelogs[topic.name] ?? 0) }
        }
        partitions.merge(changelogs) { _, needed in needed }
        return tasks
    }

    private mutating func findInternalTopics(_ topology: Topology, _ image: ClusterImage) throws(StreamsStatus) {
        var seen: Set<String> = []
        for var topic in topology.internalTopics.sorted(by: { $0.name < $1.name }) where seen.insert(topic.name).inserted {
            let needed = partitions[topic.name] ?? 0
            guard let found = image.topic(named: topic.name)?.partitions.count else {
                topic.partitions = Int32(clamping: needed)
                missingTopics.append(topic)
                continue
            }
            guard found == needed else {
                throw StreamsStatus(
                    .incorrectlyPartitionedTopics,
                    "Existing topic \(topic.name) has different number of partitions: expected \(needed), found \(found)")
            }
        }
    }
}

extension [String] {
    /// The first three topics, and how many others there are.
    var summary: String { prefix(3).joined(separator: ", ") + (count > 3 ? " and \(count - 3) additional topics" : "") }
}
