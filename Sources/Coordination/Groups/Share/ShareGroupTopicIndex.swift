// The group coordinator's index from topic names to share groups, so that a topic change visits only the affected
// groups.
//
// A group is listed under each topic that a member subscribes to, and under each topic for which it has share-partition
// state (initializing, initialized or being deleted). Groups without members are therefore listed too, and learn when
// such a topic is deleted.

struct ShareGroupTopicIndex: Sendable {
    /// Group IDs by topic name.
    private var groups: [String: Set<String>] = [:]
    /// The reverse index: topics by group.
    private var topics: [String: Set<String>] = [:]

    /// Replaces the group's topics. An empty set removes the group from the index.
    mutating func set(_ names: Set<String>, of groupId: String) {
        let before = topics[groupId] ?? []
        guard names != before else { return }
        for name in before.subtracting(names) {
            groups[name]?.remove(groupId)
            if groups[name]?.isEmpty ?? false { groups[name] = nil }
        }
        for name in names { groups[name, default: []].insert(groupId) }
        topics[groupId] = names.isEmpty ? nil : names
    }

    /// Returns the sorted IDs of the groups that are listed under any of these topics.
    func groups(of names: Set<String>) -> [String] {
        groups.isEmpty ? [] : names.reduce(into: Set<String>()) { $0.formUnion(groups[$1] ?? []) }.sorted()
    }
}
