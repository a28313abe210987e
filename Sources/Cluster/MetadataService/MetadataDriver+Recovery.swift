// The driver's part in protecting committed metadata from voters that have lost state (see `Quorum+Recovery`). It records
// what is committed, rejects nodes with another history, reports waits, and applies `martlet storage force-vote`.

import Basics
import Configuration
import Environment
import Log
import Raft

extension MetadataDriver {
    /// How often a recovering controller looks for the operator's `force-vote` file.
    private static let forceVotePollInterval: Duration = .milliseconds(500)

    // MARK: Committed history

    /// Stores the history ID and the committed offset, with which this node later recognizes a leader that lacks
    /// committed records.
    func recordCommittedHistory() {
        guard failure == nil, !isClosed, quorum.highWatermark > .zero else { return }
        if quorum.state.historyId == nil, let firstBatchTime {
            execute(quorum.recordHistoryId(firstBatchTime, now: loop.now))
        }
        if node.isController, quorum.voters.voters.count > 1 {
            committedOffset.advance(to: min(quorum.highWatermark, quorum.log.durableEnd))
        }
    }

    /// The history ID for outgoing messages.
    package var wireHistoryId: Int64 { quorum.state.historyId?.milliseconds ?? -1 }

    /// Whether a message with `historyId` may come from this node's cluster. Earlier releases, Apache Kafka and nodes
    /// without committed records send no ID.
    package func sharesHistory(with historyId: Int64) -> Bool {
        historyId == -1 || wireHistoryId == -1 || historyId == wireHistoryId
    }

    // MARK: Reporting

    /// Reports the start and end of this replica's recovery, and changes in what the quorum is waiting for.
    func reportRecovery() {
        if quorum.isRecovering != wasRecovering {
            wasRecovering = quorum.isRecovering
            if wasRecovering { recoveryStarted() } else { recoveryEnded() }
        }
        if quorum.hasResponsiveLeader, !quorum.isRecovering, !recoveringVoters.isEmpty { recoveringVoters = [] }
        let wait = currentQuorumWait
        guard wait != quorumWait else { return }
        quorumWait = wait
        callbacks.quorumWaitChanged(wait)
        guard let wait else { return }
        logger.warning(
            "quorum", message: "waiting for voters with a complete metadata log",
            fields: [("reason", wait.description(revealsPaths: true))])
    }

    private func recoveryStarted() {
        logger.info("quorum", message: "this controller does not vote until it has caught up with the quorum leader")
        pollForceVote()
    }

    private func recoveryEnded() {
        logger.info("quorum", message: "this controller votes again")
        // Requests to the active controller were waiting for the recovery.
        callbacks.controllerChanged(quorum.leader ?? .none, isActive)
    }

    private var currentQuorumWait: QuorumWait? {
        let isLocalRecovering = quorum.isRecovering && quorum.isVoter
        guard isLocalRecovering || !recoveringVoters.isEmpty else { return nil }
        let voters = quorum.voters.voters.map(\.key.id)
        let recovering = voters.filter { $0 == quorum.local.id ? isLocalRecovering : recoveringVoters.contains($0) }
        let missing = voters.filter { id in
            id != quorum.local.id && controllerAddress(id).map(unresponsiveControllers.contains) == true
        }
        guard !recovering.isEmpty, voters.count - recovering.count - missing.count < quorum.requiredIntactVoters else {
            return nil
        }
        return QuorumWait(
            recovering: recovering, missing: missing, isDynamic: quorum.voters.isDynamic,
            local: isLocalRecovering ? QuorumWait.LocalVoter(id: quorum.local.id, directory: store.logDirectory) : nil)
    }

    /// Records whether the voter at `address` is recovering, according to its last response.
    func recordStanding(at address: SocketAddress, isRecovering: Bool) {
        guard isRecovering || !recoveringVoters.isEmpty else { return }
        for voter in quorum.voters.voters where controllerAddress(voter.key.id) == address {
            if isRecovering { recoveringVoters.insert(voter.key.id) } else { recoveringVoters.remove(voter.key.id) }
        }
    }

    // MARK: Forced voting

    /// Looks for the `force-vote` file until the recovery ends. A file needs neither a quorum leader nor the
    /// credentials and ACLs in the metadata log, and also reaches a stopped node.
    private func pollForceVote() {
        _ = loop.schedule(at: loop.now + MetadataDriver.forceVotePollInterval) {
            guard !self.isClosed, self.failure == nil, self.quorum.isRecovering else { return }
            let store = self.store
            let driver = Confined(self, to: self.loop)
            self.environment.pool(for: .metadata).run {
                // After an error, the next poll tries again.
                let exists = try? MetadataLogMarker.forceVote.exists(in: store.directory, fileSystem: store.fileSystem)
                driver.confinement.post { driver.value.forceVotePolled(isRequested: exists == true) }
            }
        }
    }

    private func forceVotePolled(isRequested: Bool) {
        guard !isClosed, failure == nil else { return }
        if isRequested, quorum.isRecovering, !quorum.isVoter {
            logger.warning(
                "quorum", message: "force-vote has no effect, because this log directory is not a voter of the quorum",
                fields: [], atMostEvery: .seconds(30))
        } else if isRequested, quorum.isRecovering {
            execute(quorum.forceVoting(now: loop.now))
            if !quorum.isRecovering {
                logger.warning(
                    "quorum", message: "forced to vote without catching up; committed metadata changes may be lost")
            }
        }
        pollForceVote()
    }
}
