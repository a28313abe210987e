// The delta between two metadata images. It is computed once per view, so applying a change visits only the affected
// topics and groups.

package import Basics

package struct ImageChanges: Sendable {
    /// The end offset of the former image.
    package let since: Offset
    /// Topics that are new, deleted, or have changed partitions.
    package let topics: [Uuid]
    /// Topics that are gone, by name. Another one may have the name now.
    package let deleted: [String: Uuid]
    /// Groups whose configuration has changed, in order.
    package let groups: [String]
    /// Whether the configuration of a broker, or of all, or the level of a feature has changed.
    package let hasClusterSettings: Bool

    package init(from old: ClusterImage, to new: ClusterImage) {
        since = old.endOffset
        topics = new.topics.changedKeys(since: old.topics)
        let gone = topics.compactMap { id in
            old.topics[id].flatMap { new.topicIds[$0.name] == id ? nil : ($0.name, id) }
        }
        deleted = Dictionary(gone) { first, _ in first }
        let resources = new.configurations.changedKeys(since: old.configurations)
        groups = resources.filter { $0.kind == .group }.map(\.name).sorted()
        hasClusterSettings = old.features != new.features || resources.contains { $0.kind == .broker }
    }
}
