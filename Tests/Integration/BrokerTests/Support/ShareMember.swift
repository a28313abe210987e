// A minimal share consumer for tests, and a fixture that starts a broker with a share group.

import Basics
import KafkaProtocol
import Testing

/// A member of the share group `workers`, with its own connection.
final class ShareMember {
    let peer: Peer
    let name: String
    let topicId: Uuid
    var epoch: Int32 = 0

    init(_ broker: TestBroker, _ name: String, _ topicId: Uuid) throws {
        peer = try Peer(port: broker.port)
        self.name = name
        self.topicId = topicId
    }

    func request(
        wait: Int32 = 0, minBytes: Int32 = 1, max count: Int32 = 500, isExact: Bool = false
    ) -> ShareFetchRequest {
        defer { epoch += 1 }
        return ShareFetchRequest {
            $0.groupId = "workers"
            $0.memberId = name
            $0.shareSessionEpoch = epoch
            $0.maxWaitMs = wait
            $0.minBytes = minBytes
            $0.maxBytes = 50 << 20
            $0.maxRecords = count
            $0.batchSize = count
            $0.shareAcquireMode = isExact ? 1 : 0
            guard epoch == 0 else { return }
            $0.topics = [
                ShareFetchRequest.FetchTopic {
                    $0.topicId = topicId
                    $0.partitions = [ShareFetchRequest.FetchPartition()]
                }
            ]
        }
    }

    /// Fetches and returns the acquired offset ranges with their delivery counts, such as "0-3 x1".
    func fetch(wait: Int32 = 0, max count: Int32 = 500, isExact: Bool = false) throws -> [String] {
        ShareMember.acquired(try peer.call(request(wait: wait, max: count, isExact: isExact), version: 2))
    }

    static func acquired(_ response: ShareFetchResponse) -> [String] {
        response.responses.flatMap(\.partitions).flatMap(\.acquiredRecords).map {
            "\($0.firstOffset)-\($0.lastOffset) x\($0.deliveryCount)"
        }
    }

    func acknowledge(_ types: [Int8], from first: Int64) throws -> ErrorCode {
        let response = try sendAcknowledgement(types, from: first)
        return response.errorCode.isError ? response.errorCode : response.responses[0].partitions[0].errorCode
    }

    func sendAcknowledgement(_ types: [Int8], from first: Int64) throws -> ShareAcknowledgeResponse {
        defer { epoch += 1 }
        let request = ShareAcknowledgeRequest {
            $0.groupId = "workers"
            $0.memberId = name
            $0.shareSessionEpoch = epoch
            $0.topics = [
                ShareAcknowledgeRequest.AcknowledgeTopic {
                    $0.topicId = topicId
                    $0.partitions = [
                        ShareAcknowledgeRequest.AcknowledgePartition {
                            $0.acknowledgementBatches = [
                                ShareAcknowledgeRequest.AcknowledgementBatch {
                                    $0.firstOffset = first
                                    $0.lastOffset = first + Int64(types.count) - 1
                                    $0.acknowledgeTypes = types
                                }
                            ]
                        }
                    ]
                }
            ]
        }
        return try peer.call(request, version: 2)
    }
}

/// Runs `body` with a broker, a client and the ID of the topic "jobs", whose share state is already initialized.
func withShareGroup(
    _ settings: [String: String] = [:], topic: [String: String] = [:], _ body: (TestBroker, Peer, Uuid) throws -> Void
) throws {
    try withBroker(settings) { broker in
        let peer = try Peer(port: broker.port)
        try peer.create("jobs", topic)
        let metadata = try peer.call(
            MetadataRequest { $0.topics = [MetadataRequest.MetadataRequestTopic { $0.name = "jobs" }] }, version: 12)
        let topicId = metadata.topics[0].topicId
        let key = FindCoordinatorRequest {
            $0.keyType = 2
            $0.coordinatorKeys = ["workers:\(topicId):0"]
        }
        var isFound = false
        while !isFound { isFound = try peer.call(key, version: 4).coordinators[0].errorCode == .none }
        let initialization = InitializeShareGroupStateRequest {
            $0.groupId = "workers"
            $0.topics = [
                InitializeShareGroupStateRequest.InitializeStateData {
                    $0.topicId = topicId
                    $0.partitions = [InitializeShareGroupStateRequest.PartitionData { $0.stateEpoch = 1 }]
                }
            ]
        }
        var code = ErrorCode.coordinatorLoadInProgress
        while code == .coordinatorLoadInProgress || code == .coordinatorNotAvailable || code == .notCoordinator {
            code = try peer.call(initialization, version: 0).results[0].partitions[0].errorCode
        }
        #expect(code == .none)
        try body(broker, peer, topicId)
    }
}
