// Sends the consumer's fetch requests and handles the responses. Fetch sessions (KIP-227) are not used, because they
// save little for a client that reads few partitions.

import Basics
import Bytes
import Environment
import KafkaConnection
import KafkaProtocol
import Records

extension Consumer {
    func scheduleFetches() {
        guard !isScheduled, !isClosed else { return }
        isScheduled = true
        loop.runNext { self.startFetches() }
    }

    /// Sends all fetches that are due.
    private func startFetches() {
        isScheduled = false
        guard !isClosed, bufferedBytes < settings.bufferBytes else { return }
        guard !client.isClosed else {
            for partition in fetchOrder { fail(partition, error: .closed) }
            return
        }
        let now = loop.now
        var wakeAt = Instant.distantFuture
        var missing: Set<String> = []
        var byNode: [(node: NodeId, partitions: [TopicPartition])] = []
        for partition in fetchOrder {
            guard let state = assigned[partition], !state.isPaused, !state.isInFlight else { continue }
            if let stop = state.stop, state.position >= stop { continue }
            guard state.retryAt <= now else {
                wakeAt = min(wakeAt, state.retryAt)
                continue
            }
            guard let node = state.preferredReplica ?? client.metadata.leader(of: partition) else {
                missing.insert(partition.topic)
                retryLater(partition)
                continue
            }
            guard !nodesInFlight.contains(node) else { continue }
            if let index = byNode.firstIndex(where: { $0.node == node }) {
                byNode[index].partitions.append(partition)
            } else {
                byNode.append((node, [partition]))
            }
        }
        for (node, partitions) in byNode { fetch(partitions, from: node) }
        if !missing.isEmpty { refreshLeaders(missing.sorted()) }
        timer.set(wakeAt)
    }

    /// Refreshes the leaders of the topics. Fails the partitions of any topic that has a non-retriable error, and
    /// those of a deleted topic if the caller is waiting for an end that they would never reach.
    private func refreshLeaders(_ topics: [String]) {
        client.refreshMetadata(topics: topics, deadline: loop.now + .seconds(30)) { [self] result in
            if case .success(let metadata) = result {
                for partition in fetchOrder where topics.contains(partition.topic) {
                    guard let topic = metadata[partition.topic], topic.error.isError else { continue }
                    let isRequired = settings.requiresTopics || assigned[partition]?.isBeforeStop == true
                    let isDeleted = topic.error == .unknownTopicOrPartition
                    guard !topic.error.isRetriable || (isDeleted && isRequired) else { continue }
                    fail(partition, error: .refused(topic.error, subject: "topic '\(partition.topic)'", message: nil))
                }
            }
            scheduleFetches()
        }
    }

    private func retryLater(_ partition: TopicPartition) {
        guard var state = assigned[partition] else { return }
        state.failures += 1
        state.retryAt = loop.now + .milliseconds(min(1000, 50 << min(state.failures, 5)))
        state.preferredReplica = nil
        assigned[partition] = state
    }

    private func fail(_ partition: TopicPartition, error: ClientError) {
        unassign(partition)
        emit(.failed(partition, error))
    }

    // MARK: Requests

    private func fetch(_ partitions: [TopicPartition], from node: NodeId) {
        guard let channel = client.channel(to: node, among: channels) else {
            for partition in partitions { retryLater(partition) }
            return refreshLeaders(Array(Set(partitions.map(\.topic))).sorted())
        }
        nodesInFlight.insert(node)
        var requested: [TopicPartition: Offset] = [:]
        for partition in partitions {
            assigned[partition]?.isInFlight = true
            requested[partition] = assigned[partition]?.position
        }
        let request = request(for: partitions)
        channel.send(request, timeout: settings.fetchWait + client.settings.requestTimeout) { [self] result in
            nodesInFlight.remove(node)
            for partition in partitions { assigned[partition]?.isInFlight = false }
            guard !isClosed else { return }
            switch result {
            case .success(let response): handleResponse(response, requested: requested)
            case .failure(let error) where error.isRetriable:
                for partition in partitions { retryLater(partition) }
                refreshLeaders(Array(Set(partitions.map(\.topic))).sorted())
            case .failure(let error): for partition in partitions { fail(partition, error: .channel(error)) }
            }
            scheduleFetches()
        }
    }

    private func request(for partitions: [TopicPartition]) -> FetchRequest {
        let states = partitions.compactMap { partition in assigned[partition].map { (partition, $0) } }
        return FetchRequest {
            $0.maxWaitMs = Int32(clamping: settings.fetchWait.wholeMilliseconds)
            $0.minBytes = Int32(clamping: settings.minFetchBytes)
            $0.maxBytes = Int32(clamping: settings.maxFetchBytes)
            $0.isolationLevel = settings.readsCommitted ? 1 : 0
            $0.rackId = settings.rack
            $0.topics = byTopic(states).map { topic in
                let known = client.metadata[topic.name]
                return FetchRequest.FetchTopic {
                    $0.topic = topic.name
                    $0.topicId = known?.id ?? .zero
                    $0.partitions = topic.items.map { number, state in
                        FetchRequest.FetchPartition {
                            // A follower that is merely behind would report a truncation.
                            if state.preferredReplica == nil { $0.lastFetchedEpoch = state.lastEpoch.rawValue }
                            $0.partition = number
                            // The broker rejects the request if its own leader epoch is older or newer (KIP-320).
                            $0.currentLeaderEpoch = known?[number]?.leaderEpoch.rawValue ?? -1
                            $0.fetchOffset = state.position.rawValue
                            $0.partitionMaxBytes = Int32(clamping: settings.maxPartitionBytes)
                        }
                    }
                }
            }
        }
    }

    // MARK: Responses

    private func handleResponse(_ response: FetchResponse, requested: [TopicPartition: Offset]) {
        if response.errorCode.isError {
            for partition in requested.keys.sorted() { handleError(partition, code: response.errorCode, hint: nil) }
            return
        }
        for topic in response.responses {
            let name = topic.topic.isEmpty ? client.metadata[topic.topicId]?.name ?? "" : topic.topic
            for partition in topic.partitions {
                let key = TopicPartition(name, partition.partitionIndex)
                // A seek may have changed the position since the request.
                guard let offset = requested[key], let state = assigned[key], state.position == offset else { continue }
                // A partition that was paused since the request is fetched again when it resumes.
                guard !state.isPaused else { continue }
                let isFromLog = !partition.errorCode.isError || partition.errorCode == .offsetOutOfRange
                if isFromLog, let known = state.topicId, topic.topicId != .zero, topic.topicId != known {
                    handleRecreatedTopic(key, state: state)
                } else if partition.errorCode.isError {
                    handleError(
                        key, code: partition.errorCode,
                        hint: LeaderHint(partition.currentLeader, endpoints: response.nodeEndpoints))
                } else if partition.divergingEpoch.endOffset >= 0 {
                    handleDivergence(key, at: Offset(partition.divergingEpoch.endOffset), state: state)
                } else {
                    var state = state
                    if topic.topicId != .zero { state.topicId = topic.topicId }
                    handlePartitionData(partition, key: key, before: state)
                }
            }
        }
        // Only the first partition in a request may return a batch of any size; the others share the remaining bytes
        // (KIP-74). To avoid starvation, move the partitions that returned records to the end.
        let receivedRecords = { [assigned] (key: TopicPartition) in
            requested[key].map { assigned[key]?.position != $0 } ?? false
        }
        fetchOrder = fetchOrder.filter { !receivedRecords($0) } + fetchOrder.filter(receivedRecords)
    }

    private func handlePartitionData(_ item: FetchResponse.PartitionData, key: TopicPartition, before: PartitionState) {
        var state = before
        state.failures = 0
        if item.preferredReadReplica >= 0 { state.preferredReplica = NodeId(item.preferredReadReplica) }
        let records: FetchedRecords
        do throws(ClientError) {
            records = try FetchedRecords(key, from: state.position, item: item)
        } catch {
            return fail(key, error: error)
        }
        let end = settings.readsCommitted && item.lastStableOffset >= 0 ? item.lastStableOffset : item.highWatermark
        if records.next > state.position {
            state.position = records.next
            state.lastEpoch = records.lastEpoch
            assigned[key] = state
            bufferedBytes += records.batches.count
            emit(.records(records))
        } else {
            assigned[key] = state
        }
        guard var current = assigned[key], current.reportedEnd != current.position, current.position >= Offset(end)
        else { return }
        current.reportedEnd = current.position
        assigned[key] = current
        emit(.end(key, current.position))
    }

    /// The position means nothing in the new topic, and continuing there would skip its first records.
    private func handleRecreatedTopic(_ key: TopicPartition, state: PartitionState) {
        guard state.stop == nil, settings.outOfRange != .fail else {
            let reason = "the topic was deleted and created again"
            return fail(key, error: .refused(.unknownTopicId, subject: "\(key)", message: reason))
        }
        assigned[key] = PartitionState(position: .zero, isPaused: state.isPaused)
        emit(.reset(key, from: state.position, to: .zero))
    }

    /// The leader's log ends or differs from `end` on, as after an unclean election. Continuing at the position would
    /// skip the records that were written in place of the lost ones.
    private func handleDivergence(_ key: TopicPartition, at end: Offset, state: PartitionState) {
        assigned[key]?.lastEpoch = .none
        // Compaction can remove a whole epoch from a replica without moving any offset.
        guard end < state.position else { return }
        guard state.stop == nil, settings.outOfRange != .fail else {
            let reason = "the log was truncated to offset \(end), after records beyond it were read"
            return fail(
                key, error: .refused(.offsetOutOfRange, subject: "\(key) at offset \(state.position)", message: reason))
        }
        assigned[key]?.position = end
        assigned[key]?.reportedEnd = nil
        emit(.reset(key, from: state.position, to: end))
    }

    private func handleError(_ key: TopicPartition, code: ErrorCode, hint: LeaderHint?) {
        if code == .offsetOutOfRange { return handleOffsetOutOfRange(key) }
        // Retrying cannot fix a batch that is corrupt on the leader. Kafka's Java consumer also fails here.
        let mayRetry = code.isRetriable && (code != .corruptMessage || assigned[key]?.preferredReplica != nil)
        guard mayRetry || code == .unknownTopicId || code == .fencedLeaderEpoch else {
            return fail(key, error: .refused(code, subject: "\(key)", message: nil))
        }
        retryLater(key)
        if let hint, client.metadata.applyLeaderHint(hint, of: key) {
            assigned[key]?.retryAt = loop.now
        } else if code.refreshesMetadata || code == .unknownTopicId {
            refreshLeaders([key.topic])
        }
    }

    /// Applies the out-of-range policy, but only after confirming the log's bounds with the current leader. A leader
    /// that does not know the high watermark yet may return this error for a valid offset.
    private func handleOffsetOutOfRange(_ key: TopicPartition) {
        guard let requested = assigned[key]?.position else { return }
        assigned[key]?.isInFlight = true
        // Apache Kafka also returns this error for an epoch that it does not know.
        assigned[key]?.lastEpoch = .none
        let specs: [OffsetSpec] = [.start, .end]
        let admin = Admin(client, timeout: .seconds(30))
        admin.listOffsets(specs.map { (key, $0) }, readsCommitted: settings.readsCommitted) {
            [self] result in
            guard var state = assigned[key], !isClosed else { return }
            state.isInFlight = false
            assigned[key] = state
            // A seek has changed the position since the request.
            guard state.position == requested else { return scheduleFetches() }
            guard case .success(let found) = result, found.count == 2, found[0].error == nil, found[1].error == nil
            else {
                retryLater(key)
                return scheduleFetches()
            }
            let start = found[0].offset
            let end = found[1].offset
            guard requested < start || requested > end else {
                retryLater(key)
                return scheduleFetches()
            }
            let target: Offset
            switch settings.outOfRange {
            case .earliest: target = start
            case .latest: target = end
            case .nearest: target = requested < start ? start : end
            case .fail:
                let reason = "the offset is out of range; the partition starts at offset \(start) and ends at \(end)"
                return fail(
                    key, error: .refused(.offsetOutOfRange, subject: "\(key) at offset \(requested)", message: reason))
            }
            assigned[key]?.position = target
            emit(.reset(key, from: requested, to: target))
            scheduleFetches()
        }
    }
}
