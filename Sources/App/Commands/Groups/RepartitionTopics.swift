// Recognizes the repartition topics of a Kafka Streams application. The application writes replayed input to them
// again, so a reset that rewinds them together with the source topics would replay each record twice.

import AdminClient

struct RepartitionTopics {
    private static let suffixes = ["-repartition", "-subscription-registration-topic", "-subscription-response-topic"]
    private let groupId: String
    private let subtopologies: [DescribedSubtopology]

    init(groupId: String, described: DescribedGroup?) {
        self.groupId = groupId
        subtopologies = described?.subtopologies ?? []
    }

    func contains(_ topic: String) -> Bool {
        guard subtopologies.isEmpty else { return subtopologies.contains { $0.sinkTopics.contains(topic) } }
        // A classic or recreated group has no topology, but Kafka Streams derives these names from the group ID.
        guard topic.hasPrefix("\(groupId)-") else { return false }
        let isUnnamedJoin = topic.hasPrefix("\(groupId)-KTABLE-FK-JOIN-SUBSCRIPTION-") && topic.hasSuffix("-topic")
        return isUnnamedJoin || Self.suffixes.contains { topic.hasSuffix($0) }
    }
}
