// Ends the atomic commits that have scheduled messages in a delay log. Normally the committing broker reports the
// outcome. In case it has failed, the log's leader asks the transaction coordinator.
//
// Owner: the delay log's event loop.

import Basics
import CoordinatorRuntime
import DataPath
import Transactions

extension DelayLogLeader {
    private static let commitQueryInterval = Duration.seconds(1)

    /// Writes a record even for an unknown commit, so that a deposed leader cannot report success.
    func end(_ commit: CommitId, of target: DelayTarget, isCommitted: Bool, completion: @escaping (Bool) -> Void) {
        cancellations.append(({ self.state.recordsEnding(commit, of: target, isCommitted: isCommitted) }, completion))
        wake()
    }

    /// Asks for the commit's outcome for as long as it stays undecided here.
    func watch(_ commit: CommitId, of target: DelayTarget) {
        after(DelayLogLeader.commitQueryInterval) { [self, generation] in
            guard state.targets[target]?.undecided[commit] != nil else { return }
            let watchAgain = { if generation == self.generation { self.watch(commit, of: target) } }
            delays.transactions.send(CommitRequest(.query, commit)) { [self] status in
                guard status == .committed || status == .aborted else { return watchAgain() }
                end(commit, of: target, isCommitted: status == .committed) { _ in watchAgain() }
            }
        }
    }

    func watchLoadedCommits() {
        for (id, target) in state.targets.filter({ !$1.undecided.isEmpty }).sorted(by: { $0.key < $1.key }) {
            for commit in target.undecided.keys.sorted() { watch(commit, of: id) }
        }
    }
}
