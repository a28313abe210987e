// Replays recorded conversations between nodes with this node. The test plays all others: brokers 2 to 4, controller 2,
// and controller 5, which joins the quorum. Epochs, offsets and ids in their requests are changed to fit this cluster.

import Basics
import Broker
import Bytes
import KafkaAdminApi
import KafkaProtocol
import Raft

final class NodeReplay {
    private let turns: [Int: [Golden.Turn]]
    let broker: TestBroker
    let voter: FakeVoter
    private(set) var summary: ReplaySummary
    /// The APIs of listeners for controllers, by API key.
    private let served: [Int16: ClosedRange<Int16>]
    var rewriting: Rewriting
    /// Replicas of the metadata log, by node.
    private(set) var followers: [Int32: QuorumFollower] = [:]
    /// The epoch in this cluster that stands for epoch 0 of the recorded one.
    var firstEpoch: Int32 = 0
    /// An existing snapshot, and the leader epoch at that time.
    var snapshot = (end: Int64(-1), epoch: Int32(-1), leaderEpoch: Int32(-1))
    /// Connections with a request whose response nobody reads.
    private var writers: [Peer] = []
    /// Number of changes of the partition that is being reassigned.
    var partitionEpoch: Int32 = 0

    init(_ broker: TestBroker, _ turns: [Golden.Turn], _ summary: ReplaySummary = ReplaySummary()) throws {
        self.summary = summary
        self.broker = broker
        self.turns = Dictionary(grouping: turns, by: \.session)
        rewriting = Rewriting(directory: broker.directory, isAlone: false)
        let software = ApiVersionsRequest {
            $0.clientSoftwareName = "test"
            $0.clientSoftwareVersion = "1"
        }
        let ours = try Peer(port: broker.port).call(software, version: 4).apiKeys
        served = Dictionary(ours.map { ($0.apiKey, $0.minVersion...$0.maxVersion) }) { first, _ in first }
        let recorded = turns.first { $0.direction == "res" && $0.apiKey == 18 && $0.peer == "controller-controller" }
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

    /// Returns the id in this cluster for a recorded one.
    func call(_ there: String, _ here: Uuid) throws {
        guard let id = Uuid(there) else { throw TestFailure("no id: \(there)") }
        rewriting.ids.append((id, here))
    }

    func follower(_ id: Int32) throws -> QuorumFollower {
        guard let follower = followers[id] else { throw TestFailure("no follower \(id)") }
        return follower
    }

    // MARK: Replay

    /// Replays one conversation. `before` can create state before an exchange. The replicas `voting` continue to fetch,
    /// since the node may need them for a commit.
    func hold(
        _ session: Int, on port: UInt16? = nil, voting: [Int32] = [], before: (Int) throws -> Void = { _ in }
    ) throws {
        summary.conversations += 1
        let peer = try Peer(port: port ?? broker.port)
        broker.connections.append(peer)
        for turn in turns[session] ?? [] where turn.direction == "req" {
            let answer = turns[session]?.first { $0.direction == "res" && $0.exchange == turn.exchange }
            guard let answer, let exchange = try Exchange(turn, answer) else {
                summary.leaveOut("without an answer")
                continue
            }
            try before(turn.exchange)
            try hold(exchange, peer, isOnClients: port != nil, voting)
        }
    }

    /// Replays one exchange that was recorded without a conversation.
    func hold(_ file: String, on port: UInt16? = nil) throws {
        guard let frame = try Golden.frames().first(where: { $0.file == file }) else {
            throw TestFailure("no frame \(file)")
        }
        let exchange = try Exchange(single: frame)
        let peer = try Peer(port: port ?? broker.port)
        broker.connections.append(peer)
        try hold(exchange, peer, isOnClients: port != nil, [])
    }

    private func hold(_ exchange: Exchange, _ peer: Peer, isOnClients: Bool, _ voting: [Int32]) throws {
        let turn = exchange.turn
        let served = isOnClients ? ProtocolSupport.served : served
        guard served[turn.apiKey]?.contains(turn.version) ?? false else {
            return summary.leaveOut(exchange.apiName)
        }
        if exchange.key == .fetch, turn.session != 0 { try makeNews(for: exchange) }
        if exchange.key == .envelope, !served.keys.contains(try exchange.enveloped().key.rawValue) {
            return summary.leaveOut("\(try exchange.enveloped().key) in an envelope")
        }
        peer.send(try request(exchange))
        guard let frame = try answer(peer, voting) else { return summary.fail(turn, "no answer") }
        try learn(exchange, frame)
        let here = try readResponse(frame, exchange.key, turn.version)
        guard here.id == turn.correlationId else { return summary.fail(turn, "an answer to something else") }
        summary.take(exchange, here.fields, Reason.ofNodes)
        if exchange.key == .envelope { try compareContents(exchange, frame) }
    }

    private func answer(_ peer: Peer, _ voting: [Int32]) throws -> ByteSlice? {
        if !voting.isEmpty { peer.patience(milliseconds: 20) }
        let deadline = now() + 30_000
        while now() < deadline {
            switch peer.receive() {
            case .frame(let frame):
                peer.patience(milliseconds: 10_000)
                return frame
            case .silence where !voting.isEmpty: for id in voting { try follower(id).fetchAll() }
            case .silence, .closed: return nil
            }
        }
        return nil
    }

    /// The response in an envelope is compared separately.
    private func compareContents(_ exchange: Exchange, _ frame: ByteSlice) throws {
        let (key, version) = try exchange.enveloped()
        var reader = ByteReader(frame)
        _ = try ResponseHeader(from: &reader, version: ApiKey.envelope.responseHeaderVersion(0))
        let here = try EnvelopeResponse(checking: &reader, version: 0).responseData
        guard let here, let there = try exchange.response(EnvelopeResponse.self).responseData else { return }
        summary.take(
            exchange.turn, key.name, there: try readResponse(there, key, version).fields,
            here: try readResponse(here, key, version).fields, Reason.ofNodes)
    }

    // MARK: The quorum

    /// If the recorded response had records, this one needs some, too: appends records if the replica has all.
    private func makeNews(for exchange: Exchange) throws {
        let told = try exchange.response(FetchResponse.self).responses.flatMap(\.partitions)
        let id = try exchange.request(FetchRequest.self).replicaState.replicaId
        guard let reader = followers[id], told.contains(where: { $0.records.count > 0 }) else { return }
        let leader = try Peer(port: broker.port)
        func end() throws -> Int64 {
            try leader.describeQuorum().currentVoters.first { $0.replicaId == 1 }?.logEndOffset ?? -1
        }
        guard try end() <= reader.offset else { return }
        // The response may wait for this fetch.
        let writer = try Peer(port: broker.clientPort)
        writer.send(Peer.creation(of: "news-\(exchange.turn.session)-\(exchange.turn.exchange)", on: [1]), version: 7)
        writers.append(writer)
        while try end() <= reader.offset {}
    }

    /// Makes the replica a voter with the endpoint of `voter`.
    func add(_ replica: QuorumFollower) throws {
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
        guard let frame = try answer(peer, [replica.key.id.rawValue]) else {
            throw TestFailure("no answer to AddRaftVoter")
        }
        let errors = try readResponse(frame, .addRaftVoter, 1).fields.errors
        guard errors == [0] else { throw TestFailure("no voter was added: \(errors)") }
    }

    /// The replica announces that it leads.
    func lead(_ replica: QuorumFollower, in epoch: Int32) throws {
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
        let answer = try Peer(port: broker.port).call(request, version: 1)
        guard answer.topics.first?.partitions.first?.errorCode == ErrorCode.none else {
            throw TestFailure("it may not lead")
        }
    }

    // MARK: Rewriting

    private func request(_ exchange: Exchange) throws -> [UInt8] {
        let version = exchange.turn.version
        let frame = rewriting.withIds(exchange.turn)
        if exchange.turn.session == 0 { return try single(exchange, frame) }
        switch exchange.key {
        case .brokerHeartbeat:
            return try rewriting.edit(frame, BrokerHeartbeatRequest.self, version) {
                $0.brokerEpoch = epoch(of: $0.brokerId)
                $0.currentMetadataOffset = $0.brokerEpoch
            }
        case .allocateProducerIds:
            return try rewriting.edit(frame, AllocateProducerIdsRequest.self, version) {
                $0.brokerEpoch = epoch(of: $0.brokerId)
            }
        case .assignReplicasToDirs:
            return try rewriting.edit(frame, AssignReplicasToDirsRequest.self, version) {
                $0.brokerEpoch = epoch(of: $0.brokerId)
            }
        case .alterPartition:
            return try rewriting.edit(frame, AlterPartitionRequest.self, version) { request in
                request.brokerEpoch = epoch(of: request.brokerId)
                request.topics[0].partitions[0].partitionEpoch = partitionEpoch
                for index in request.topics[0].partitions[0].newIsrWithEpochs.indices {
                    let id = request.topics[0].partitions[0].newIsrWithEpochs[index].brokerId
                    request.topics[0].partitions[0].newIsrWithEpochs[index].brokerEpoch = epoch(of: id)
                }
            }
        case .fetch: return try rewriting.edit(frame, FetchRequest.self, version) { stand(in: &$0, exchange.errors) }
        case .fetchSnapshot:
            return try rewriting.edit(frame, FetchSnapshotRequest.self, version) { request in
                guard let follower = followers[request.replicaId] else { return }
                request.topics[0].partitions[0].currentLeaderEpoch = follower.epoch
                request.topics[0].partitions[0].snapshotId.endOffset = follower.offset
                request.topics[0].partitions[0].snapshotId.epoch = follower.lastEpoch
            }
        case .vote, .beginQuorumEpoch, .endQuorumEpoch: return try electing(exchange, frame)
        case .addRaftVoter:
            return try rewriting.edit(frame, AddRaftVoterRequest.self, version) { $0.listeners[0].port = voter.port }
        case .updateRaftVoter:
            return try rewriting.edit(frame, UpdateRaftVoterRequest.self, version) {
                $0.listeners[0].port = voter.port
                $0.currentLeaderEpoch = followers[$0.voterId]?.epoch ?? 0
            }
        default: return frame
        }
    }

    private func electing(_ exchange: Exchange, _ frame: [UInt8]) throws -> [UInt8] {
        let version = exchange.turn.version
        switch exchange.key {
        case .vote:
            return try rewriting.edit(frame, VoteRequest.self, version) { request in
                guard let candidate = followers[request.topics[0].partitions[0].replicaId] else { return }
                request.topics[0].partitions[0].replicaEpoch += firstEpoch
                request.topics[0].partitions[0].lastOffset = candidate.offset
                request.topics[0].partitions[0].lastOffsetEpoch = candidate.lastEpoch
            }
        case .beginQuorumEpoch:
            return try rewriting.edit(frame, BeginQuorumEpochRequest.self, version) {
                $0.topics[0].partitions[0].leaderEpoch += firstEpoch
                if !$0.leaderEndpoints.isEmpty { $0.leaderEndpoints[0].port = voter.port }
            }
        default:
            return try rewriting.edit(frame, EndQuorumEpochRequest.self, version) {
                $0.topics[0].partitions[0].leaderEpoch += firstEpoch
            }
        }
    }

    func epoch(of broker: Int32) -> Int64 { broker == 1 ? self.broker.epoch : self.broker.others[broker] ?? -1 }

    /// A fetch of the metadata log begins at the end of its replica's log; a fetch of another topic is that of a
    /// follower.
    private func stand(in request: inout FetchRequest, _ errors: Set<Int64>) {
        request.maxWaitMs = min(request.maxWaitMs, 50)
        let id = request.replicaState.replicaId
        guard request.topics.first?.partitions.isEmpty == false else { return }
        guard request.topics[0].topicId == .metadataTopic else {
            request.replicaState.replicaEpoch = epoch(of: id)
            request.topics[0].partitions[0].currentLeaderEpoch = 1
            return
        }
        // A fetch that was rejected for its epoch must be rejected again.
        if errors == [0] { followers[id]?.stand(in: &request) }
    }

    private func learn(_ exchange: Exchange, _ frame: ByteSlice) throws {
        var reader = ByteReader(frame)
        let version = exchange.turn.version
        _ = try ResponseHeader(from: &reader, version: exchange.key.responseHeaderVersion(version))
        switch exchange.key {
        case .brokerRegistration:
            let id = try exchange.request(BrokerRegistrationRequest.self).brokerId
            broker.others[id] = try BrokerRegistrationResponse(checking: &reader, version: version).brokerEpoch
        case .fetch:
            let id = try exchange.request(FetchRequest.self).replicaState.replicaId
            let response = try FetchResponse(checking: &reader, version: version)
            if response.responses.first?.topicId == .metadataTopic { followers[id]?.take(response) }
        default: break
        }
    }
}

extension Exchange {
    /// Returns the API and the version of the request in an envelope.
    fileprivate func enveloped() throws -> (key: ApiKey, version: Int16) {
        let header = try readHeader(try request(EnvelopeRequest.self).requestData)
        guard let key = header.apiKey else { throw TestFailure("no request in an envelope") }
        return (key, header.requestApiVersion)
    }
}
