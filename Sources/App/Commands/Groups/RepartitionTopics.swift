// Recognizes the repartition topics of a Kafka Streams application. The application writes replayed input to them
// again, so a reset that rewinds them together with the source topics would replay each record twice.

import AdminClient

enum RepartitionTopics {
    private static let suffixes = ["-repartition", "-subscription-registration-topic", "-subscription-response-topic"]

    /// Returns the repartition topics among all topics that the group reads.
    static func find(among topics: Set<String>, of group: DescribedGroup) -> Set<String> {
        guard group.subtopologies.isEmpty else { return topics.intersection(group.subtopologies.flatMap(\.sinkTopics)) }
        guard group.type == "classic" else { return [] }
        // A classic or recreated group has no topology, but Kafka Streams derives these names from the group ID.
        let matches = topics.filter { hasRepartitionName($0, groupId: group.id) }
        // An application also has a source topic.
        return matches == topics ? [] : matches
    }

    private static func hasRepartitionName(_ topic: String, groupId: String) -> Bool {
        guard topic.hasPrefix("\(groupId)-") else { return false }
        let isUnnamedJoin = topic.hasPrefix("\(groupId)-KTABLE-FK-JOIN-SUBSCRIPTION-") && topic.hasSuffix("-topic")
        return isUnnamedJoin || suffixes.contains { topic.hasSuffix($0) }
    }
}
