// The active controller: the first records of its epoch, the end of its leadership, and no-op records.

import Basics
import ClusterImage
import Configuration
import Controller
import Environment
import KafkaProtocol
import Log
import Raft

extension MetadataDriver {
    // MARK: Election

    /// Begins to lead in `epoch`. The first batch of the epoch has the leader change and, if the log does not name them
    /// yet or has an old endpoint of this node, the voters (KIP-853).
    func lead(_ epoch: LeaderEpoch, granting: [ReplicaKey]) {
        // An earlier effect of the same turn may have ended the leadership.
        guard quorum.isLeader, quorum.epoch == epoch else { return }
        logger.info("metadata", message: "leads the quorum", fields: [("epoch", "\(epoch)")])
        isActive = true
        log.beginEpoch(epoch)
        let change = LeaderChangeMessage {
            $0.leaderId = quorum.local.id.rawValue
            $0.voters = quorum.voters.voters.map { LeaderChangeMessage.Voter(id: $0.key.id) }
            $0.grantingVoters = granting.map { LeaderChangeMessage.Voter(id: $0.id) }
        }
        var records = [ControlType.leaderChange.record(change)]
        let voters = votersToRecord
        if let voters {
            records.append(MetadataDriver.kraftVersionRecord)
            records.append(ControlType.voters.record(voters.record))
        }
        let everything = ChangedTopics(topics: [], everything: true)
        append(records, isControl: true, changed: everything, voters: voters) { failure in
            guard case .storage(let error) = failure else { return }
            guard error.isOutOfResources else { return self.fail(error) }
            // Another voter may have free space. A lone voter stands for election again until it has.
            self.logger.error(
                "metadata", message: "cannot act as the active controller: the disk of the metadata log is full",
                fields: [("reason", "\(error)")])
            self.resign()
        }
        guard failure == nil, isActive else { return }
        if controller.image.isInTransaction { append(controller.abandonTransaction()) { _ in } }
        if controller.image.level(of: "metadata.version") == 0, !bootstrap.isEmpty {
            append(controller.bootstrap(bootstrap)) { _ in }
        }
        sessions.begin(
            controller.image.brokers.values.filter { !$0.isFenced }.map(\.id).sorted(), at: nextOffset + -1,
            now: loop.now)
        scheduleSessionExpiry()
        scheduleNoOpRecord()
    }

    /// Says that the log names the voters.
    private static let kraftVersionRecord = ControlType.kraftVersion.record(KRaftVersionRecord { $0.kRaftVersion = 1 })

    /// The voters that the log must name; nil if it has them, with the present endpoints of this node.
    private var votersToRecord: VoterSet? {
        let known = quorum.voters
        guard known.isDynamic else { return nil }
        let moved = known.moved(quorum.local, to: senderInfo.endpoints)
        return quorum.voterHistory.latestOffset == .none && log.startOffset == .zero || moved != known ? moved : nil
    }

    /// Ends the leadership. Records that are not committed get the result NOT_CONTROLLER, although the next leader may
    /// still commit them.
    func stopLeading() {
        logger.info("metadata", message: "no longer leads the quorum", fields: [("epoch", "\(epoch)")])
        isActive = false
        updateBalance()
        if let sessionTimer { loop.cancel(sessionTimer) }
        sessionTimer = nil
        let completions = pendingCommits.compactMap(\.completion)
        for index in pendingCommits.indices { pendingCommits[index].completion = nil }
        for completion in completions { completion(.notController) }
    }

    func append(_ voters: VoterSet) {
        guard isActive else { return }
        var records = [ControlType.voters.record(voters.record)]
        if !quorum.voters.isDynamic { records.insert(MetadataDriver.kraftVersionRecord, at: 0) }
        append(records, isControl: true, changed: ChangedTopics(), voters: voters) { _ in }
    }

    /// Each broker's replica capacity under its open-file limit, if reported.
    var replicaLimits: [NodeId: Int] {
        var limits = sessions.replicaLimits
        limits[quorum.local.id] = callbacks.replicaLimit()
        return limits
    }

    // MARK: No-op records

    /// Appends a no-op record when no other record was appended for `metadata.max.idle.interval.ms`, so that the
    /// progress of followers shows (KIP-835). A lone node has no followers, and writes such records only if the key is
    /// set.
    private func scheduleNoOpRecord() {
        let key = BrokerKeys.metadataMaxIdleIntervalMs
        guard node[key] > 0, quorum.voters.voters.count > 1 || node.origin(of: key.name) != .defaultValue else {
            return
        }
        let end = log.endOffset
        let leading = epoch
        _ = loop.schedule(at: loop.now + .milliseconds(node[key])) {
            guard !self.isClosed, self.isActive, self.epoch == leading else { return }
            if self.log.endOffset == end { self.append([VersionedRecord(.noOp(NoOpRecord()), version: 0)]) { _ in } }
            self.scheduleNoOpRecord()
        }
    }
}

extension LeaderChangeMessage.Voter {
    fileprivate init(id: NodeId) { self.init { $0.voterId = id.rawValue } }
}

extension VoterSet {
    /// Returns the voters with new endpoints of the voter `key`; without `endpoints` they are unchanged.
    func moved(_ key: ReplicaKey, to endpoints: [Voter.Endpoint]) -> VoterSet {
        guard !endpoints.isEmpty else { return self }
        return VoterSet(
            voters.map { voter in
                guard voter.key == key else { return voter }
                var voter = voter
                voter.endpoints = endpoints
                return voter
            })
    }
}
