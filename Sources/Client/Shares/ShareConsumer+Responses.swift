// Handles the responses of the leaders of partitions to a member of a share group.
//
// An error of the whole response ends the session, and with it the locks of its records. An error of a partition sends the member
// to another leader, or lets it try again.

import Basics
import Channel
import Environment
import WireProtocol

extension ShareConsumer {
    /// Errors after which the same acknowledgement may succeed: the broker could not store it.
    private static let passing: Set<ErrorCode> = [
        .coordinatorLoadInProgress, .coordinatorNotAvailable, .notCoordinator, .requestTimedOut, .notEnoughReplicas,
        .notEnoughReplicasAfterAppend, .networkException,
    ]
    private static let moved: Set<ErrorCode> = [
        .notLeaderOrFollower, .fencedLeaderEpoch, .unknownTopicOrPartition, .unknownTopicId, .leaderNotAvailable,
    ]
    /// Errors that last until someone changes the rights of the member.
    private static let denied: Set<ErrorCode> = [.topicAuthorizationFailed, .groupAuthorizationFailed]

    // MARK: Fetches

    func handleResponse(_ response: ShareFetchResponse, sent: ShareSession.Sent, _ session: ShareSession) {
        guard !endsSession(session, response.errorCode, response.errorMessage, sent) else { return }
        if response.acquisitionLockTimeoutMs > 0 { lockTimeout = .milliseconds(Int64(response.acquisitionLockTimeoutMs)) }
        var results: [SharedPartition: ErrorCode] = [:]
        var hasFailed = false
        var isEmpty = true
        for topic in response.responses {
            for data in topic.partitions {
                guard let partition = partition(topic.topicId, data.partitionIndex, session, sent) else { continue }
                results[partition] = data.acknowledgeErrorCode
                guard data.errorCode.isError else {
                    isEmpty = isEmpty && data.acquiredRecords.isEmpty
                    deliver(partition, data, session)
                    continue
                }
                hasFailed = true
                let hint = LeaderHint(data.currentLeader, response.nodeEndpoints)
                handleError(partition, data.errorCode, data.errorMessage, client.metadata.learn(hint, of: partition.name))
            }
        }
        finish(sent, results, session, hasFailed: hasFailed)
        if hasFailed { delay(session) }
        // A broker that does not wait for records would get the next request at once.
        if isEmpty { session.retryAt = max(session.retryAt, session.lastFetch + .milliseconds(20)) }
    }

    /// Finds a partition of the session or of the acknowledgements by the id of its topic.
    private func partition(
        _ id: Uuid, _ number: Int32, _ session: ShareSession, _ sent: ShareSession.Sent
    ) -> SharedPartition? {
        let matches = { (partition: SharedPartition) in partition.topicId == id && partition.name.partition == number }
        return session.partitions.first(where: matches) ?? sent.acknowledgements.keys.first(where: matches)
    }

    private func handleError(_ partition: SharedPartition, _ code: ErrorCode, _ message: String?, _ hasLearned: Bool) {
        let error = ClientError.refused(code, "\(partition.name)", message)
        if Self.denied.contains(code) { return fail(error) }
        if !hasLearned, code.refreshesMetadata || Self.moved.contains(code) { refreshLeaders() }
        if !Self.moved.contains(code) { onEvent?(.retrying(partition.name, error)) }
    }

    /// Delays the next request of the session by a backoff.
    private func delay(_ session: ShareSession) {
        var random = RandomSourceGenerator(client.environment.random)
        session.retryAt = loop.now + session.backoff.next(&random)
    }

    // MARK: Acknowledgements

    func handleResponse(_ response: ShareAcknowledgeResponse, sent: ShareSession.Sent, _ session: ShareSession) {
        guard !endsSession(session, response.errorCode, response.errorMessage, sent) else { return }
        var results: [SharedPartition: ErrorCode] = [:]
        for topic in response.responses {
            for data in topic.partitions {
                guard let partition = partition(topic.topicId, data.partitionIndex, session, sent) else { continue }
                results[partition] = data.errorCode
                guard data.errorCode.isError else { continue }
                _ = client.metadata.learn(LeaderHint(data.currentLeader, response.nodeEndpoints), of: partition.name)
            }
        }
        finish(sent, results, session)
    }

    func handleRenewal(
        _ response: ShareAcknowledgeResponse, _ renewed: [SharedPartition: HeldRecords], sentAt: Instant, _ session: ShareSession
    ) {
        guard !endsSession(session, response.errorCode, response.errorMessage, ShareSession.Sent()) else { return }
        var results: [SharedPartition: ErrorCode] = [:]
        for topic in response.responses {
            for data in topic.partitions {
                let found = renewed.keys.first { $0.topicId == topic.topicId && $0.name.partition == data.partitionIndex }
                if let found { results[found] = data.errorCode }
            }
        }
        for (partition, delivery) in renewed {
            switch results[partition] {
            case ErrorCode.none?: delivery.lockedAt = sentAt
            case let code? where Self.passing.contains(code): delay(session)
            default: delivery.isRenewable = false
            }
        }
    }

    /// Reports acknowledgements that the brokers have rejected, and repeats those that they could not store.
    private func finish(
        _ sent: ShareSession.Sent, _ results: [SharedPartition: ErrorCode], _ session: ShareSession, hasFailed: Bool = false
    ) {
        var firstError: ClientError?
        var isRepeated = false
        for (partition, acknowledgements) in sent.acknowledgements.sorted(by: { $0.key < $1.key }) where !acknowledgements.isEmpty {
            // Kafka leaves out no partition with acknowledgements.
            let code = results[partition] ?? .invalidRecordState
            guard code.isError else { continue }
            if Self.passing.contains(code), session.epoch > 0, session.backoff.failures < 10 {
                isRepeated = true
                for batch in acknowledgements.inOrder {
                    session.pending.acknowledgements[partition, default: Acknowledgements()].add(batch.offsets, batch.type)
                }
                continue
            }
            let error = ClientError.refused(code, "acknowledgement of \(partition.name)", nil)
            firstError = firstError ?? error
            reject(partition, acknowledgements, error)
        }
        guard isRepeated else {
            if !hasFailed { session.backoff.reset() }
            return sent.waiters.forEach { $0.finish(firstError) }
        }
        session.pendingSince = session.pendingSince ?? loop.now
        session.pending.waiters += sent.waiters
        delay(session)
    }

    private func reject(_ partition: SharedPartition, _ acknowledgements: Acknowledgements, _ error: ClientError) {
        let offsets = acknowledgements.inOrder.filter { $0.type != .gap }.map(\.offsets)
        if !offsets.isEmpty { onEvent?(.rejected(partition.name, offsets, error)) }
    }

    // MARK: The end of a session

    private func endsSession(_ session: ShareSession, _ code: ErrorCode, _ message: String?, _ sent: ShareSession.Sent) -> Bool {
        guard code.isError else { return false }
        let error = ClientError.refused(code, "share group '\(settings.group)'", message)
        session.inFlight = sent
        end(session, error)
        let isKnown = [.shareSessionNotFound, .invalidShareSessionEpoch, .shareSessionLimitReached].contains(code)
        if !isKnown, !code.isRetriable, !Self.moved.contains(code) { fail(error) }
        return true
    }

    /// The broker does not have the session any more, or cannot be reached. Other members may get its records.
    func end(_ session: ShareSession, _ error: ClientError) {
        let lost = [session.inFlight ?? ShareSession.Sent(), session.takePending()]
        session.inFlight = nil
        session.isFetching = false
        session.epoch = 0
        session.partitions = []
        for id in deliveries.keys.sorted() where deliveries[id]?.session === session { lose(id) }
        for sent in lost {
            for (partition, acknowledgements) in sent.acknowledgements.sorted(by: { $0.key < $1.key }) {
                reject(partition, acknowledgements, error)
            }
            for waiter in sent.waiters { waiter.finish(error) }
        }
        delay(session)
        schedule()
    }

    /// Ends the sessions whose connection has closed. A session with a request in flight ends when that fails.
    func connectionFailed(_ error: ChannelError) {
        guard case .closed(let address, _) = error else { return }
        for session in sessions.values where session.epoch > 0 && session.inFlight == nil {
            if client.metadata.broker(session.node)?.address == address { end(session, .channel(error)) }
        }
    }
}
