// Keeps the messages of a queue's prepared commits away from consumers, expiry and length limits after the share
// partition has been loaded. The queue engine decides what happens to them.

import Basics
import Environment
import KafkaProtocol
import Partitions

extension SharePartitionLeader {
    /// Call before anything else uses a loaded state.
    func withholdPreparedMessages() {
        for commit in checkpoint.preparedCommits {
            for offsets in commit.offsets { window.acquireAvailable(in: offsets) }
        }
        removeFinishedCommits()
        guard !checkpoint.preparedCommits.isEmpty else { return }
        loop.runNext { [self] in if !isClosed { group.localGroups.queueFrontend?.startLeader(ofQueue: key.topicId) } }
    }

    func removeFinishedCommits() {
        let remaining = checkpoint.preparedCommits.compactMap { $0.removing(where: window.isStoredAsFinished) }
        if remaining != checkpoint.preparedCommits { updateCheckpoint { $0.preparedCommits = remaining } }
    }
}
