// The async producer API. One producer serves any number of tasks and topics. It batches records across tasks, so
// awaiting each `send` individually is cheap.

import Basics
import Bytes
import ClientCore
import Records

/// A record to be written.
public struct OutgoingRecord: Sendable {
    /// If nil, the producer chooses the partition: by the key as Kafka's Java client does, or any partition for a
    /// record without a key.
    public var partition: Int?
    public var key: [UInt8]?
    /// Nil makes the record a tombstone.
    public var value: [UInt8]?
    public var headers: [(name: String, value: [UInt8]?)]
    /// Milliseconds since the Unix epoch. If nil, defaults to the time of the `send` call.
    public var timestamp: Int64?

    public init(
        key: [UInt8]? = nil, value: [UInt8]?, headers: [(name: String, value: [UInt8]?)] = [], partition: Int? = nil,
        timestamp: Int64? = nil
    ) {
        self.key = key
        self.value = value
        self.headers = headers
        self.partition = partition
        self.timestamp = timestamp
    }

    /// Creates a record with a UTF-8 key and value.
    public init(key: String? = nil, text: String) {
        self.init(key: key.map { Array($0.utf8) }, value: Array(text.utf8))
    }

    var record: ProducerRecord {
        ProducerRecord(
            partition: partition.map { Int32(clamping: $0) }, key: key.map { ByteSlice($0) },
            value: value.map { ByteSlice($0) },
            headers: headers.map { RecordHeader(key: $0.name, value: $0.value.map { ByteSlice($0) }) },
            timestamp: timestamp.map { Timestamp(milliseconds: $0) })
    }
}

/// The position of a stored record.
public struct RecordPosition: Hashable, Sendable {
    public let topic: String
    public let partition: Int
    /// -1 if the broker returned no offset, which happens without acknowledgements or for a duplicate batch.
    public let offset: Int64
}

/// Producer settings.
public struct ProducerOptions: Sendable {
    public enum Acknowledgement: Int16, Sendable { case none = 0, leader = 1, all = -1 }
    public enum Compression: Int, Sendable { case none = 0, gzip, snappy, lz4, zstd }

    /// The replicas that must acknowledge a record before `send` succeeds (Kafka's `acks`).
    public var acknowledgement = Acknowledgement.all
    public var compression = Compression.none
    /// The maximum batch size before compression.
    public var batchBytes = 256 << 10
    /// How long a partial batch waits for more records. Unless you set this, a batch waits only while an earlier
    /// request to its broker is in flight, so a task that awaits each `send` is not delayed.
    public var linger = Duration.milliseconds(5) { didSet { hasExplicitLinger = true } }
    /// Time after which `send` fails if the record is not stored.
    public var deliveryTimeout = Duration.seconds(120)
    private var hasExplicitLinger = false

    public init() {}

    var settings: ProducerSettings {
        var settings = ProducerSettings()
        settings.acks = acknowledgement.rawValue
        settings.compression = CompressionType(rawValue: compression.rawValue) ?? .none
        settings.batchBytes = batchBytes
        settings.linger = linger
        settings.lingersOnlyWhileBusy = !hasExplicitLinger
        settings.deliveryTimeout = deliveryTimeout
        return settings
    }
}

extension Cluster {
    /// Creates a producer on this connection.
    public func producer(_ options: ProducerOptions = ProducerOptions()) async -> ClusterProducer {
        ClusterProducer(self, producer: await makeProducer(options.settings))
    }
}

/// Writes records to topics. Records that one task sends to one partition are stored in the order of the calls.
public final class ClusterProducer: Sendable {
    private let cluster: Cluster
    private let producer: Confined<Producer>

    init(_ cluster: Cluster, producer: Confined<Producer>) {
        self.cluster = cluster
        self.producer = producer
    }

    /// Sends a record and returns once it is acknowledged as `acknowledgement` requires. Suspends while the producer's
    /// buffer is full.
    @discardableResult
    public func send(_ record: OutgoingRecord, to topic: String) async throws(ClusterError) -> RecordPosition {
        try await send([record], to: topic)[0]
    }

    /// Sends records in order and returns once all are stored. The positions are in acknowledgement order, which
    /// matches the input order within each partition. Throws the first error, in which case some records may still have
    /// been stored.
    @discardableResult
    public func send(_ records: [OutgoingRecord], to topic: String) async throws(ClusterError) -> [RecordPosition] {
        guard !records.isEmpty else { return [] }
        return try await cluster.loop.result { [producer] done in
            Self.enqueue(
                records, to: topic, producer: producer.value, collector: DeliveryCollector(records.count, done: done))
        }
    }

    /// Passes the records to the producer once it has capacity. All records of one call are enqueued together.
    private static func enqueue(
        _ records: [OutgoingRecord], to topic: String, producer: Producer, collector: DeliveryCollector
    ) {
        guard !producer.isFull else {
            return producer.whenCapacityAvailable {
                enqueue(records, to: topic, producer: producer, collector: collector)
            }
        }
        producer.send(records.map(\.record), to: topic) { collector.add($0) }
    }

    /// Sends all waiting records without lingering and returns when no record is in flight.
    public func flush() async {
        await cluster.loop.value { [producer] done in producer.value.flush { done(()) } }
    }
}

/// Collects the delivery results of one `send` call. Owner: the event loop.
private final class DeliveryCollector {
    private var positions: [RecordPosition] = []
    private var remaining: Int
    private var error: ClientError?
    private let done: ResultHandler<[RecordPosition]>

    init(_ count: Int, done: @escaping ResultHandler<[RecordPosition]>) {
        remaining = count
        self.done = done
    }

    func add(_ result: Result<Delivery, ClientError>) {
        switch result {
        case .success(let delivery):
            positions.append(
                RecordPosition(
                    topic: delivery.topic, partition: Int(delivery.partition), offset: delivery.offset.rawValue))
        case .failure(let failure): if error == nil { error = failure }
        }
        remaining -= 1
        guard remaining == 0 else { return }
        done(error.map { .failure($0) } ?? .success(positions))
    }
}
