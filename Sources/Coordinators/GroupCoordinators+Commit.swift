// The way of a commit of offsets, for any protocol: the coordinator of the group decides on partitions that exist, and the others get
// their errors here.

import Basics
import ClusterImage
package import Groups
package import Replicas
package import WireProtocol

extension GroupCoordinators {
    /// Commits offsets, then calls `then` in this loop. With `transaction` they count when that is committed.
    package func commit(
        _ parts: CommitParts, in transaction: OffsetTransaction? = nil, by client: GroupClient, within delay: Duration,
        then: @escaping ([OffsetCommit.Topic]) -> Void
    ) {
        guard !parts.isEmpty else { return then(parts.result([])) }
        ask(parts.known.groupId, within: delay) { [commit = parts.known] core, token, moment in
            core.commitOffsets(commit, in: transaction, client, token, moment)
        } then: { outcome in
            switch outcome {
            case .success(let decided): then(parts.result(decided))
            case .failure(let error): then(parts.refused(error.code))
            }
        }
    }
}

/// A commit in two parts: what the coordinator decides, and the errors of partitions that do not exist.
package struct CommitParts {
    /// The commit for existing partitions. Its topics have names.
    fileprivate var known: OffsetCommit
    private var unknown: [OffsetCommit.Topic] = []
    private let usesIds: Bool

    /// `usesIds`: `commit` names topics by id.
    package init(_ commit: OffsetCommit, usesIds: Bool, _ view: ClusterView) {
        (known, self.usesIds) = (commit, usesIds)
        known.topics = []
        for topic in commit.topics { add(topic, usesIds ? view.topic(topic.id) : view.topic(topic.name)) }
    }

    /// Whether the coordinator has nothing to decide.
    package var isEmpty: Bool { known.topics.isEmpty }

    private mutating func add(_ topic: OffsetCommit.Topic, _ view: TopicView?) {
        var (existing, missing) = (topic, topic)
        existing.name = view?.name ?? topic.name
        if topic.partitions.contains(where: { view?.image.partitions[$0.index] == nil }) {
            existing.partitions.removeAll { view?.image.partitions[$0.index] == nil }
            missing.partitions.removeAll { view?.image.partitions[$0.index] != nil }
            unknown.append(missing.refused(usesIds && view == nil ? .unknownTopicId : .unknownTopicOrPartition))
        }
        if !existing.partitions.isEmpty { known.topics.append(existing) }
    }

    /// Returns the result of the whole commit if all partitions that exist have this error.
    package func refused(_ code: ErrorCode) -> [OffsetCommit.Topic] { result(known.topics.map { $0.refused(code) }) }

    /// Returns the result of the whole commit, with one entry for each topic. `decided` is that of `known`.
    fileprivate func result(_ decided: [OffsetCommit.Topic]) -> [OffsetCommit.Topic] {
        guard !unknown.isEmpty || decided.count > 1 else { return decided }
        var topics: [OffsetCommit.Topic] = []
        if usesIds {
            topics.append(unknown + decided, by: \.id) { $0.partitions += $1.partitions }
        } else {
            topics.append(unknown + decided, by: \.name) { $0.partitions += $1.partitions }
        }
        return topics
    }
}
