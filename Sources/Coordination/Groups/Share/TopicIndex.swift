// An index from topics to the groups that use them, so a topic change visits only the affected groups.

struct TopicIndex: Sendable {
    private var groups: [String: Set<String>] = [:]
    /// The reverse index: topics by group.
    private var topics: [String: Set<String>] = [:]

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

    /// Returns the sorted IDs of the groups that use any of these topics.
    func groups(of names: Set<String>) -> [String] {
        groups.isEmpty ? [] : names.reduce(into: Set<String>()) { $0.formUnion(groups[$1] ?? []) }.sorted()
    }
}
