// The clients of the cluster scenario: acks=all producers, with and without idempotence, and consumers that read from
// the beginning. Each runs Martlet's client on its own simulated machine.

import Basics
import Bytes
import ClientCore
import Environment
import KafkaConnection
import KafkaProtocol
import Records

/// A process with our client.
class ClusterClientProcess {
    let name: String
    let simulator: Simulator
    let oracle: ClusterOracle
    let client: ClusterClient
    let lifetime: ProcessLifetime

    init(
        _ name: String, _ simulator: Simulator, _ internet: VirtualInternet, _ oracle: ClusterOracle,
        _ bootstrap: [SocketAddress]
    ) {
        self.name = name
        self.simulator = simulator
        self.oracle = oracle
        lifetime = ProcessLifetime(name)
        let environment = Environment.process(simulator, internet: internet, lifetime: lifetime)
        var settings = ClientSettings(bootstrap: bootstrap)
        settings.requestTimeout = .seconds(4)
        settings.maxMetadataAge = .seconds(5)
        settings.channel.clientId = name
        settings.channel.setupTimeout = .seconds(3)
        client = ClusterClient(environment, on: environment.loops[0], settings: settings)
        client.onConnectionFailure = { [simulator] error in simulator.addTrace("\(name): \(error)") }
    }

    func onLoop(after delay: Int64 = 0, action: @escaping () -> Void) {
        (client.loop as? VirtualLoop)?.enter(after: delay, action: action)
    }
}

/// Sends numbered values, and tells the oracle what was acknowledged. One whose name begins with `q` is not idempotent.
final class ClusterProducer: ClusterClientProcess {
    private lazy var producer = Producer(client, settings: settings)
    private var next = 0
    private(set) var inFlight = 0
    /// Partitions with a recently acknowledged record.
    private(set) var recent: Set<TopicPartition> = []
    var isEnding = false
    /// Without it, records have only a value.
    var source: RecordSource?
    /// With 1, acknowledged records may be lost.
    var acks: Int16 = -1

    private var settings: ProducerSettings {
        var settings = ProducerSettings()
        settings.idempotence = ClusterOracle.isNonIdempotent(name) ? .off : .required
        settings.deliveryTimeout = .seconds(20)
        settings.requestTimeout = .seconds(3)
        settings.linger = .milliseconds(5)
        settings.acks = acks
        // A batch must fit into the smallest segment.
        settings.batchBytes = 900
        return settings
    }

    var isDone: Bool { isEnding && inFlight == 0 }

    func forgetRecent() { recent = [] }

    /// Begins to send to what `partitions` says there is.
    func start(_ partitions: @escaping () -> [TopicPartition]) {
        onLoop(after: simulator.delay(upTo: 100_000)) { self.produceNext(partitions) }
    }

    private func produceNext(_ partitions: @escaping () -> [TopicPartition]) {
        guard !isEnding else { return }
        let known = partitions()
        if !known.isEmpty, inFlight < 40 {
            for _ in 0..<simulator.number(in: 1...3) {
                let partition = known[simulator.number(in: 0...known.count - 1)]
                for _ in 0..<(source?.nextBurst() ?? 1) { send(partition) }
            }
        }
        onLoop(after: 20_000_000 + simulator.delay(upTo: source == nil ? 250_000 : 500_000)) {
            self.produceNext(partitions)
        }
    }

    private func send(_ partition: TopicPartition) {
        let value = "\(name)/\(next)"
        next += 1
        inFlight += 1
        let record =
            source?.next(value, for: partition)
            ?? ProducerRecord(partition: partition.partition, value: ByteSlice(Array(value.utf8)))
        producer.send(record, to: partition.topic) { [self] result in
            inFlight -= 1
            switch result {
            case .success(let delivery):
                simulator.addTrace("acknowledged \(value) \(partition)@\(delivery.offset)")
                recent.insert(partition)
                guard acks == -1 else { return }
                oracle.acknowledge(record.value == nil ? "" : value, in: partition, at: delivery.offset.rawValue)
            case .failure(let error): simulator.addTrace("\(value) failed: \(error)")
            }
        }
    }
}

/// Reads partitions from their beginning.
final class ClusterConsumer: ClusterClientProcess {
    private lazy var consumer = Consumer(client, settings: settings)
    /// The records read from each partition since its last offset reset.
    private(set) var records: [TopicPartition: [(offset: Int64, value: String)]] = [:]
    /// The offsets that `records` cover.
    private(set) var offsets: [TopicPartition: Range<Int64>] = [:]
    var readsCommitted = false
    /// Partitions whose end was reached, with that end.
    private(set) var ends: [TopicPartition: Int64] = [:]

    private var settings: ConsumerSettings {
        var settings = ConsumerSettings()
        settings.fetchWait = .milliseconds(300)
        settings.maxPartitionBytes = 4000
        settings.outOfRange = .nearest
        settings.readsCommitted = readsCommitted
        return settings
    }

    /// The next offset to read, or nil if the partition is not assigned.
    func next(_ partition: TopicPartition) -> Int64? { offsets[partition]?.upperBound }

    /// Checks that the consumer has skipped exactly the records that it must or may skip.
    func check(_ partition: TopicPartition, against history: RecordHistory) {
        guard let range = offsets[partition] else { return }
        let read = Set(records[partition, default: []].map(\.offset))
        for entry in history.entries(from: Offset(range.lowerBound), to: Offset(range.upperBound)) {
            let isHidden = entry.record.isMarker || (readsCommitted && entry.isAborted)
            if read.contains(entry.record.offset.rawValue) {
                if isHidden { oracle.recordViolation("C7 \(name) was given \(entry.record) of \(partition)") }
            } else if !isHidden, !history.mayCompactAway(entry) {
                oracle.recordViolation("I10 \(name) was not given \(entry.record) of \(partition)")
            }
        }
    }

    func assign(_ partitions: [TopicPartition]) {
        onLoop {
            if self.consumer.onEvent == nil { self.consumer.onEvent = { [weak self] event in self?.handle(event) } }
            for partition in partitions {
                self.offsets[partition] = 0..<0
                self.consumer.assign(partition, from: .zero)
            }
        }
    }

    private func handle(_ event: Consumer.Event) {
        switch event {
        case .records(let records):
            read(records)
            consumer.release(records)
        case .end(let partition, let end): ends[partition] = end.rawValue
        case .reset(let partition, let from, let to):
            simulator.addTrace("\(name) goes on in \(partition) at \(to) instead of \(from)")
            if to < from, !oracle.deleted.contains(partition.topic) {
                oracle.recordViolation("\(name) moved in \(partition) from \(from) to \(to)")
            }
            oracle.checkLogStart(partition, at: to.rawValue, by: name)
            offsets[partition] = to.rawValue..<to.rawValue
            records[partition] = []
        case .failed(let partition, let error):
            if oracle.deleted.contains(partition.topic) {
                return simulator.addTrace("\(name) reads \(partition) no more: \(error)")
            }
            oracle.recordViolation("\(name) cannot read \(partition): \(error)")
        }
    }

    private func advance(_ partition: TopicPartition, to offset: Offset) {
        offsets[partition] = offsets[partition].map { min($0.lowerBound, offset.rawValue)..<offset.rawValue }
    }

    private func read(_ records: FetchedRecords) {
        let partition = records.partition
        var walk = FetchedRecordIterator(records)
        do throws(FetchedRecordsError) {
            while let record = try walk.next() {
                let value = String(decoding: record.value?.array ?? [], as: UTF8.self)
                let expected = next(partition) ?? 0
                oracle.recordRead(value, in: partition, at: record.offset.rawValue, by: name, expected: expected)
                self.records[partition, default: []].append((record.offset.rawValue, value))
                advance(partition, to: record.offset + 1)
            }
            advance(partition, to: records.next)
        } catch {
            oracle.recordViolation("\(name): \(error)")
        }
    }
}
