// OffsetCommit: which members may commit offsets, and how large a commit may be. The caller has replaced topic ids by names, and
// does the reverse with the response.
//
// Rule: the offsets of a commit are written in one batch, or not at all. An offset whose metadata text is too long is left out;
// any other error rejects the whole commit.

import Basics
import Bytes
import ClusterImage
package import Coordination
import Records
package import WireProtocol

extension GroupCoordinator {
    /// The first version whose response can have GROUP_ID_NOT_FOUND.
    private static let firstVersionWithGroupIdNotFound: Int16 = 9
    /// The most bytes that an offset's record has besides its texts.
    private static let offsetRecordOverhead = 160

    /// Decides an OffsetCommit or TxnOffsetCommit request. The caller has checked that its topics and partitions exist. With
    /// `transaction` the offsets count when that is committed.
    package mutating func commitOffsets(
        _ request: OffsetCommitRequest, in transaction: OffsetTransaction? = nil, _ client: GroupClient,
        _ token: ReplyToken<OffsetCommitResponse>,
        _ moment: Moment
    ) -> GroupResult {
        var result = GroupResult()
        let permission = permission(for: request, isTransactional: transaction != nil, client, moment)
        let (response, records) = offsets(in: request, moment)
        if let code = commitError(permission, of: records, in: request) { return .answering(token, .error(request, code)) }
        updateDeadline(request.groupId)
        for record in records { emit(record, ofTransaction: transaction?.producerId, &result, moment) }
        if let transaction, !records.isEmpty {
            result.kind = .transaction(
                producerId: transaction.producerId, epoch: transaction.epoch, permit: transaction.permit)
        }
        if request.generationIdOrMemberEpoch < 0, request.memberId.isEmpty {
            recordOffsets(request.groupId, "stored", request.topics.map(\.partitions.count), by: client, moment)
        }
        result.answer(token, response)
        return result
    }

    // MARK: Permission

    private mutating func permission(
        for request: OffsetCommitRequest, isTransactional: Bool, _ client: GroupClient, _ moment: Moment
    ) -> CommitPermission {
        let groupId = request.groupId
        if classic[groupId] != nil {
            let context = context(moment)
            let code = classic[groupId]?.validateCommit(
                request.memberId, instance: request.groupInstanceId,
                generation: request.generationIdOrMemberEpoch, isTransactional: isTransactional, context)
            return code.map { .rejected($0) } ?? .granted
        }
        if let group = consumer[groupId] {
            return group.validateCommit(
                request.memberId, instance: request.groupInstanceId, epoch: request.generationIdOrMemberEpoch,
                isTransactional: isTransactional, version: client.version, isPaused: context(moment).forGroup(groupId).isPaused)
        }
        if let group = streams[groupId] {
            return group.validateCommit(
                request, isTransactional: isTransactional, version: client.version,
                isPaused: context(moment).forGroup(groupId).isPaused)
        }
        if share[groupId] != nil { return .rejected(.groupIdNotFound) }
        // A commit without a generation needs no group: its offsets create one.
        if request.generationIdOrMemberEpoch < 0 { return hasRoom ? .granted : .rejected(.coordinatorNotAvailable) }
        return .rejected(client.version >= GroupCoordinator.firstVersionWithGroupIdNotFound ? .groupIdNotFound : .illegalGeneration)
    }

    private func commitError(
        _ permission: CommitPermission, of records: [GroupRecord], in request: OffsetCommitRequest
    ) -> ErrorCode? {
        switch permission {
        case .rejected(let code): return code
        case .granted: break
        case .perPartition(let code):
            guard records.allSatisfy({ isFresh($0, request) }) else { return code }
        }
        let perRecord = GroupCoordinator.offsetRecordOverhead + request.groupId.utf8.count
        let sizeMax = request.topics.reduce(0) { size, topic in
            topic.partitions.reduce(size) {
                $0 + perRecord + topic.name.utf8.count + ($1.committedMetadata?.utf8.count ?? 0)
            }
        }
        return settings.fits(records, sizeMax: sizeMax) ? nil : .invalidCommitOffsetSize
    }

    /// Whether a member of a consumer or streams group may still commit for this partition in the epoch of its request.
    private func isFresh(_ record: GroupRecord, _ request: OffsetCommitRequest) -> Bool {
        guard case .offset(let key, let value?) = record else { return true }
        let (memberId, epoch) = (request.memberId, request.generationIdOrMemberEpoch)
        return consumer[request.groupId]?.mayCommit(value.topicId, key.partition, by: memberId, epoch: epoch)
            ?? streams[request.groupId]?.mayCommit(key.topic, key.partition, by: memberId, epoch: epoch) ?? true
    }

    // MARK: What is committed

    /// The response to a commit that is accepted, and its records.
    private func offsets(in request: OffsetCommitRequest, _ moment: Moment) -> (OffsetCommitResponse, [GroupRecord]) {
        var response = OffsetCommitResponse()
        var records: [GroupRecord] = []
        let expiry = GroupCoordinator.expiry(of: request, moment)
        for topic in request.topics {
            // The request may be for a deleted topic with the same name: its topic id counts, if it has one.
            let topicId = topic.topicId == .zero ? image.topicIds[topic.name] ?? .zero : topic.topicId
            var done = OffsetCommitResponse.OffsetCommitResponseTopic()
            (done.name, done.topicId) = (topic.name, topic.topicId)
            for partition in topic.partitions {
                // Kafka counts UTF-16 code units.
                let isTooLong = (partition.committedMetadata ?? "").utf16.count > settings.offsetMetadataBytesMax
                done.partitions.append(
                    OffsetCommitResponse.OffsetCommitResponsePartition {
                        $0.partitionIndex = partition.partitionIndex
                        $0.errorCode = isTooLong ? .offsetMetadataTooLarge : .none
                    })
                guard !isTooLong else { continue }
                let key = OffsetCommitKey {
                    $0.group = request.groupId
                    $0.topic = topic.name
                    $0.partition = partition.partitionIndex
                }
                let value = OffsetCommitValue {
                    $0.offset = partition.committedOffset
                    $0.leaderEpoch = partition.committedLeaderEpoch
                    $0.metadata = partition.committedMetadata ?? ""
                    $0.commitTimestamp = moment.wallClock.milliseconds
                    $0.expireTimestamp = expiry
                    $0.topicId = topicId
                }
                records.append(.offset(key, value))
            }
            response.topics.append(done)
        }
        return (response, records)
    }

    /// When the offsets expire, in milliseconds of the wall clock; -1 if the retention of the group counts.
    private static func expiry(of request: OffsetCommitRequest, _ moment: Moment) -> Int64 {
        guard request.retentionTimeMs >= 0 else { return -1 }
        let (sum, isTooFar) = moment.wallClock.milliseconds.addingReportingOverflow(request.retentionTimeMs)
        return isTooFar ? .max : sum
    }
}

extension GroupSettings {
    /// Whether `records` fit into one batch of the topic. `sizeMax` is an upper bound of their size without compression.
    func fits(_ records: [GroupRecord], sizeMax: Int) -> Bool {
        if records.isEmpty || sizeMax <= recordBytesMax { return true }
        let batch = RecordBatch(
            plain: records.map(\.plain), at: .zero, epoch: .none, timestamp: Timestamp(milliseconds: 0), isControl: false)
        if batch.bytes.count <= recordBytesMax { return true }
        guard compression != .none else { return false }
        let compressed = try? batch.recompressed(compression, level: nil, expansionLimit: .max)
        return compressed.map { $0.count <= recordBytesMax } ?? false
    }
}

extension OffsetCommitResponse {
    /// A response with the same error for every partition.
    package static func error(_ request: OffsetCommitRequest, _ code: ErrorCode) -> OffsetCommitResponse {
        OffsetCommitResponse { $0.topics = request.topics.map { .init(refusing: $0, code) } }
    }
}
