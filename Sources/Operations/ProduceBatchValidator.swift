// Validates the record batch that a producer sends for one partition, and changes it as the topic's configuration asks: the
// append time, another compression.
//
// The checks have Kafka's order, which decides the error of a batch with several faults: one batch of format 2 with a codec
// that the client may use, base offset, size, CRC, header, records.

package import Basics
package import Bytes
import ClusterImage
import Configuration
import Metadata
package import Records
package import Replicas
package import Replication

/// Why a batch is rejected.
package struct InvalidBatchError: Error {
    package enum Kind: Sendable {
        /// The batch, or a record in it, breaks a rule.
        case invalid
        /// Its length, its format or its checksum is wrong.
        case corrupt
        case timestamp
        case tooLarge
        case largerThanSegment
        /// The client may not use the codec.
        case codecNotAllowed
        /// The codec is unknown, or fails.
        case codec
    }

    /// A record that breaks a rule.
    package struct Fault: Sendable {
        /// The position of the record in the batch.
        package var index: Int32
        package var message: String
    }

    package var kind: Kind
    package var message: String?
    package var faults: [Fault] = []
    /// Whether the client learns the log start offset. In Kafka it does for errors of the log, not for those of earlier checks.
    package var namesStart = false
}

/// What the loop finds out at once about the batch for one partition.
package enum CheckedBatch {
    case valid(RecordBatch, Partition)
    /// The pool must validate it, since that takes long.
    indirect case long(ByteSlice?, ProduceBatchValidator, Partition)
    indirect case failed(AppendFailure)

    /// `budget` is what the request has left of `ProduceBatchValidator.briefBytesMax`.
    package init(
        _ bytes: ByteSlice?, for index: Int32, of topic: TopicView, allowsZstd: Bool, budget: inout Int, _ context: LoopContext
    ) {
        guard !TopicName.isInternal(topic.name) else {
            self = .failed(.partition(topic.image.partitions[index] == nil ? .unknownPartition : .internalTopic))
            return
        }
        let replica: Partition
        do throws(PartitionError) {
            replica = try context.replica(index, of: topic)
        } catch {
            self = .failed(.partition(error))
            return
        }
        let validator = ProduceBatchValidator(topic, partition: index, allowsZstd: allowsZstd, now: context.node.wallClock)
        do throws(InvalidBatchError) {
            if let batch = try validator.validateBriefly(bytes, budget: &budget) {
                self = .valid(batch, replica)
            } else {
                self = .long(bytes, validator, replica)
            }
        } catch {
            self = .failed(AppendFailure(error, replica))
        }
    }
}

/// Validates batches for one partition. Any thread may call.
package struct ProduceBatchValidator {
    /// Lower bound of `expansionLimit`.
    static let expansionMin = 128 << 20

    private let topic: TopicView
    private let index: Int32
    private let allowsZstd: Bool
    private let now: Timestamp
    /// The records were taken when they were sent, and have waited since: no limit refuses them now.
    var hasWaited = false

    package init(_ topic: TopicView, partition: Int32, allowsZstd: Bool, now: Timestamp) {
        self.topic = topic
        index = partition
        self.allowsZstd = allowsZstd
        self.now = now
    }

    private var partition: TopicPartition { TopicPartition(topic.name, index) }

    /// Bytes that a batch may have after decompression, since a few kilobytes can expand to gigabytes. Topics with large
    /// batches allow four times their size.
    private var expansionLimit: Int { max(ProduceBatchValidator.expansionMin, 4 * topic.configuration.messageBytesMax) }

    /// Batches of this size or more, which somebody has to compress or decompress, delay the other connections of a loop too long.
    private static let longMin = 128 << 10

    /// Bytes that an event loop decompresses or compresses for all batches of one request, in some 20 ms.
    package static let briefBytesMax = 4 << 20

    /// Bytes that an event loop decompresses of a batch of `count` bytes.
    private static func briefExpansion(_ count: Int) -> Int { min(1 << 20, max(16 << 10, 64 * count)) }

    /// Returns the batch as the log stores it. An event loop calls this, and gets nil for a batch that would take too long: the pool must
    /// call `validate` for it. `budget` is what the request has left of `briefBytesMax`.
    package func validateBriefly(_ records: ByteSlice?, budget: inout Int) throws(InvalidBatchError) -> RecordBatch? {
        let batch = try single(records)
        guard batch.header.compressionId != 0 || target(batch.header) != nil else { return try validate(batch, limit: nil)?.batch }
        guard batch.bytes.count < ProduceBatchValidator.longMin, budget > 0 else { return nil }
        let limit = ProduceBatchValidator.briefExpansion(batch.bytes.count)
        // A batch that fails may have taken all.
        budget -= limit
        guard let found = try validate(batch, limit: limit) else { return nil }
        budget += limit - found.expandedCount
        return found.batch
    }

    /// Returns the batch as the log stores it.
    package func validate(_ records: ByteSlice?) throws(InvalidBatchError) -> RecordBatch {
        guard let found = try validate(try single(records), limit: nil) else {
            preconditionFailure("only a brief validation ends early")
        }
        return found.batch
    }

    /// The codec that the batch must get; nil if it has the right one.
    private func target(_ header: BatchHeader) -> CompressionType? {
        guard let codec = topic.configuration.compression.codec, codec.rawValue != header.compressionId else { return nil }
        return codec
    }

    /// A brief validation has a `limit` for the bytes that it decompresses, and returns nil if the batch takes too long.
    private func validate(
        _ batch: consuming RecordBatch, limit: Int?
    ) throws(InvalidBatchError) -> (batch: RecordBatch, expandedCount: Int)? {
        var batch = consume batch
        let isBrief = limit != nil
        if batch.header.baseOffset != .zero {
            throw InvalidBatchError(
                kind: .invalid,
                message: "The baseOffset of the record batch in the append to \(partition)"
                    + " should be 0, but it is \(batch.header.baseOffset)", namesStart: true)
        }
        try checkSize(batch.bytes.count)
        var rules = rules
        if let limit { rules.expansionLimit = min(rules.expansionLimit, limit) }
        let found: ValidatedBatch
        do throws(BatchError) {
            found = try batch.validate(rules)
        } catch {
            if isBrief, case .unreadable(.compression(.tooLarge)) = error { return nil }
            throw makeError(for: error)
        }
        try checkTimeType(batch.header)
        if let target = target(batch.header) {
            if isBrief, found.expandedCount >= ProduceBatchValidator.longMin { return nil }
            batch = try recompressed(batch, target)
            try checkSize(batch.bytes.count)
        }
        if topic.configuration.usesLogAppendTime {
            batch.stampAppendTime(now)
        } else {
            batch.setTimes(isLogAppendTime: false, max: found.maxTimestamp)
        }
        (batch.hasTtl, batch.hasDelay) = (found.hasTtl, found.hasDelay)
        return (batch, found.expandedCount)
    }

    // MARK: Form

    /// Returns the only batch of the request for the partition.
    private func single(_ records: ByteSlice?) throws(InvalidBatchError) -> RecordBatch {
        guard let bytes = records, bytes.count >= BatchHeader.logOverhead else {
            throw InvalidBatchError(kind: .invalid)
        }
        let length = bytes.load(Int32.self, at: 8)
        guard length >= 14 else {
            throw InvalidBatchError(
                kind: .corrupt, message: "Record size \(length) is less than the minimum record overhead (14)")
        }
        guard bytes.count > 16 else { throw InvalidBatchError(kind: .invalid) }
        let magic = bytes.load(Int8.self, at: 16)
        guard (0...BatchHeader.currentMagic).contains(magic) else {
            throw InvalidBatchError(kind: .corrupt, message: "Invalid magic found in record: \(magic)")
        }
        guard magic == BatchHeader.currentMagic, let batch = RecordBatch(bytes), batch.bytes.count == bytes.count else {
            throw InvalidBatchError(kind: .invalid)
        }
        guard let type = CompressionType(rawValue: batch.header.compressionId) else {
            throw InvalidBatchError(kind: .codec)
        }
        guard type != .zstd || allowsZstd else {
            throw InvalidBatchError(kind: .codecNotAllowed)
        }
        return batch
    }

    private func checkSize(_ count: Int) throws(InvalidBatchError) {
        if count > topic.configuration.messageBytesMax, !hasWaited { throw InvalidBatchError(kind: .tooLarge) }
        if count > topic.configuration.segmentBytes, !hasWaited { throw InvalidBatchError(kind: .largerThanSegment) }
    }

    /// Rejects batches with the timestamp type LogAppendTime where Kafka does: the topic decides the type.
    private func checkTimeType(_ header: BatchHeader) throws(InvalidBatchError) {
        guard header.isLogAppendTime, topic.configuration.usesLogAppendTime || header.maxTimestamp == .none else { return }
        let count = min(header.recordCount, Int32(clamping: RecordBatch.faultsMax))
        throw InvalidBatchError(
            kind: .timestamp, message: "One or more records have been rejected due to invalid timestamp",
            faults: (0..<count).map {
                InvalidBatchError.Fault(
                    index: $0,
                    message: "Invalid timestamp type in message. Producer should not set timestamp type to LogAppendTime.")
            }, namesStart: true)
    }

    // MARK: Content

    private var rules: BatchRules {
        var rules = BatchRules()
        guard !hasWaited else { return rules }
        rules.requiresKeys = topic.configuration.isCompacted
        rules.expansionLimit = expansionLimit
        if !topic.configuration.usesLogAppendTime {
            // The default of `message.timestamp.before.max.ms` makes the lowest allowed time far negative; it is a limit all
            // the same.
            let low = now.milliseconds.subtractingReportingOverflow(topic.configuration.timestampBeforeMax)
            let high = now.milliseconds.addingReportingOverflow(topic.configuration.timestampAfterMax)
            rules.timestamps = (low.overflow ? .min : low.partialValue)...(high.overflow ? .max : high.partialValue)
        }
        return rules
    }

    private func makeError(for fault: BatchError) -> InvalidBatchError {
        switch fault {
        case .unsupportedMagic(let magic):
            InvalidBatchError(kind: .corrupt, message: "Invalid magic found in record: \(magic)")
        case .wrongChecksum: InvalidBatchError(kind: .corrupt)
        case .invalidHeader(let reason): InvalidBatchError(kind: .invalid, message: reason, namesStart: true)
        case .unreadable(.compression(.tooLarge(let limit))):
            InvalidBatchError(
                kind: .invalid, message: "The batch has more than \(limit) bytes after decompression.", namesStart: true)
        case .unreadable(.compression), .unreadable(.unknownCompression):
            InvalidBatchError(kind: .codec, namesStart: true)
        case .unreadable(let error): InvalidBatchError(kind: .invalid, message: "\(error)", namesStart: true)
        case .invalidRecords(let faults, let count): makeError(for: faults, count: count)
        }
    }

    /// Returns the error of the batch with those of its records (KIP-467). A wrong timestamp counts before a missing key.
    private func makeError(for faults: [InvalidRecord], count: Int) -> InvalidBatchError {
        let isTime = faults.contains { fault in
            if case .timestampOutOfRange = fault.kind { true } else { false }
        }
        let named = faults.map { InvalidBatchError.Fault(index: $0.batchIndex, message: $0.message(partition)) }
        guard !isTime else {
            return InvalidBatchError(
                kind: .timestamp, message: "One or more records have been rejected due to invalid timestamp",
                faults: named, namesStart: true)
        }
        let first = faults.prefix(3).map {
            "RecordError(batchIndex=\($0.batchIndex), message='\($0.message(partition))')"
        }
        return InvalidBatchError(
            kind: .invalid,
            message: "One or more records have been rejected due to \(count) record errors in"
                + " total, and only showing the first three errors at most: [\(first.joined(separator: ", "))]",
            faults: named, namesStart: true)
    }

    // MARK: Changes

    private func recompressed(
        _ batch: RecordBatch, _ target: CompressionType
    ) throws(InvalidBatchError) -> RecordBatch {
        do {
            let bytes = try batch.recompressed(target, level: level(target), expansionLimit: expansionLimit)
            guard let made = RecordBatch(bytes) else { throw InvalidBatchError(kind: .codec) }
            return made
        } catch {
            throw InvalidBatchError(kind: .codec, message: "\(error)", namesStart: true)
        }
    }

    private func level(_ target: CompressionType) -> Int? {
        switch target {
        case .gzip: topic.configuration.gzipLevel < 0 ? nil : topic.configuration.gzipLevel
        case .lz4: topic.configuration.lz4Level
        case .zstd: topic.configuration.zstdLevel
        case .none, .snappy: nil
        }
    }
}

extension TopicConfiguration.Compression {
    /// The codec that the log uses; nil keeps the producer's.
    fileprivate var codec: CompressionType? {
        switch self {
        case .producer: nil
        case .uncompressed: CompressionType.none
        case .gzip: .gzip
        case .snappy: .snappy
        case .lz4: .lz4
        case .zstd: .zstd
        }
    }
}
