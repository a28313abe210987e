// Tests client behavior when leaders change, stall or fail.

import AdminClient
import Basics
import Bytes
import ClientCore
import Environment
import KafkaConnection
import KafkaProtocol
import Testing

@Suite struct LeaderChangeTests {
    private let cluster = FakeCluster()
    private let partition = TopicPartition("t", 0)

    private func producer() -> Producer {
        var settings = ProducerSettings()
        settings.idempotence = .off
        return Producer(cluster.client(), settings: settings)
    }

    private func send(_ text: String, _ producer: Producer) -> Box<Result<Delivery, ClientError>> {
        let box = Box<Result<Delivery, ClientError>>()
        producer.send(ProducerRecord(text, partition: 0), to: "t") { box.values.append($0) }
        return box
    }

    private func metadataRequests() -> Int { cluster.brokers.values.reduce(0) { $0 + $1.count(.metadata) } }

    @Test func `a leader hint is followed immediately without a metadata request`() {
        let producer = producer()
        let first = send("a", producer)
        #expect(cluster.world.loop.advance { !first.values.isEmpty })
        let asked = metadataRequests()
        cluster.hintsLeaders = true
        cluster.leaders = [2]
        let second = send("b", producer)
        #expect(cluster.world.loop.advance(upTo: .milliseconds(20)) { !second.values.isEmpty })
        #expect(cluster.values() == ["a", "b"] && metadataRequests() == asked)
    }

    @Test(arguments: [true, false]) func `a deposed leader is exposed by another broker, if that responds`(
        responds: Bool
    ) {
        let client = cluster.client()
        let deadline = cluster.world.loop.now + .seconds(2)
        client.refreshMetadata(topics: ["t"], deadline: deadline) { _ in }
        #expect(cluster.world.loop.advance { client.metadata.leader(of: partition) == NodeId(1) })
        var topic = MetadataResponse.MetadataResponseTopic()
        topic.name = "t"
        topic.topicId = cluster.topicId
        topic.partitions = [.init { $0.leaderEpoch = 2 }]
        topic.partitions[0].leaderId = 2
        let response = MetadataResponse { $0.topics = [topic] }
        cluster.brokers[2]?.on(MetadataRequest.self) { _, _ in responds ? .respond(response) : .silence }
        let box = Box<Bool>()
        client.surveyMetadata(of: ["t"], deadline: deadline) { [partition] in
            box.values.append($0.confirmedEpoch(of: partition) != nil)
        }
        #expect(cluster.world.loop.advance { !box.values.isEmpty })
        #expect(box.values == [responds] && client.metadata.leader(of: partition) == NodeId(responds ? 2 : 1))
    }

    @Test func `a survey finds the topics and partitions that only one broker knows`() {
        let client = cluster.client()
        let deadline = cluster.world.loop.now + .seconds(2)
        client.refreshMetadata(topics: ["t"], deadline: deadline) { _ in }
        #expect(cluster.world.loop.advance { client.metadata["t"] != nil })
        let topics = [("t", cluster.topicId), ("new", .zero)].map { name, id in
            var topic = MetadataResponse.MetadataResponseTopic()
            topic.name = name
            topic.topicId = id
            topic.partitions = (0..<7).map { index in .init { $0.partitionIndex = index } }
            return topic
        }
        cluster.brokers[2]?.on(MetadataRequest.self) { _, _ in .respond(MetadataResponse { $0.topics = topics }) }
        client.surveyMetadata(of: nil, deadline: deadline) { _ in }
        #expect(cluster.world.loop.advance { client.metadata["new"] != nil })
        #expect(client.metadata["t"]?.partitions.count == 7)
    }

    @Test func `an error without a leader hint triggers a metadata refresh`() {
        let producer = producer()
        let first = send("a", producer)
        #expect(cluster.world.loop.advance { !first.values.isEmpty })
        cluster.leaders = [2]
        let second = send("b", producer)
        #expect(cluster.world.loop.advance { !second.values.isEmpty })
        #expect(cluster.values() == ["a", "b"])
    }

    @Test(arguments: [false, true])
    func `a batch for the new leader does not overtake one in flight to the old leader`(isIdempotent: Bool) throws {
        cluster.announceProducerIds()
        var settings = ProducerSettings()
        settings.idempotence = isIdempotent ? .required : .off
        let client = cluster.client()
        let producer = Producer(client, settings: settings)
        let loop = cluster.world.loop
        let first = send("a", producer)
        #expect(loop.advance { !first.values.isEmpty })
        cluster.brokers[1]?.on(ProduceRequest.self) { _, _ in .silence }
        let second = send("b", producer)
        #expect(loop.advance { cluster.brokers[1]?.count(.produce) == 2 })

        cluster.leaders = [2]
        client.refreshMetadata(topics: ["t"], deadline: loop.now + .seconds(2)) { _ in }
        #expect(loop.advance { client.metadata.leader(of: partition) == NodeId(2) })
        let third = send("c", producer)
        #expect(loop.advance(upTo: settings.deliveryTimeout) { !second.values.isEmpty && !third.values.isEmpty })
        #expect(cluster.values() == ["a", "b", "c"])
        #expect(try third.only?.get().offset == Offset(2))
    }

    @Test func `a producer with acks 0 finds the new leader after the old one disconnects`() {
        var settings = ProducerSettings()
        settings.acks = 0
        let producer = Producer(cluster.client(), settings: settings)
        let loop = cluster.world.loop
        _ = send("a", producer)
        #expect(loop.advance { cluster.values() == ["a"] })
        cluster.leaders = [2]
        cluster.brokers[1]?.on(ProduceRequest.self) { _, _ in .hangUp }
        for text in ["b", "c", "d", "e"] {
            _ = send(text, producer)
            loop.advance(.seconds(2))
        }
        #expect(cluster.values().suffix(2) == ["d", "e"])
    }

    /// Returns a producer whose record "b" is in flight to broker 1, which does not respond. Broker 2 now leads.
    private func producerWithSilentLeader() -> Producer {
        cluster.announceProducerIds()
        var settings = ProducerSettings()
        settings.requestTimeout = .seconds(3600)
        let producer = Producer(cluster.client(), settings: settings)
        let first = send("a", producer)
        #expect(cluster.world.loop.advance { !first.values.isEmpty })
        cluster.brokers[1]?.on(ProduceRequest.self) { _, _ in .park }
        _ = send("b", producer)
        #expect(cluster.world.loop.advance { cluster.brokers[1]?.count(.produce) == 2 })
        cluster.leaders = [2]
        return producer
    }

    @Test func `a producer leaves a hung leader once the cluster has fenced it`() {
        let producer = producerWithSilentLeader()
        cluster.brokers[1] = nil
        #expect(cluster.world.loop.advance(upTo: .seconds(10)) { producer.bufferedBytes == 0 })
        #expect(cluster.values() == ["a", "b"])
    }

    @Test func `a producer waits for the response of a former leader that is not fenced`() {
        let producer = producerWithSilentLeader()
        cluster.world.loop.advance(.seconds(20))
        #expect(producer.bufferedBytes > 0 && cluster.values() == ["a"])
    }

    @Test(arguments: [
        ErrorCode.notEnoughReplicas, .notEnoughReplicasAfterAppend, .notLeaderOrFollower, .kafkaStorageError,
    ])
    func `retriable errors are retried within the deadline`(code: ErrorCode) throws {
        let producer = producer()
        cluster.produceErrors = Array(repeating: code, count: 5)
        let box = send("a", producer)
        #expect(cluster.world.loop.advance { !box.values.isEmpty })
        #expect(try box.only?.get().offset == .zero)
        #expect(cluster.produceRequests.count == 6)
    }

    /// Broker 2 leads at first. It stops when it gets a request, and broker 1 becomes the leader.
    private func stopLeader<Request: RequestMessage>(at request: Request.Type) {
        cluster.leaders = [2]
        cluster.brokers[2]?.on(request) { [cluster] _, _ in
            cluster.leaders = [1]
            cluster.brokers[2]?.isDown = true
            return .hangUp
        }
    }

    @Test func `ListOffsets is retried on the new leader when the old one stops`() throws {
        cluster.nextOffsets = [9]
        stopLeader(at: ListOffsetsRequest.self)
        let client = cluster.client()
        let found = Box<Result<[OffsetLookupResult], ClientError>>()
        Admin(client, timeout: .seconds(30)).listOffsets([(partition, .end)], readsCommitted: false) {
            found.values.append($0)
        }
        #expect(cluster.world.loop.advance(upTo: .seconds(5)) { !found.values.isEmpty })
        #expect(try found.only?.get().map(\.offset) == [Offset(9)])
    }

    @Test(arguments: [[Int32(1), 2], [2, 1]])
    func `one leader's failure is reported once, without waiting for another leader`(leaders: [Int32]) {
        cluster.leaders = leaders
        // Broker 2 does not know the request.
        cluster.brokers[1]?.on(DeleteRecordsRequest.self) { _, _ in .park }
        let client = cluster.client()
        let found = Box<Result<[OffsetLookupResult], ClientError>>()
        Admin(client, timeout: .seconds(30)).deleteRecords([(partition, .zero), (TopicPartition("t", 1), .zero)]) {
            found.values.append($0)
        }
        cluster.world.loop.advance(.milliseconds(100))
        #expect(cluster.brokers[1]?.count(.deleteRecords) == 1)
        #expect(found.only?.isSuccess == false)
        cluster.world.loop.advance(.seconds(60))
        #expect(found.values.count == 1)
    }

    @Test(arguments: [false, true])
    func `single records are fetched from the new leader, whether the old one has stopped or not`(hasStopped: Bool)
        throws
    {
        stopLeader(at: FetchRequest.self)
        if !hasStopped {
            cluster.brokers[2]?.on(FetchRequest.self) { [cluster] request, _ in
                cluster.leaders = [1]
                return .respond(Self.response(to: request, FakeCoordinator.partitionError(0, .notLeaderOrFollower)))
            }
        }
        cluster.brokers[1]?.on(FetchRequest.self) { request, _ in
            .respond(Self.response(to: request, FakeCoordinator.records(0, from: 5, count: 3)))
        }
        let client = cluster.client()
        let found = Box<Result<[FetchedRecords], ClientError>>()
        Admin(client, timeout: .seconds(30)).fetchRecords([(partition, Offset(5))], maxBytes: 1000) {
            found.values.append($0)
        }
        #expect(cluster.world.loop.advance(upTo: .seconds(5)) { !found.values.isEmpty })
        #expect(try found.only?.get().map(\.next) == [Offset(8)])
    }

    @Test func `the client does not wait for a leader missing from the broker list`() throws {
        cluster.leaders = [2]
        for broker in cluster.brokers.values {
            broker.on(FetchRequest.self) { request, _ in
                .respond(Self.response(to: request, FakeCoordinator.records(0, from: 5, count: 3)))
            }
        }
        let client = cluster.client()
        func refresh(_ topics: [String]) {
            let known = Box<Result<ClusterMetadata, ClientError>>()
            client.refreshMetadata(topics: topics, deadline: client.loop.now + .seconds(10)) { known.values.append($0) }
            #expect(cluster.world.loop.advance { known.only?.isSuccess ?? false })
        }
        refresh(["t"])
        cluster.leaders = [1]
        cluster.brokers[2] = nil
        refresh([])
        #expect(client.metadata.leader(of: partition) == NodeId(2) && client.metadata.broker(NodeId(2)) == nil)
        let found = Box<Result<[FetchedRecords], ClientError>>()
        Admin(client, timeout: .seconds(30)).fetchRecords([(partition, Offset(5))], maxBytes: 1000) {
            found.values.append($0)
        }
        #expect(cluster.world.loop.advance(upTo: .seconds(5)) { !found.values.isEmpty })
        #expect(try found.only?.get().map(\.next) == [Offset(8)])
    }

    @Test func `DescribeProducers is retried on the new leader when the old one stops`() throws {
        stopLeader(at: DescribeProducersRequest.self)
        cluster.brokers[1]?.on(DescribeProducersRequest.self) { request, _ in
            .respond(
                DescribeProducersResponse {
                    $0.topics = [
                        DescribeProducersResponse.TopicResponse {
                            $0.name = "t"
                            $0.partitions = [
                                DescribeProducersResponse.PartitionResponse {
                                    $0.activeProducers = [
                                        DescribeProducersResponse.ProducerState {
                                            $0.producerId = 7
                                            $0.currentTxnStartOffset = 3
                                        }
                                    ]
                                }
                            ]
                        }
                    ]
                })
        }
        let client = cluster.client()
        let found = Box<Result<[OpenTransaction], ClientError>>()
        client.refreshMetadata(topics: ["t"], deadline: client.loop.now + .seconds(10)) { _ in
            Admin(client, timeout: .seconds(30)).openTransactions(in: [partition]) { found.values.append($0) }
        }
        #expect(cluster.world.loop.advance(upTo: .seconds(5)) { !found.values.isEmpty })
        #expect(try found.only?.get().map(\.start) == [Offset(3)])
    }

    private static func response(to request: FetchRequest, _ partition: FetchResponse.PartitionData) -> FetchResponse {
        FetchResponse {
            $0.responses = [
                FetchResponse.FetchableTopicResponse {
                    $0.topic = "t"
                    $0.topicId = request.topics[0].topicId
                    $0.partitions = [partition]
                }
            ]
        }
    }

    @Test func `a broker that accepts connections but never responds is skipped`() {
        // At first the client knows only the address of broker 1, and then broker 1 stalls.
        let client = cluster.client()
        let known = Box<Result<ClusterMetadata, ClientError>>()
        client.refreshMetadata(topics: ["t"], deadline: client.loop.now + .seconds(10)) { known.values.append($0) }
        #expect(cluster.world.loop.advance { !known.values.isEmpty })
        cluster.brokers[1]?.on(MetadataRequest.self) { _, _ in .silence }
        let found = Box<Result<ClusterMetadata, ClientError>>()
        client.refreshMetadata(topics: ["t"], deadline: client.loop.now + .seconds(10)) { found.values.append($0) }
        #expect(cluster.world.loop.advance(upTo: .seconds(5)) { !found.values.isEmpty })
        guard case .success? = found.only else { return #expect(Bool(false), "\(found.values)") }
    }

    @Test func `the client bootstraps again when all known brokers are down`() {
        let client = cluster.client { $0.bootstrap = [cluster.world.address(1), cluster.world.address(9)] }
        let known = Box<Result<ClusterMetadata, ClientError>>()
        client.refreshMetadata(topics: ["t"], deadline: client.loop.now + .seconds(10)) { known.values.append($0) }
        #expect(cluster.world.loop.advance { !known.values.isEmpty })
        for broker in cluster.brokers.values { broker.isDown = true }
        let fresh = FakeBroker()
        fresh.on(MetadataRequest.self) { _, _ in
            .respond(
                MetadataResponse {
                    $0.clusterId = "fake"
                    $0.brokers = [
                        MetadataResponse.MetadataResponseBroker {
                            $0.nodeId = 9
                            $0.host = "broker"
                            $0.port = 9
                        }
                    ]
                })
        }
        cluster.world.network.brokers[9] = fresh
        for connection in cluster.world.network.connections { connection.hangUp() }
        let found = Box<Result<ClusterMetadata, ClientError>>()
        client.refreshMetadata(topics: [], deadline: client.loop.now + .seconds(10)) { found.values.append($0) }
        #expect(cluster.world.loop.advance { !found.values.isEmpty })
        #expect(client.metadata.brokers.map(\.id) == [NodeId(9)])
    }
}
