// A stub cluster node. It returns a fixed ApiVersions response, grants every vote, acknowledges quorum epoch changes
// and returns a fixed result for all transaction markers. Other requests get no response.

import Foundation
import Glibc
import KafkaProtocol

final class FakeVoter {
    let port: UInt16
    private let socket: Int32

    /// Starts listening on a free port. `versions` is the response to ApiVersions.
    init(_ versions: ApiVersionsResponse, markerResult: ErrorCode = .none) throws {
        (socket, port) = try Peer.listen()
        let socket = socket
        Thread.detachNewThread {
            while true {
                let connection = accept(socket, nil, nil)
                guard connection >= 0 else { return }
                Thread.detachNewThread { FakeVoter.serve(Peer(accepted: connection), versions, markerResult) }
            }
        }
    }

    deinit {
        // Wakes the thread that waits in accept.
        shutdown(socket, Int32(SHUT_RDWR))
        Glibc.close(socket)
    }

    private static func serve(_ peer: Peer, _ versions: ApiVersionsResponse, _ markerResult: ErrorCode) {
        while case .frame(let frame) = peer.receive() {
            guard let header = try? readHeader(frame), let key = header.apiKey else { return }
            let version = header.requestApiVersion
            switch key {
            case .apiVersions: peer.respond(versions, version: version, to: header.correlationId)
            case .vote:
                guard let request = try? readRequest(VoteRequest.self, frame) else { return }
                peer.respond(voteResponse(request), version: version, to: header.correlationId)
            case .writeTxnMarkers:
                guard let request = try? readRequest(WriteTxnMarkersRequest.self, frame) else { return }
                peer.respond(markersResponse(request, markerResult), version: version, to: header.correlationId)
            case .beginQuorumEpoch: peer.respond(BeginQuorumEpochResponse(), version: version, to: header.correlationId)
            case .endQuorumEpoch: peer.respond(EndQuorumEpochResponse(), version: version, to: header.correlationId)
            default: break
            }
        }
    }

    private static func markersResponse(_ request: WriteTxnMarkersRequest, _ code: ErrorCode) -> WriteTxnMarkersResponse
    {
        WriteTxnMarkersResponse {
            $0.markers = request.markers.map { marker in
                WriteTxnMarkersResponse.WritableTxnMarkerResult {
                    $0.producerId = marker.producerId
                    $0.topics = marker.topics.map { topic in
                        WriteTxnMarkersResponse.WritableTxnMarkerTopicResult {
                            $0.name = topic.name
                            $0.partitions = topic.partitionIndexes.map { index in
                                WriteTxnMarkersResponse.WritableTxnMarkerPartitionResult {
                                    $0.partitionIndex = index
                                    $0.errorCode = code
                                }
                            }
                        }
                    }
                }
            }
        }
    }

    private static func voteResponse(_ request: VoteRequest) -> VoteResponse {
        VoteResponse {
            $0.topics = request.topics.map { topic in
                VoteResponse.TopicData {
                    $0.topicName = topic.topicName
                    $0.partitions = topic.partitions.map { requested in
                        VoteResponse.PartitionData {
                            $0.partitionIndex = requested.partitionIndex
                            $0.leaderId = -1
                            $0.leaderEpoch = requested.replicaEpoch
                            $0.voteGranted = true
                        }
                    }
                }
            }
        }
    }
}

extension ApiVersionsResponse {
    /// Creates a response that advertises all versions of the given APIs.
    init(serving keys: [ApiKey]) {
        self.init {
            $0.apiKeys = keys.map { key in
                ApiVersion {
                    $0.apiKey = key.rawValue
                    $0.maxVersion = 20
                }
            }
        }
    }
}
