// The topology of a streams group as its first member has sent it, and what it must fulfil whichever topics exist.

import Basics
import ClusterImage
import Configuration
import WireProtocol

typealias Topology = StreamsGroupTopologyValue

extension Topology {
    /// The coordinator visits all parts of a topology with each change of one of its topics.
    private static let subtopologiesMax = 1000
    private static let topicsMax = 10_000

    init(_ sent: StreamsGroupHeartbeatRequest.Topology) {
        self.init()
        epoch = sent.epoch
        subtopologies = sent.subtopologies.map { part in
            Subtopology {
                $0.subtopologyId = part.subtopologyId
                $0.sourceTopics = part.sourceTopics
                $0.sourceTopicRegex = part.sourceTopicRegex
                $0.stateChangelogTopics = part.stateChangelogTopics.map { TopicInfo($0) }
                $0.repartitionSinkTopics = part.repartitionSinkTopics
                $0.repartitionSourceTopics = part.repartitionSourceTopics.map { TopicInfo($0) }
                $0.copartitionGroups = part.copartitionGroups.map { group in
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

    /// Throws if the topology names topics that no application may use.
    func checkNames() throws(GroupError) {
        let names = requiredTopics.union(subtopologies.flatMap(\.repartitionSinkTopics)).sorted()
        let prohibited = names.filter(TopicName.isInternal).joined(separator: ",")
        guard prohibited.isEmpty else {
            throw .invalidTopology("Use of Kafka internal topics \(prohibited) in a Kafka Streams topology is prohibited.")
        }
        let invalid = names.filter { TopicName.validationError(for: $0) != nil }
        guard invalid.isEmpty else {
            throw .invalidTopology("Topic names \(invalid.prefix(10).joined(separator: ",")) are not valid topic names.")
        }
    }

    /// Throws if the parts of the topology do not fit together, or are too many.
    func checkParts() throws(GroupError) {
        let count = subtopologies.reduce(0) { count, part in
            count + part.readTopics.count + part.repartitionSinkTopics.count + part.stateChangelogTopics.count
        }
        guard subtopologies.count <= Topology.subtopologiesMax, count <= Topology.topicsMax else {
            throw .invalidTopology(
                "The topology has \(subtopologies.count) subtopologies that name \(count) topics. At most "
                    + "\(Topology.subtopologiesMax) and \(Topology.topicsMax) are possible: divide the application.")
        }
        var ids: Set<String> = []
        for part in subtopologies {
            guard ids.insert(part.subtopologyId).inserted else {
                throw .invalidTopology("Subtopology \(part.subtopologyId) comes twice in the topology.")
            }
            try part.check()
        }
    }
}

extension Topology.Subtopology {
    /// The source topics and the repartition topics that its tasks read.
    var readTopics: [String] { sourceTopics + repartitionSourceTopics.map(\.name) }

    fileprivate func check() throws(GroupError) {
        guard sourceTopicRegex.isEmpty else {
            throw GroupError(.invalidRequest, "Regular expressions for source topics are not supported yet.")
        }
        if let topic = stateChangelogTopics.first(where: { $0.partitions != 0 }) {
            throw .invalidTopology(
                "Changelog topic \(topic.name) must have an undefined partition count, but it is set to \(topic.partitions).")
        }
        if let topic = repartitionSourceTopics.first(where: { $0.partitions < 0 }) {
            throw .invalidTopology("Repartition topic \(topic.name) must have 0 partitions or more, not \(topic.partitions).")
        }
        guard !readTopics.isEmpty else { throw .invalidTopology("No source topics found for subtopology \(subtopologyId)") }
        for group in copartitionGroups {
            guard group.sourceTopicRegex.isEmpty, group.sourceTopics.allSatisfy({ sourceTopics.indices.contains(Int($0)) }),
                group.repartitionSourceTopics.allSatisfy({ repartitionSourceTopics.indices.contains(Int($0)) })
            else {
                throw .invalidTopology("A copartition group of subtopology \(subtopologyId) names a topic that it does not read.")
            }
        }
    }
}

extension Topology.TopicInfo {
    fileprivate init(_ sent: StreamsGroupHeartbeatRequest.TopicInfo) {
        self.init()
        (name, partitions, replicationFactor) = (sent.name, sent.partitions, sent.replicationFactor)
        topicConfigs = sent.topicConfigs.map { entry in Topology.TopicConfig { ($0.key, $0.value) = (entry.key, entry.value) } }
    }
}

extension GroupError {
    static func invalidTopology(_ message: String) -> GroupError { GroupError(.streamsInvalidTopology, message) }
}
