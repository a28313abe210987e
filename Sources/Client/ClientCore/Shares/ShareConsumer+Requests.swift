// ShareFetch and ShareAcknowledge requests to partition leaders. Acknowledgements piggyback on the next fetch. They are
// sent separately if no fetch is due or a commit is waiting for them.

import Basics
import Environment
import KafkaConnection
import KafkaProtocol

extension ShareConsumer {
    func scheduleRequests() {
        guard !isScheduled, !isClosed else { return }
        isScheduled = true
        loop.runNext { self.sendDue() }
    }

    /// Sends all requests that are due.
    private func sendDue() {
        isScheduled = false
        guard !isClosed else { return }
        dropExpiredDeliveries()
        var wanted: [NodeId: Set<ShareTopicPartition>] = [:]
        var isLeaderMissing = false
        for partition in assigned where closeHandler == nil {
            guard let leader = client.metadata.leader(of: partition.name) else {
                isLeaderMissing = true
                continue
            }
            wanted[leader, default: []].insert(partition)
            if sessions[leader] == nil { sessions[leader] = ShareSession(leader) }
        }
        if isLeaderMissing { refreshLeaders() }
        // Visit the least recently fetched broker first, because record-limit mode allows only one fetch in flight.
        let order = sessions.values.sorted { ($0.lastFetch, $0.node) < ($1.lastFetch, $1.node) }
        for session in order where session.inFlight == nil {
            if session.retryAt > loop.now {
                timer.set(session.retryAt)
            } else {
                send(session, wanted: wanted[session.node] ?? [])
            }
        }
        if let closeHandler, sessions.values.allSatisfy({ $0.inFlight == nil && $0.epoch == 0 }) { closeHandler(nil) }
    }

    private func send(_ session: ShareSession, wanted: Set<ShareTopicPartition>) {
        guard closeHandler == nil else {
            if session.epoch > 0 { acknowledge(session, isLast: true) }
            return
        }
        let shouldFetch = mayFetch && !wanted.isEmpty
        let pending = session.pending.acknowledgements.keys
        // Piggybacking acknowledgements of an unwanted partition on a fetch would add that partition to the session.
        let hasAcksForOtherPartitions = pending.contains { !wanted.contains($0) }
        let isDue = session.pendingSince.map { $0 + settings.acknowledgementDelay <= loop.now } ?? false
        if session.epoch > 0, !pending.isEmpty, session.isUrgent || hasAcksForOtherPartitions || (isDue && !shouldFetch)
        {
            acknowledge(session)
        } else if let renewed = renewable(of: session), session.epoch > 0 {
            renew(renewed, session: session)
        } else if shouldFetch {
            fetch(session, wanted: wanted)
        } else if let since = session.pendingSince {
            timer.set(since + settings.acknowledgementDelay)
        }
    }

    func refreshLeaders() {
        let topics = Set(assigned.map(\.name.topic)).sorted()
        client.refreshMetadata(topics: topics, deadline: loop.now + .seconds(30)) { [weak self] _ in
            guard let self else { return }
            timer.set(loop.now + .milliseconds(100))
        }
    }

    // MARK: Requests

    private func fetch(_ session: ShareSession, wanted: Set<ShareTopicPartition>) {
        let sent = session.takePending()
        var topics = sent.acknowledgements
        for partition in wanted where !session.partitions.contains(partition) && topics[partition] == nil {
            topics[partition] = Acknowledgements()
        }
        let forgotten = session.partitions.subtracting(wanted)
        let nodes = max(1, sessions.count)
        let wait = min(settings.fetchWait, lockTimeout / 4)
        let capacity = maxRecords - unackedCount
        let request = ShareFetchRequest {
            $0.groupId = settings.group
            $0.memberId = memberId
            $0.shareSessionEpoch = session.nextEpoch()
            // Record-limit mode fetches from one broker at a time, so divide the wait among the brokers.
            $0.maxWaitMs = Int32(clamping: (settings.usesRecordLimitMode ? wait / nodes : wait).wholeMilliseconds)
            $0.minBytes = 1
            $0.maxBytes = Int32(clamping: settings.maxFetchBytes)
            $0.maxRecords = Int32(clamping: max(1, settings.usesRecordLimitMode ? capacity : capacity / nodes))
            $0.batchSize = Int32(clamping: max(1, maxRecords))
            $0.shareAcquireMode = settings.usesRecordLimitMode ? 1 : 0
            $0.topics = topics.requestTopics()
            $0.forgottenTopicsData = Dictionary(grouping: forgotten, by: \.topicId).sorted { $0.key < $1.key }.map {
                id, partitions in
                ShareFetchRequest.ForgottenTopic {
                    $0.topicId = id
                    $0.partitions = partitions.map(\.name.partition).sorted()
                }
            }
        }
        session.partitions = wanted
        session.isFetching = true
        session.lastFetch = loop.now
        let timeout = settings.fetchWait + client.settings.requestTimeout
        send(request, sent: sent, session: session, timeout: timeout) { [self] in
            handleResponse($0, sent: $1, session: session)
        }
    }

    private func acknowledge(_ session: ShareSession, isLast: Bool = false) {
        let sent = session.takePending()
        let epoch = isLast ? -1 : session.nextEpoch()
        let request = acknowledgeRequest(sent.acknowledgements, epoch: epoch)
        if isLast { session.epoch = 0 }
        send(request, sent: sent, session: session, timeout: client.settings.requestTimeout) { [self] in
            handleResponse($0, sent: $1, session: session)
        }
    }

    private func acknowledgeRequest(
        _ acknowledgements: [ShareTopicPartition: Acknowledgements], epoch: Int32, renews: Bool = false
    ) -> ShareAcknowledgeRequest {
        ShareAcknowledgeRequest {
            $0.groupId = settings.group
            $0.memberId = memberId
            $0.shareSessionEpoch = epoch
            $0.isRenewAck = renews
            $0.topics = acknowledgements.requestTopics()
        }
    }

    /// Sends a share session request. A connection failure ends the session, and the broker releases its records.
    private func send<Request: RequestMessage>(
        _ request: Request, sent: ShareSession.AckPayload, session: ShareSession, timeout: Duration,
        completion: @escaping (Request.Response, ShareSession.AckPayload) -> Void
    ) {
        session.inFlight = sent
        guard let broker = client.metadata.broker(session.node),
            case .channel(let channel) = channels.availability(to: broker.address)
        else {
            return loop.runNext { [self] in
                end(
                    session,
                    error: .timedOut("\(Request.apiKey)", last: .other("no connection to broker \(session.node)")))
                refreshLeaders()
            }
        }
        channel.send(request, timeout: timeout, requiresAllFields: true) { [self] result in
            switch result {
            case .success(let response):
                let sent = session.inFlight ?? ShareSession.AckPayload()
                session.inFlight = nil
                session.isFetching = false
                completion(response, sent)
                scheduleRequests()
            case .failure(let error):
                end(session, error: .channel(error))
                if error.isRetriable { refreshLeaders() } else { fail(.channel(error)) }
            }
        }
    }

    // MARK: Locks

    /// Drops deliveries whose locks have expired, and sets the timer for the next expiration or renewal.
    private func dropExpiredDeliveries() {
        for id in deliveries.keys.sorted() where deliveries[id].map({ $0.lockedUntil <= loop.now }) ?? false {
            dropDelivery(id)
        }
        let nextExpiration = deliveries.values.lazy.map(\.lockedUntil).min()
        let renewals = deliveries.values.lazy.compactMap { [self] in $0.renewalTime(settings.maxLockDuration) }.filter {
            [self] in
            $0 > loop.now
        }
        if let next = [nextExpiration, renewals.min()].compactMap({ $0 }).min() { timer.set(next) }
    }

    /// Returns the deliveries whose locks are due for renewal, at most one per partition, because a partition's
    /// renewals succeed or fail together.
    private func renewable(of session: ShareSession) -> [ShareTopicPartition: LockedDelivery]? {
        var found: [ShareTopicPartition: LockedDelivery] = [:]
        for (_, delivery) in deliveries.sorted(by: { $0.key < $1.key }) where delivery.session === session {
            guard let time = delivery.renewalTime(settings.maxLockDuration), time <= loop.now else { continue }
            if found[delivery.partition] == nil { found[delivery.partition] = delivery }
        }
        return found.isEmpty ? nil : found
    }

    private func renew(_ renewed: [ShareTopicPartition: LockedDelivery], session: ShareSession) {
        guard let broker = client.metadata.broker(session.node),
            case .channel(let channel) = channels.availability(to: broker.address),
            channel.peerVersions?.latestUsableVersion(ShareAcknowledgeRequest.self) ?? 2 >= 2
        else {
            for delivery in renewed.values { delivery.isRenewable = false }
            return scheduleRequests()
        }
        let acknowledgements = renewed.mapValues { delivery in
            var renewals = Acknowledgements()
            for range in delivery.unacked.ranges { renewals.add(range, type: .renew) }
            return renewals
        }
        let request = acknowledgeRequest(acknowledgements, epoch: session.nextEpoch(), renews: true)
        let sentAt = loop.now
        send(request, sent: ShareSession.AckPayload(), session: session, timeout: client.settings.requestTimeout) {
            [self] response, _ in
            handleRenewal(response, renewed: renewed, sentAt: sentAt, session: session)
        }
    }
}
