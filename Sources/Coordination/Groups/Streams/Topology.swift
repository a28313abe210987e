// A streams group's topology, as sent by its first member, and the validation that does not depend on which topics
// exist.

import Basics
import ClusterImage
import Configuration
import KafkaProtocol

typealias Topology = StreamsGroupTopologyValue

extension Topology {
    /// Bounded because the coordinator traverses the whole topology whenever one of its topics changes.
    private static let maxSubtopologies = 1000
    private static let maxTopics = 10_000

    init(_ sent: StreamsGroupHeartbeatRequest.Topology) {
        self.init()
        epoch = sent.epoch
        subtopologies = sent.subtopologies.map { subtopology in
            Subtopology {
                $0.subtopologyId = subtopology.subtopologyId
                $0.sourceTopics = subtopology.sourceTopics
                $0.sourceTopicRegex = subtopology.sourceTopicRegex
                $0.stateChangelogTopics = subtopology.stateChangelogTopics.map { TopicInfo($0) }
                $0.repartitionSinkTopics = subtopology.repartitionSinkTopics
                $0.repartitionSourceTopics = subtopology.repartitionSourceTopics.map { TopicInfo($0) }
                $0.copartitionGroups = subtopology.copartitionGroups.map { group in
                    CopartitionGroup {
                        $0.sourceTopics = group.sourceTopics
                        $0.sourceTopicRegex = group.sourceTopicRegex
                        $0.repartitionSourceTopics = group.repartitionSourceTopics
                    }
                }
            }
        }
    }

    var sortedSubtopologies: [Subtopology] { subtopologies.sorted { $0.subtopologyId < $1.subtopologyId } }

    /// The repartition and changelog topics, which the group creates.
    var internalTopics: [TopicInfo] { subtopologies.flatMap { $0.repartitionSourceTopics + $0.stateChangelogTopics } }

    /// The topics that must exist before the group has tasks.
    var requiredTopics: Set<String> { Set(subtopologies.flatMap(\.sourceTopics) + internalTopics.map(\.name)) }

    /// Throws if the topology uses invalid topic names or Kafka's internal topics.
    func checkNames() throws(GroupError) {
        let names = requiredTopics.union(subtopologies.flatMap(\.repartitionSinkTopics)).sorted()
        let prohibited = names.filter(TopicName.isInternal).joined(separator: ",")
        guard prohibited.isEmpty else {
            throw .invalidTopology(
                "Use of Kafka internal topics \(prohibited) in a Kafka Streams topology is prohibited.")
        }
        let invalid = names.filter { TopicName.validationError(for: $0) != nil }
        guard invalid.isEmpty else {
            throw .invalidTopology(
                "Topic names \(invalid.prefix(10).joined(separator: ",")) are not valid topic names.")
        }
    }

    /// Throws if the subtopologies are inconsistent or exceed the size limits.
    func validateSubtopologies() throws(GroupError) {
        let count = subtopologies.reduce(0) { count, subtopology in
            count + subtopology.inputTopics.count + subtopology.repartitionSinkTopics.count
                + subtopology.stateChangelogTopics.count
        }
        guard subtopologies.count <= Topology.maxSubtopologies, count <= Topology.maxTopics else {
            throw .invalidTopology(
                """
                The topology has \(subtopologies.count) subtopologies that reference \(count) topics, but the \
                limits are \(Topology.maxSubtopologies) subtopologies and \(Topology.maxTopics) topics. Split the \
                application.
                """)
        }
        var ids: Set<String> = []
        for subtopology in subtopologies {
            guard ids.insert(subtopology.subtopologyId).inserted else {
                throw .invalidTopology(
                    "Subtopology \(subtopology.subtopologyId) appears more than once in the topology.")
            }
            try subtopology.check()
        }
    }
}

extension Topology.Subtopology {
    /// The source topics and the repartition topics that its tasks read.
    var inputTopics: [String] { sourceTopics + repartitionSourceTopics.map(\.name) }

    fileprivate func check() throws(GroupError) {
        guard sourceTopicRegex.isEmpty else {
            throw GroupError(.invalidRequest, message: "Regular expressions for source topics are not supported yet.")
        }
        if let topic = stateChangelogTopics.first(where: { $0.partitions != 0 }) {
            throw .invalidTopology(
                """
                Changelog topic \(topic.name) must have an undefined partition count, but it is set to \
                \(topic.partitions).
                """
            )
        }
        if let topic = repartitionSourceTopics.first(where: { $0.partitions < 0 }) {
            throw .invalidTopology(
                """
                Repartition topic \(topic.name) must not have a negative partition count, but it is set to \
                \(topic.partitions).
                """)
        }
        guard !inputTopics.isEmpty else {
            throw .invalidTopology("No source topics found for subtopology \(subtopologyId)")
        }
        for group in copartitionGroups {
            guard group.sourceTopicRegex.isEmpty,
                group.sourceTopics.allSatisfy({ sourceTopics.indices.contains(Int($0)) }),
                group.repartitionSourceTopics.allSatisfy({ repartitionSourceTopics.indices.contains(Int($0)) })
            else {
                throw .invalidTopology(
                    """
                    A copartition group of subtopology \(subtopologyId) references a topic that the subtopology \
                    does not read.
                    """)
            }
        }
    }
}

extension Topology.TopicInfo {
    fileprivate init(_ sent: StreamsGroupHeartbeatRequest.TopicInfo) {
        self.init()
        name = sent.name
        partitions = sent.partitions
        replicationFactor = sent.replicationFactor
        topicConfigs = sent.topicConfigs.map { entry in
            Topology.TopicConfig {
                $0.key = entry.key
                $0.value = entry.value
            }
        }
    }
}

extension GroupError {
    static func invalidTopology(_ message: String) -> GroupError {
        GroupError(.streamsInvalidTopology, message: message)
    }
}
