// Brokers with one share group that reads topic `t`. They hold the sessions and locks of one member as Kafka does, in a
// simple form.

import Basics
import Bytes
import ClientCore
import Environment
import KafkaProtocol
import Records

/// The share group of a `FakeCluster`.
final class FakeShares {
    /// The errors that the next requests of each kind get, for the partition.
    var acknowledgeErrors: [ErrorCode] = []
    var fetchErrors: [ErrorCode] = []
    /// Error for the next request to a leader as a whole, such as a session that the broker does not know.
    var sessionError: ErrorCode?
    /// Errors for the next heartbeats.
    var heartbeatErrors: [ErrorCode] = []
    private(set) var heartbeats: [ShareGroupHeartbeatRequest] = []
    /// The epochs of all requests to leaders in order, with the number of the broker.
    private(set) var epochs: [String] = []
    private(set) var fetches: [ShareFetchRequest] = []
    /// The last acknowledgement of each offset, excluding renewals.
    private(set) var outcomes: [Int64: AcknowledgementType] = [:]
    private(set) var renewals = 0
    var lockTimeoutMs: Int32 = 30_000
    /// The records that nobody has acquired.
    var available: [Int64]
    private let cluster: FakeCluster
    private var expected: [Int32: Int32] = [:]

    init(_ cluster: FakeCluster, records: Int) {
        self.cluster = cluster
        available = (0..<Int64(records)).map { $0 }
        for (id, broker) in cluster.brokers {
            broker.on(FindCoordinatorRequest.self) { request, _ in
                .respond(
                    FindCoordinatorResponse {
                        $0.coordinators = request.coordinatorKeys.map { key in
                            FindCoordinatorResponse.Coordinator {
                                $0.key = key
                                $0.nodeId = 1
                                $0.host = "broker"
                                $0.port = 1
                            }
                        }
                    })
            }
            broker.on(ShareGroupHeartbeatRequest.self) { [unowned self] request, _ in .respond(heartbeat(request)) }
            broker.on(ShareFetchRequest.self) { [unowned self] request, _ in .respond(fetch(request, at: id)) }
            broker.on(ShareAcknowledgeRequest.self) { [unowned self] request, _ in
                .respond(acknowledge(request, at: id))
            }
        }
    }

    private func heartbeat(_ request: ShareGroupHeartbeatRequest) -> ShareGroupHeartbeatResponse {
        heartbeats.append(request)
        return ShareGroupHeartbeatResponse {
            if !heartbeatErrors.isEmpty {
                $0.errorCode = heartbeatErrors.removeFirst()
                return
            }
            $0.memberId = request.memberId
            $0.memberEpoch = max(1, request.memberEpoch)
            $0.heartbeatIntervalMs = 5000
            guard request.subscribedTopicNames != nil else { return }
            $0.assignment = .init {
                $0.topicPartitions = [
                    ShareGroupHeartbeatResponse.TopicPartitions {
                        $0.topicId = FakeCluster.topicId
                        $0.partitions = cluster.leaders.indices.map { Int32($0) }
                    }
                ]
            }
        }
    }

    /// Returns the error of the session, if the request does not have the next epoch.
    private func check(_ epoch: Int32, at id: Int32) -> ErrorCode {
        epochs.append("\(id):\(epoch)")
        if let error = sessionError {
            sessionError = nil
            expected[id] = nil
            return error
        }
        if epoch == 0 { expected[id] = 1 }
        if epoch <= 0 { return .none }
        guard let next = expected[id] else { return .shareSessionNotFound }
        guard epoch == next else { return .invalidShareSessionEpoch }
        expected[id] = next + 1
        return .none
    }

    private func record(_ first: Int64, _ last: Int64, _ types: [Int8]) {
        for offset in first...last {
            let index = types.count == 1 ? 0 : Int(offset - first)
            guard let type = AcknowledgementType(rawValue: types[index]) else { preconditionFailure("an unknown type") }
            if type == .renew { renewals += 1 } else { outcomes[offset] = type }
        }
    }

    private func fetch(_ request: ShareFetchRequest, at id: Int32) -> ShareFetchResponse {
        fetches.append(request)
        let error = check(request.shareSessionEpoch, at: id)
        return ShareFetchResponse {
            $0.errorCode = error
            guard !error.isError else { return }
            $0.acquisitionLockTimeoutMs = lockTimeoutMs
            $0.nodeEndpoints = [
                ShareFetchResponse.NodeEndpoint {
                    $0.nodeId = cluster.leaders[0]
                    $0.host = "broker"
                    $0.port = cluster.leaders[0]
                }
            ]
            $0.responses = [
                ShareFetchResponse.ShareFetchableTopicResponse {
                    $0.topicId = FakeCluster.topicId
                    $0.partitions = [partition(request, at: id)]
                }
            ]
        }
    }

    private func partition(_ request: ShareFetchRequest, at id: Int32) -> ShareFetchResponse.PartitionData {
        ShareFetchResponse.PartitionData {
            let batches = request.topics.flatMap(\.partitions).flatMap(\.acknowledgementBatches)
            if !batches.isEmpty {
                $0.acknowledgeErrorCode = acknowledgeErrors.isEmpty ? .none : acknowledgeErrors.removeFirst()
            }
            if !$0.acknowledgeErrorCode.isError {
                for batch in batches { record(batch.firstOffset, batch.lastOffset, batch.acknowledgeTypes) }
            }
            guard cluster.leaders[0] == id else {
                $0.currentLeader = .init {
                    $0.leaderId = cluster.leaders[0]
                    $0.leaderEpoch = 2
                }
                $0.errorCode = .notLeaderOrFollower
                return
            }
            if !fetchErrors.isEmpty {
                $0.errorCode = fetchErrors.removeFirst()
                return
            }
            let acquired = available.prefix(Int(request.maxRecords))
            guard let first = acquired.first, let last = acquired.last else { return }
            available.removeFirst(acquired.count)
            $0.records = .bytes(FakeShares.batch(from: first, count: Int(last - first) + 1))
            $0.acquiredRecords = [
                ShareFetchResponse.AcquiredRecords {
                    $0.firstOffset = first
                    $0.lastOffset = last
                    $0.deliveryCount = 1
                }
            ]
        }
    }

    private func acknowledge(_ request: ShareAcknowledgeRequest, at id: Int32) -> ShareAcknowledgeResponse {
        let error = check(request.shareSessionEpoch, at: id)
        return ShareAcknowledgeResponse {
            $0.errorCode = error
            guard !error.isError else { return }
            let code = acknowledgeErrors.isEmpty || request.topics.isEmpty ? .none : acknowledgeErrors.removeFirst()
            $0.responses = request.topics.map { topic in
                ShareAcknowledgeResponse.ShareAcknowledgeTopicResponse {
                    $0.topicId = topic.topicId
                    $0.partitions = topic.partitions.map { partition in
                        ShareAcknowledgeResponse.PartitionData {
                            $0.partitionIndex = partition.partitionIndex
                            $0.errorCode = code
                            guard !code.isError else { return }
                            for batch in partition.acknowledgementBatches {
                                record(batch.firstOffset, batch.lastOffset, batch.acknowledgeTypes)
                            }
                        }
                    }
                }
            }
        }
    }

    /// A record batch whose values are the offsets.
    static func batch(from offset: Int64, count: Int) -> ByteSlice {
        var builder = RecordBatchBuilder(baseOffset: Offset(offset))
        for index in 0..<count {
            builder.append(
                timestamp: Timestamp(milliseconds: 1), key: nil, value: ByteSlice("\(offset + Int64(index))".utf8))
        }
        guard let bytes = try? builder.finish() else { preconditionFailure("a batch") }
        return bytes
    }
}
