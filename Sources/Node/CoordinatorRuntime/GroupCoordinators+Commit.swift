// The protocol-independent offset commit path. Existing partitions go to the group coordinator; unknown ones are
// rejected here.

import Basics
import ClusterImage
package import Groups
package import KafkaProtocol
package import ReplicaManagement

extension GroupCoordinators {
    /// Commits offsets and completes on this loop. With `transaction`, they take effect only when it commits.
    package func commit(
        _ parts: ResolvedOffsetCommit, in transaction: OffsetTransaction? = nil, by client: GroupClient,
        within delay: Duration, completion: @escaping ([OffsetCommit.Topic]) -> Void
    ) {
        guard !parts.isEmpty else { return completion(parts.result([])) }
        submit(parts.known.groupId, within: delay) { [commit = parts.known] core, token, moment in
            core.commitOffsets(commit, in: transaction, client: client, token: token, moment: moment)
        } completion: { outcome in
            switch outcome {
            case .success(let decided): completion(parts.result(decided))
            case .failure(let error): completion(parts.refused(error.code))
            }
        }
    }
}

/// An offset commit, split into existing partitions and errors for unknown ones.
package struct ResolvedOffsetCommit {
    /// The commit for existing partitions. Its topics have names.
    fileprivate var known: OffsetCommit
    private var unknown: [OffsetCommit.Topic] = []
    private let usesIds: Bool

    /// `usesIds`: `commit` names topics by ID.
    package init(_ commit: OffsetCommit, usesIds: Bool, view: ClusterView) {
        known = commit
        self.usesIds = usesIds
        known.topics = []
        for topic in commit.topics { add(topic, view: usesIds ? view.topic(topic.id) : view.topic(topic.name)) }
    }

    /// Whether the coordinator has nothing to decide.
    package var isEmpty: Bool { known.topics.isEmpty }

    private mutating func add(_ topic: OffsetCommit.Topic, view: TopicView?) {
        var existing = topic
        var missing = topic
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
