// The protocol-independent offset commit path. Existing partitions go to the group coordinator; unknown ones are
// rejected here.

import Basics
import ClusterImage
package import Groups
package import KafkaProtocol
package import ReplicaManagement

extension GroupCoordinators {
    /// Commits offsets and completes on this loop. With `transaction`, they take effect only when it commits. `delay`
    /// is not a timeout: it is how long each hop to and from the coordinator's event loop may be deferred.
    package func commit(
        _ resolved: ResolvedOffsetCommit, in transaction: OffsetTransaction? = nil, by client: GroupClient,
        within delay: Duration, completion: @escaping ([OffsetCommit.Topic]) -> Void
    ) {
        guard !resolved.isEmpty else { return completion(resolved.result([])) }
        submit(resolved.known.groupId, within: delay) { [commit = resolved.known] core, token, moment in
            core.commitOffsets(commit, in: transaction, client: client, token: token, moment: moment)
        } completion: { outcome in
            switch outcome {
            case .success(let coordinatorResults): completion(resolved.result(coordinatorResults))
            case .failure(let error): completion(resolved.errorResult(error.code))
            }
        }
    }
}

/// An offset commit, split into existing partitions and errors for unknown ones.
package struct ResolvedOffsetCommit {
    /// The commit for existing partitions, with topic names resolved.
    fileprivate var known: OffsetCommit
    private var unknown: [OffsetCommit.Topic] = []
    private let usesIds: Bool

    /// Pass `usesIds` if `commit` identifies topics by ID instead of by name.
    package init(_ commit: OffsetCommit, usesIds: Bool, view: ClusterView) {
        known = commit
        self.usesIds = usesIds
        known.topics = []
        for topic in commit.topics { add(topic, view: usesIds ? view.topic(topic.id) : view.topic(topic.name)) }
    }

    /// Whether there is nothing to submit to the coordinator.
    package var isEmpty: Bool { known.topics.isEmpty }

    private mutating func add(_ topic: OffsetCommit.Topic, view: TopicView?) {
        var existing = topic
        var missing = topic
        existing.name = view?.name ?? topic.name
        if topic.partitions.contains(where: { view?.image.partitions[$0.index] == nil }) {
            existing.partitions.removeAll { view?.image.partitions[$0.index] == nil }
            missing.partitions.removeAll { view?.image.partitions[$0.index] != nil }
            unknown.append(missing.withError(usesIds && view == nil ? .unknownTopicId : .unknownTopicOrPartition))
        }
        if !existing.partitions.isEmpty { known.topics.append(existing) }
    }

    /// Returns the commit's result with every existing partition failed with `code`.
    package func errorResult(_ code: ErrorCode) -> [OffsetCommit.Topic] {
        result(known.topics.map { $0.withError(code) })
    }

    /// Merges the coordinator's results with the errors for unknown partitions, one entry per topic.
    fileprivate func result(_ coordinatorResults: [OffsetCommit.Topic]) -> [OffsetCommit.Topic] {
        guard !unknown.isEmpty || coordinatorResults.count > 1 else { return coordinatorResults }
        var topics: [OffsetCommit.Topic] = []
        if usesIds {
            topics.append(unknown + coordinatorResults, by: \.id) { $0.partitions += $1.partitions }
        } else {
            topics.append(unknown + coordinatorResults, by: \.name) { $0.partitions += $1.partitions }
        }
        return topics
    }
}
