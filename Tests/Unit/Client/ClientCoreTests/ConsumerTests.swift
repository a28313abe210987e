// Tests `Consumer` with manual assignment, and `ClusterClient`.

import Basics
import Bytes
import ClientCore
import Environment
import KafkaProtocol
import Records
import Testing

@Suite struct ConsumerTests {
    private let cluster = FakeCluster()
    private let partition = TopicPartition("t", 0)

    private func batch(_ base: Int64, _ values: [String], _ fill: (inout RecordBatchBuilder) -> Void = { _ in })
        -> RecordBatch
    {
        var builder = RecordBatchBuilder(baseOffset: Offset(base))
        fill(&builder)
        for value in values {
            builder.append(timestamp: Timestamp(milliseconds: 1), key: nil, value: ByteSlice(value.utf8))
        }
        guard let bytes = try? builder.finish(.lz4), let batch = RecordBatch(bytes) else {
            preconditionFailure("a batch")
        }
        return batch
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

    /// Returns the whole batches that end after the requested offset. Offsets below `start` and above the end are out
    /// of range.
    private func serve(_ batches: [RecordBatch], start: Int64 = 0, aborted: [FetchResponse.AbortedTransaction] = []) {
        let end = batches.last?.header.nextOffset.rawValue ?? start
        cluster.nextOffsets[0] = end
        var hasReportedEnd = false
        cluster.brokers[1]?.on(FetchRequest.self) { request, _ in
            let wanted = request.topics[0].partitions[0].fetchOffset
            // A real broker would wait for more records; the time of the test does not pass by itself.
            if wanted == end, hasReportedEnd { return .silence }
            hasReportedEnd = wanted == end
            let answer = FetchResponse.PartitionData {
                $0.partitionIndex = 0
                guard (start...end).contains(wanted) else {
                    $0.errorCode = .offsetOutOfRange
                    return
                }
                $0.highWatermark = end
                $0.lastStableOffset = end
                $0.abortedTransactions = aborted
                let bytes = batches.filter { $0.header.lastOffset.rawValue >= wanted }.flatMap(\.bytes.array)
                // A byte limit may leave a part of the next batch at the end.
                $0.records = .bytes(ByteSlice(bytes + (bytes.isEmpty ? [] : bytes.prefix(70))))
            }
            return .respond(Self.response(to: request, answer))
        }
    }

    /// The client believes broker 2 to be the leader until that rejects a fetch with `code`.
    private func simulateStaleLeader(_ code: ErrorCode) {
        cluster.leaders = [2]
        cluster.brokers[2]?.on(FetchRequest.self) { [cluster] request, _ in
            cluster.leaders = [1]
            return .respond(Self.response(to: request, FetchResponse.PartitionData { $0.errorCode = code }))
        }
    }

    private final class Reading {
        var values: [String] = []
        var offsets: [Int64] = []
        var resets: [Offset] = []
        var failures: [ClientError] = []
        var isAtEnd = false
    }

    /// Reads up to the end. `onListOffsets` is called before each response to ListOffsets.
    private func read(
        from offset: Int64, _ fill: (inout ConsumerSettings) -> Void = { _ in },
        onListOffsets: @escaping (Consumer) -> Void = { _ in }
    ) -> Reading {
        var settings = ConsumerSettings()
        fill(&settings)
        let consumer = Consumer(cluster.client(), settings: settings)
        let reading = Reading()
        cluster.beforeOffsets = { [unowned consumer] in onListOffsets(consumer) }
        defer { cluster.beforeOffsets = {} }
        consumer.onEvent = { [unowned consumer] event in
            switch event {
            case .records(let records):
                var walk = FetchedRecordIterator(records)
                while let record = try? walk.next() {
                    reading.values.append(record.value?.string ?? "null")
                    reading.offsets.append(record.offset.rawValue)
                }
                consumer.release(records)
            case .end:
                reading.isAtEnd = true
                consumer.close()
            case .reset(_, _, let to): reading.resets.append(to)
            case .failed(_, let error): reading.failures.append(error)
            }
        }
        consumer.assign(partition, from: Offset(offset))
        #expect(cluster.world.loop.advance { reading.isAtEnd || !reading.failures.isEmpty })
        return reading
    }

    @Test func `records below the wanted offset are left out`() {
        serve([batch(0, ["a", "b", "c"]), batch(3, ["d"])])
        let reading = read(from: 2)
        #expect(reading.values == ["c", "d"] && reading.offsets == [2, 3])
    }

    @Test func `control batches are left out`() {
        serve([batch(0, ["a"]), batch(1, ["marker"]) { $0.isControl = true }, batch(2, ["b"])])
        #expect(read(from: 0).values == ["a", "b"])
    }

    @Test func `a batch that was cut off is fetched again`() {
        serve([batch(0, ["a"])])
        #expect(read(from: 0).values == ["a"])
    }

    @Test func `records of aborted transactions are left out up to their marker`() {
        var marker = RecordBatchBuilder(baseOffset: Offset(2))
        marker.isControl = true
        marker.isTransactional = true
        marker.producerId = 9
        marker.producerEpoch = 0
        marker.append(
            timestamp: Timestamp(milliseconds: 1), key: ByteSlice([0, 0, 0, 0]), value: ByteSlice([0, 0, 0, 0, 0, 0]))
        guard let bytes = try? marker.finish(), let abort = RecordBatch(bytes) else {
            Issue.record("no marker")
            return
        }
        func transactional(_ base: Int64, _ value: String, of producer: Int64) -> RecordBatch {
            batch(base, [value]) {
                $0.isTransactional = true
                $0.producerId = producer
                $0.producerEpoch = 0
                $0.baseSequence = 0
            }
        }
        let aborted = FetchResponse.AbortedTransaction {
            $0.producerId = 9
            $0.firstOffset = 0
        }
        serve(
            [
                transactional(0, "gone", of: 9), transactional(1, "kept", of: 8), abort,
                transactional(3, "later", of: 9),
            ],
            aborted: [aborted])
        #expect(read(from: 0) { $0.readsCommitted = true }.values == ["kept", "later"])
    }

    @Test func `an out-of-range offset fails the partition unless a reset policy is set`() {
        serve([batch(5, ["f", "g"])], start: 5)
        let stopped = read(from: 1)
        guard case .refused(.offsetOutOfRange, _)? = stopped.failures.first else {
            Issue.record("\(stopped.failures)")
            return
        }
        let nearest = read(from: 1) { $0.outOfRange = .nearest }
        #expect(nearest.resets == [Offset(5)] && nearest.values == ["f", "g"])
        let above = read(from: 99) { $0.outOfRange = .nearest }
        #expect(above.resets == [Offset(7)] && above.values.isEmpty)
        let latest = read(from: 1) { $0.outOfRange = .latest }
        #expect(latest.resets == [Offset(7)])
    }

    @Test(arguments: [ConsumerSettings.OutOfRange.fail, .earliest, .latest, .nearest])
    func `an offset out of range only on a stale leader is fetched again`(policy: ConsumerSettings.OutOfRange) {
        serve([batch(5, ["a", "b", "c"])], start: 5)
        simulateStaleLeader(.offsetOutOfRange)
        let reading = read(from: 6) { $0.outOfRange = policy }
        #expect(reading.values == ["b", "c"] && reading.resets.isEmpty && reading.failures.isEmpty)
    }

    @Test(arguments: [ConsumerSettings.OutOfRange.fail, .earliest, .latest, .nearest])
    func `a seek takes precedence over a pending offset reset`(policy: ConsumerSettings.OutOfRange) {
        serve([batch(5, ["a", "b", "c"])], start: 5)
        let reading = read(from: 1, { $0.outOfRange = policy }) { [partition] consumer in
            consumer.seek(partition, to: Offset(6))
        }
        #expect(reading.values == ["b", "c"] && reading.resets.isEmpty && reading.failures.isEmpty)
    }

    @Test func `a leader that moved is followed`() {
        serve([batch(0, ["a"])])
        simulateStaleLeader(.notLeaderOrFollower)
        #expect(read(from: 0).values == ["a"])
    }

    @Test func `a partition that returned records moves to the end of the fetch order`() {
        cluster.leaders = [1, 1, 1]
        cluster.nextOffsets = [9, 9, 9]
        var first: [Int32] = []
        cluster.brokers[1]?.on(FetchRequest.self) { [self] request, _ in
            // The first batch of the broker fills the response.
            let asked = request.topics[0].partitions[0]
            first.append(asked.partition)
            guard first.count < 6 else { return .silence }
            let answer = FetchResponse.PartitionData {
                $0.partitionIndex = asked.partition
                $0.highWatermark = 9
                $0.records = .bytes(batch(asked.fetchOffset, ["a"]).bytes)
            }
            return .respond(Self.response(to: request, answer))
        }
        let consumer = Consumer(cluster.client(), settings: ConsumerSettings())
        consumer.onEvent = { [unowned consumer] in if case .records(let records) = $0 { consumer.release(records) } }
        for index in 0..<3 { consumer.assign(TopicPartition("t", Int32(index)), from: .zero) }
        #expect(cluster.world.loop.advance { first.count == 6 })
        #expect(first == [0, 1, 2, 0, 1, 2])
        consumer.close()
    }

    @Test func `a partition keeps its preferred read replica while another has no leader`() {
        cluster.leaders = [1, -1]
        // Broker 1 recommends the replica on broker 2.
        cluster.brokers[1]?.on(FetchRequest.self) { request, _ in
            .respond(Self.response(to: request, FetchResponse.PartitionData { $0.preferredReadReplica = 2 }))
        }
        cluster.brokers[2]?.on(FetchRequest.self) { _, _ in .silence }
        let consumer = Consumer(cluster.client(), settings: ConsumerSettings())
        consumer.onEvent = { [unowned consumer] in
            if case .end(let partition, _) = $0 { consumer.setPaused(partition, isPaused: true) }
        }
        for index in 0..<2 { consumer.assign(TopicPartition("t", Int32(index)), from: .zero) }
        cluster.world.loop.advance(.seconds(5))
        consumer.setPaused(partition, isPaused: false)
        cluster.world.loop.run()
        #expect(cluster.brokers[1]?.count(.fetch) == 1 && cluster.brokers[2]?.count(.fetch) == 1)
        consumer.close()
    }

    @Test func `fetching pauses while unreleased records fill the buffer`() {
        serve([batch(0, ["a"]), batch(1, ["b"])])
        var settings = ConsumerSettings()
        settings.bufferBytes = 1
        let consumer = Consumer(cluster.client(), settings: settings)
        var held: [FetchedRecords] = []
        consumer.onEvent = { event in if case .records(let records) = event { held.append(records) } }
        consumer.assign(partition, from: Offset(0))
        cluster.world.loop.advance(.seconds(5))
        #expect(held.count == 1 && cluster.brokers[1]?.count(.fetch) == 1)
        consumer.release(held[0])
        cluster.world.loop.run()
        #expect((cluster.brokers[1]?.count(.fetch) ?? 0) > 1)
        consumer.close()
    }

    // MARK: ClusterClient

    @Test(arguments: [1, 2])
    func `a topic that was deleted is reported as missing, and a new one has its own id`(brokers: Int) throws {
        if brokers == 1 { cluster.brokers[2] = nil }
        let client = cluster.client()
        let loop = cluster.world.loop
        func describe() throws -> TopicInfo? {
            let found = Box<Result<[TopicInfo], ClientError>>()
            Admin(client, deadline: loop.now + .seconds(10)).describeTopics(["t"]) { found.values.append($0) }
            #expect(loop.advance { !found.values.isEmpty })
            return try found.only?.get().first
        }
        #expect(try describe()?.partitions.count == 1)
        cluster.knownAt = .distantFuture
        #expect(try describe()?.error == .unknownTopicOrPartition)
        cluster.knownAt = loop.now
        cluster.topicId = Uuid(high: 8, low: 8)
        #expect(try describe()?.id == Uuid(high: 8, low: 8))
        cluster.topicId = Uuid(high: 9, low: 9)
        #expect(try describe()?.id == Uuid(high: 9, low: 9))
        #expect(client.metadata[Uuid(high: 8, low: 8)] == nil)
    }

    @Test func `metadata is fetched from another broker when the first is down`() {
        let client = cluster.client()
        let first = Box<Result<ClusterMetadata, ClientError>>()
        client.refreshMetadata(topics: [], deadline: cluster.world.loop.now + .seconds(10)) { first.values.append($0) }
        cluster.world.loop.run()
        #expect(first.only?.isSuccess == true)
        cluster.brokers[1]?.isDown = true
        for connection in cluster.world.network.connections { connection.hangUp() }
        cluster.world.loop.run()
        let second = Box<Result<ClusterMetadata, ClientError>>()
        client.refreshMetadata(topics: [], deadline: cluster.world.loop.now + .seconds(10)) { second.values.append($0) }
        #expect(cluster.world.loop.advance { second.only != nil })
        #expect(second.only?.isSuccess == true && cluster.brokers[2]?.count(.metadata) == 1)
    }

    @Test func `a cluster that cannot be reached times out with the reason`() {
        for broker in cluster.brokers.values { broker.isDown = true }
        let box = Box<Result<ClusterMetadata, ClientError>>()
        cluster.client().refreshMetadata(topics: [], deadline: cluster.world.loop.now + .seconds(3)) {
            box.values.append($0)
        }
        #expect(cluster.world.loop.advance { box.only != nil })
        guard case .timedOut(_, let last?)? = box.only?.failure else {
            Issue.record("\(String(describing: box.only))")
            return
        }
        #expect(last.description.contains("nothing is listening at this address"))
        #expect(cluster.world.loop.now == Instant(nanoseconds: 3_000_000_000))
    }

    @Test(
        arguments: [
            ("a", ["a:9092"]), ("a:1,b:2", ["a:1", "b:2"]), ("[::1]:9093, 10.0.0.1", ["[::1]:9093", "10.0.0.1:9092"]),
            ("PLAINTEXT://a:1", ["a:1"]), ("EXTERNAL://a:1,plaintext://[::1]:2", ["a:1", "[::1]:2"]),
            ("http://a:1/", ["a:1"]),
            ("a:1\n", ["a:1"]), (" a:1 , b : 2 ,", ["a:1", "b:2"]), ("a:1;b:2", ["a:1", "b:2"]),
            ("a:1 b:2\nc", ["a:1", "b:2", "c:9092"]),
            ("\"a:1,b:2\"", ["a:1", "b:2"]), ("a:1,a:1", ["a:1"]), ("a:1,\r\n", ["a:1"]),
        ] as [(String, [String])])
    func `broker addresses are parsed leniently`(text: String, addresses: [String]) throws {
        #expect(try ClientSettings.addresses(text).map(\.description) == addresses)
    }

    @Test(
        arguments: [
            ("", "HOST:PORT"), (" , ", "HOST:PORT"), ("a:b", "the port must be a number"),
            ("a:0", "the port must be a number"),
            ("a:", "the port must be a number"), ("a:70000", "the port must be a number"),
            (":9092", "the host is missing"),
            ("[::1", "bracket"), ("[]:1", "bracket"), ("::1", "[::1]:9092"), ("SSL://a:1", "security.protocol"),
            ("a:1/path", "HOST:PORT"), ("user@a:1", "HOST:PORT"),
        ])
    func `an invalid address is rejected with the expected format`(text: String, reason: String) {
        let error = #expect(throws: AddressError.self) { try ClientSettings.addresses(text) }
        #expect(error?.description.contains(reason) ?? false, "\(String(describing: error))")
    }

    @Test func `a batch with impossible offsets fails its partition without a crash`() {
        cluster.brokers[1]?.on(FetchRequest.self) { [self] request, _ in
            let answer = FetchResponse.PartitionData {
                $0.highWatermark = .max
                $0.records = .bytes(batch(.max - 1, ["a"]).bytes)
            }
            return .respond(Self.response(to: request, answer))
        }
        #expect(read(from: 0).failures.count == 1)
    }
}
