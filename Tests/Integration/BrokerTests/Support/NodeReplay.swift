// Replays recorded inter-node sessions against one Martlet node. The test simulates all other nodes: brokers 2 to 4,
// controller 2, and controller 5, which joins the quorum. Epochs, offsets and IDs in their requests are rewritten to
// match the test cluster.

import Basics
import Broker
import Bytes
import KafkaAdminApi
import KafkaProtocol
import Raft

final class NodeReplay {
    private let sessionFrames: [Int: [Golden.SessionFrame]]
    let broker: TestBroker
    let voter: FakeVoter
    private(set) var summary: ReplaySummary
    /// The versions that the controller listener supports, by API key.
    private let served: [Int16: ClosedRange<Int16>]
    var rewriter: RequestRewriter
    /// The simulated metadata log replicas, by node ID.
    private(set) var followers: [Int32: QuorumFollower] = [:]
    /// The test cluster's epoch that corresponds to epoch 0 in the recording.
    var firstEpoch: Int32 = 0
    /// An existing snapshot, and the leader epoch at that time.
    var snapshot = (end: Int64(-1), epoch: Int32(-1), leaderEpoch: Int32(-1))
    /// Connections kept open for requests whose responses are never read.
    private var writers: [Peer] = []
    /// The epoch of the partition that is being reassigned.
    var partitionEpoch: Int32 = 0

    init(_ broker: TestBroker, _ sessionFrames: [Golden.SessionFrame], _ summary: ReplaySummary = ReplaySummary())
        throws
    {
        self.summary = summary
        self.broker = broker
        self.sessionFrames = Dictionary(grouping: sessionFrames, by: \.session)
        rewriter = RequestRewriter(directory: broker.directory, isSingleBroker: false)
        let versionsRequest = ApiVersionsRequest {
            $0.clientSoftwareName = "test"
            $0.clientSoftwareVersion = "1"
        }
        let advertised = try Peer(port: broker.port).call(versionsRequest, version: 4).apiKeys
        served = Dictionary(advertised.map { ($0.apiKey, $0.minVersion...$0.maxVersion) }) { first, _ in first }
        let recorded = sessionFrames.first {
            $0.direction == "res" && $0.apiKey == 18 && $0.peer == "controller-controller"
        }
        guard let recorded else { throw TestFailure("no controller was recorded") }
        var reader = ByteReader(ByteSlice([UInt8](recorded.frame)))
        _ = try ResponseHeader(from: &reader, version: 0)
        voter = try FakeVoter(try ApiVersionsResponse(checking: &reader, version: recorded.version))
        for (id, directory) in [
            (2, "AAAAAAAAAAGAAAAAAAAAAg"), (4, "CplY50JCyMpBoFMn79NKYg"), (5, "b-SU42DqfP59Z5RmdwwfSA"),
        ] {
            guard let directory = Uuid(directory) else { throw TestFailure("no id: \(directory)") }
            followers[Int32(id)] = QuorumFollower(
                ReplicaKey(id: NodeId(Int32(id)), directory: directory), try Peer(port: broker.port))
        }
    }

    /// Maps a recorded UUID to its counterpart in the test cluster.
    func mapId(_ recorded: String, _ actual: Uuid) throws {
        guard let id = Uuid(recorded) else { throw TestFailure("no id: \(recorded)") }
        rewriter.ids.append((id, actual))
    }

    func follower(_ id: Int32) throws -> QuorumFollower {
        guard let follower = followers[id] else { throw TestFailure("no follower \(id)") }
        return follower
    }

    // MARK: Replay

    /// Replays one session. `before` can set up state ahead of each exchange. The replicas in `voting` keep fetching,
    /// because the leader may need them to commit.
    func replay(
        _ session: Int, on port: UInt16? = nil, voting: [Int32] = [], before: (Int) throws -> Void = { _ in }
    ) throws {
        summary.sessions += 1
        let peer = try Peer(port: port ?? broker.port)
        broker.connections.append(peer)
        for requestFrame in sessionFrames[session] ?? [] where requestFrame.direction == "req" {
            let responseFrame = sessionFrames[session]?.first {
                $0.direction == "res" && $0.exchange == requestFrame.exchange
            }
            guard let responseFrame, let exchange = try RecordedExchange(requestFrame, responseFrame) else {
                summary.skip("without an answer")
                continue
            }
            try before(requestFrame.exchange)
            try replay(exchange, peer, isClientListener: port != nil, voting)
        }
    }

    /// Replays one standalone exchange.
    func replay(_ file: String, on port: UInt16? = nil) throws {
        guard let frame = try Golden.frames().first(where: { $0.file == file }) else {
            throw TestFailure("no frame \(file)")
        }
        let exchange = try RecordedExchange(single: frame)
        let peer = try Peer(port: port ?? broker.port)
        broker.connections.append(peer)
        try replay(exchange, peer, isClientListener: port != nil, [])
    }

    private func replay(_ exchange: RecordedExchange, _ peer: Peer, isClientListener: Bool, _ voting: [Int32]) throws {
        let requestFrame = exchange.requestFrame
        let served = isClientListener ? ProtocolSupport.served : served
        guard served[requestFrame.apiKey]?.contains(requestFrame.version) ?? false else {
            return summary.skip(exchange.apiName)
        }
        if exchange.key == .fetch, requestFrame.session != 0 { try ensureRecordsToFetch(for: exchange) }
        if exchange.key == .envelope, !served.keys.contains(try exchange.enveloped().key.rawValue) {
            return summary.skip("\(try exchange.enveloped().key) in an envelope")
        }
        peer.send(try request(exchange))
        guard let frame = try awaitResponse(peer, voting) else { return summary.fail(requestFrame, "no answer") }
        try updateState(exchange, frame)
        let actual = try readResponse(frame, exchange.key, requestFrame.version)
        guard actual.id == requestFrame.correlationId else {
            return summary.fail(requestFrame, "an answer to something else")
        }
        summary.compare(exchange, actual.fields, AllowedDifference.interNode)
        if exchange.key == .envelope { try compareContents(exchange, frame) }
    }

    private func awaitResponse(_ peer: Peer, _ voting: [Int32]) throws -> ByteSlice? {
        if !voting.isEmpty { peer.setReceiveTimeout(milliseconds: 20) }
        let deadline = now() + 30_000
        while now() < deadline {
            switch peer.receive() {
            case .frame(let frame):
                peer.setReceiveTimeout(milliseconds: 10_000)
                return frame
            case .silence where !voting.isEmpty: for id in voting { try follower(id).catchUp() }
            case .silence, .closed: return nil
            }
        }
        return nil
    }

    /// Compares the response inside an envelope with the recorded one.
    private func compareContents(_ exchange: RecordedExchange, _ frame: ByteSlice) throws {
        let (key, version) = try exchange.enveloped()
        var reader = ByteReader(frame)
        _ = try ResponseHeader(from: &reader, version: ApiKey.envelope.responseHeaderVersion(0))
        let actual = try EnvelopeResponse(checking: &reader, version: 0).responseData
        guard let actual, let recorded = try exchange.response(EnvelopeResponse.self).responseData else { return }
        summary.compare(
            exchange.requestFrame, key.name, recorded: try readResponse(recorded, key, version).fields,
            actual: try readResponse(actual, key, version).fields, AllowedDifference.interNode)
    }

    // MARK: Quorum

    /// If the recorded fetch returned records but the replica is caught up, appends metadata records for it to fetch.
    private func ensureRecordsToFetch(for exchange: RecordedExchange) throws {
        let recordedPartitions = try exchange.response(FetchResponse.self).responses.flatMap(\.partitions)
        let id = try exchange.request(FetchRequest.self).replicaState.replicaId
        guard let reader = followers[id], recordedPartitions.contains(where: { $0.records.count > 0 }) else { return }
        let leader = try Peer(port: broker.port)
        func end() throws -> Int64 {
            try leader.describeQuorum().currentVoters.first { $0.replicaId == 1 }?.logEndOffset ?? -1
        }
        guard try end() <= reader.offset else { return }
        // Do not wait for the response, because its commit may depend on the fetch that is about to be replayed.
        let writer = try Peer(port: broker.clientPort)
        writer.send(
            Peer.createTopicsRequest(
                of: "news-\(exchange.requestFrame.session)-\(exchange.requestFrame.exchange)", on: [1]), version: 7)
        writers.append(writer)
        while try end() <= reader.offset {}
    }

    /// Adds the replica as a voter, using the endpoint of `voter`.
    func addVoter(_ replica: QuorumFollower) throws {
        let request = AddRaftVoterRequest {
            $0.clusterId = nil
            $0.voterId = replica.key.id.rawValue
            $0.voterDirectoryId = replica.key.directory
            $0.timeoutMs = 30_000
            $0.listeners = [
                AddRaftVoterRequest.Listener {
                    $0.name = "CONTROLLER"
                    $0.host = "127.0.0.1"
                    $0.port = voter.port
                }
            ]
        }
        let peer = try Peer(port: broker.port)
        peer.send(request, version: 1)
        guard let frame = try awaitResponse(peer, [replica.key.id.rawValue]) else {
            throw TestFailure("no answer to AddRaftVoter")
        }
        let errors = try readResponse(frame, .addRaftVoter, 1).fields.errors
        guard errors == [0] else { throw TestFailure("no voter was added: \(errors)") }
    }

    /// Sends BeginQuorumEpoch to announce the replica as the leader.
    func announceLeader(_ replica: QuorumFollower, in epoch: Int32) throws {
        let request = BeginQuorumEpochRequest {
            $0.clusterId = nil
            $0.voterId = 1
            $0.topics = [
                BeginQuorumEpochRequest.TopicData {
                    $0.topicName = "__cluster_metadata"
                    $0.partitions = [
                        BeginQuorumEpochRequest.PartitionData {
                            $0.leaderId = replica.key.id.rawValue
                            $0.leaderEpoch = epoch
                        }
                    ]
                }
            ]
            $0.leaderEndpoints = [
                BeginQuorumEpochRequest.LeaderEndpoint {
                    $0.name = "CONTROLLER"
                    $0.host = "127.0.0.1"
                    $0.port = voter.port
                }
            ]
        }
        let response = try Peer(port: broker.port).call(request, version: 1)
        guard response.topics.first?.partitions.first?.errorCode == ErrorCode.none else {
            throw TestFailure("it may not lead")
        }
    }

    // MARK: Rewriting

    private func request(_ exchange: RecordedExchange) throws -> [UInt8] {
        let version = exchange.requestFrame.version
        let frame = rewriter.withIds(exchange.requestFrame)
        if exchange.requestFrame.session == 0 { return try rewriteStandalone(exchange, frame) }
        switch exchange.key {
        case .brokerHeartbeat:
            return try rewriter.edit(frame, BrokerHeartbeatRequest.self, version) {
                $0.brokerEpoch = epoch(of: $0.brokerId)
                $0.currentMetadataOffset = $0.brokerEpoch
            }
        case .allocateProducerIds:
            return try rewriter.edit(frame, AllocateProducerIdsRequest.self, version) {
                $0.brokerEpoch = epoch(of: $0.brokerId)
            }
        case .assignReplicasToDirs:
            return try rewriter.edit(frame, AssignReplicasToDirsRequest.self, version) {
                $0.brokerEpoch = epoch(of: $0.brokerId)
            }
        case .alterPartition:
            return try rewriter.edit(frame, AlterPartitionRequest.self, version) { request in
                request.brokerEpoch = epoch(of: request.brokerId)
                request.topics[0].partitions[0].partitionEpoch = partitionEpoch
                for index in request.topics[0].partitions[0].newIsrWithEpochs.indices {
                    let id = request.topics[0].partitions[0].newIsrWithEpochs[index].brokerId
                    request.topics[0].partitions[0].newIsrWithEpochs[index].brokerEpoch = epoch(of: id)
                }
            }
        case .fetch:
            return try rewriter.edit(frame, FetchRequest.self, version) { setFetchPosition(in: &$0, exchange.errors) }
        case .fetchSnapshot:
            return try rewriter.edit(frame, FetchSnapshotRequest.self, version) { request in
                guard let follower = followers[request.replicaId] else { return }
                request.topics[0].partitions[0].currentLeaderEpoch = follower.epoch
                request.topics[0].partitions[0].snapshotId.endOffset = follower.offset
                request.topics[0].partitions[0].snapshotId.epoch = follower.lastEpoch
            }
        case .vote, .beginQuorumEpoch, .endQuorumEpoch: return try rewriteElectionRequest(exchange, frame)
        case .addRaftVoter:
            return try rewriter.edit(frame, AddRaftVoterRequest.self, version) { $0.listeners[0].port = voter.port }
        case .updateRaftVoter:
            return try rewriter.edit(frame, UpdateRaftVoterRequest.self, version) {
                $0.listeners[0].port = voter.port
                $0.currentLeaderEpoch = followers[$0.voterId]?.epoch ?? 0
            }
        default: return frame
        }
    }

    private func rewriteElectionRequest(_ exchange: RecordedExchange, _ frame: [UInt8]) throws -> [UInt8] {
        let version = exchange.requestFrame.version
        switch exchange.key {
        case .vote:
            return try rewriter.edit(frame, VoteRequest.self, version) { request in
                guard let candidate = followers[request.topics[0].partitions[0].replicaId] else { return }
                request.topics[0].partitions[0].replicaEpoch += firstEpoch
                request.topics[0].partitions[0].lastOffset = candidate.offset
                request.topics[0].partitions[0].lastOffsetEpoch = candidate.lastEpoch
            }
        case .beginQuorumEpoch:
            return try rewriter.edit(frame, BeginQuorumEpochRequest.self, version) {
                $0.topics[0].partitions[0].leaderEpoch += firstEpoch
                if !$0.leaderEndpoints.isEmpty { $0.leaderEndpoints[0].port = voter.port }
            }
        default:
            return try rewriter.edit(frame, EndQuorumEpochRequest.self, version) {
                $0.topics[0].partitions[0].leaderEpoch += firstEpoch
            }
        }
    }

    func epoch(of broker: Int32) -> Int64 {
        broker == 1 ? self.broker.epoch : self.broker.fakeBrokerEpochs[broker] ?? -1
    }

    /// Rewrites a metadata log fetch to start at the replica's log end offset. For any other topic, sets the follower's
    /// broker epoch and the leader epoch.
    private func setFetchPosition(in request: inout FetchRequest, _ errors: Set<Int64>) {
        request.maxWaitMs = min(request.maxWaitMs, 50)
        let id = request.replicaState.replicaId
        guard request.topics.first?.partitions.isEmpty == false else { return }
        guard request.topics[0].topicId == .metadataTopic else {
            request.replicaState.replicaEpoch = epoch(of: id)
            request.topics[0].partitions[0].currentLeaderEpoch = 1
            return
        }
        // A fetch that was rejected for its epoch must be rejected again.
        if errors == [0] { followers[id]?.setFetchPosition(in: &request) }
    }

    private func updateState(_ exchange: RecordedExchange, _ frame: ByteSlice) throws {
        var reader = ByteReader(frame)
        let version = exchange.requestFrame.version
        _ = try ResponseHeader(from: &reader, version: exchange.key.responseHeaderVersion(version))
        switch exchange.key {
        case .brokerRegistration:
            let id = try exchange.request(BrokerRegistrationRequest.self).brokerId
            broker.fakeBrokerEpochs[id] = try BrokerRegistrationResponse(checking: &reader, version: version)
                .brokerEpoch
        case .fetch:
            let id = try exchange.request(FetchRequest.self).replicaState.replicaId
            let response = try FetchResponse(checking: &reader, version: version)
            if response.responses.first?.topicId == .metadataTopic { followers[id]?.apply(response) }
        default: break
        }
    }
}

extension RecordedExchange {
    /// Returns the API and the version of the request in an envelope.
    fileprivate func enveloped() throws -> (key: ApiKey, version: Int16) {
        let header = try readHeader(try request(EnvelopeRequest.self).requestData)
        guard let key = header.apiKey else { throw TestFailure("no request in an envelope") }
        return (key, header.requestApiVersion)
    }
}
