// The delta between two metadata images. It is computed once per view, so applying a change visits only the affected
// topics and groups.

package import Basics

package struct ImageChanges: Sendable {
    /// The end offset of the previous image.
    package let previousEndOffset: Offset
    /// Topics that are new, deleted, or have changed partitions.
    package let topics: [Uuid]
    /// The IDs of deleted topics, by name. A new topic may already have reused the name.
    package let deletedTopics: [String: Uuid]
    /// The sorted names of the groups whose configuration changed.
    package let groups: [String]
    /// Whether a per-broker setting, a cluster-wide broker setting or a feature level changed.
    package let clusterSettingsChanged: Bool

    package init(from old: ClusterImage, to new: ClusterImage) {
        previousEndOffset = old.endOffset
        topics = new.topics.changedKeys(since: old.topics)
        let removed = topics.compactMap { id in
            old.topics[id].flatMap { new.topicIds[$0.name] == id ? nil : ($0.name, id) }
        }
        deletedTopics = Dictionary(removed) { first, _ in first }
        let resources = new.configurations.changedKeys(since: old.configurations)
        groups = resources.filter { $0.kind == .group }.map(\.name).sorted()
        clusterSettingsChanged = old.features != new.features || resources.contains { $0.kind == .broker }
    }
}
