// Reads a coordinator partition's log in chunks on the thread pool. The event loop replays each chunk before the next
// is read, so loading uses little memory and does not stall the loop.
//
// Transactional records carry their producer ID, so that a later marker can commit or abort them. An undecodable
// record, or the undecodable remainder of a batch, is logged and skipped, because one bad record must not make all
// groups unavailable. A checksum mismatch fails the load.

import Basics
import Bytes
import CoordinatorKit
import Environment
import Log
import Records

/// A record or transaction marker read from the log. `transaction` is the transaction's producer ID.
enum LoadedRecord<Record: CoordinatorRecord>: Sendable {
    case record(Record, at: Offset, transaction: Int64?)
    case end(transaction: Int64, isCommitted: Bool)
}

/// A cursor from which the next chunk is read.
struct CoordinatorLoader<Record: CoordinatorRecord>: Sendable {
    /// The target size of a chunk.
    private static var chunkBytes: Int { 512 << 10 }
    /// The maximum decompressed size of a batch.
    private static var maxDecompressedBytes: Int { 64 << 20 }

    private let log: PartitionLog
    private let topic: String
    private let view: PartitionLog.ReadView
    private var segmentIndex = 0
    /// The byte position in the current segment.
    private var position = 0
    private var nextOffset: Offset
    /// The log end offset when loading began. Only this coordinator appends to the log.
    let end: Offset

    init(_ log: PartitionLog, topic: String) {
        self.log = log
        self.topic = topic
        view = log.view
        end = view.end
        nextOffset = view.segments[0].base
    }

    var isAtEnd: Bool { segmentIndex >= view.segments.count }

    /// Reads the next chunk. May block.
    mutating func next(_ logger: Logger) throws(StorageError) -> [LoadedRecord<Record>] {
        var chunk: [LoadedRecord<Record>] = []
        var bytes = 0
        while bytes < CoordinatorLoader.chunkBytes, !isAtEnd {
            let file = try view.segments[segmentIndex].file()
            var scanner = SegmentScanner(
                file, from: position, offset: nextOffset, fileSize: view.size(of: segmentIndex))
            while bytes < CoordinatorLoader.chunkBytes, let batch = try scanner.next() {
                bytes += batch.bytes.count
                nextOffset = batch.header.nextOffset
                decodeBatch(batch, chunk: &chunk, logger: logger)
            }
            position = scanner.position
            if let cause = scanner.cause {
                throw .corrupt(path: file.path, position: scanner.position, reason: cause.description)
            }
            if position >= view.size(of: segmentIndex) {
                segmentIndex += 1
                position = 0
            }
        }
        return chunk
    }

    private func decodeBatch(_ batch: RecordBatch, chunk: inout [LoadedRecord<Record>], logger: Logger) {
        let header = batch.header
        if header.isControl {
            guard let marker = TransactionMarker(batch) else { return }
            return chunk.append(.end(transaction: header.producerId, isCommitted: marker.isCommit))
        }
        let producerId = header.isTransactional ? header.producerId : nil
        do {
            var reader = try RecordReader(batch, maxDecompressedBytes: CoordinatorLoader.maxDecompressedBytes)
            while let record = try reader.next() {
                guard let key = record.key else {
                    logSkippedRecord("it has no key", offset: record.offset, logger: logger)
                    continue
                }
                decode(key, value: record.value, offset: record.offset, logger: logger).map {
                    chunk.append(.record($0, at: record.offset, transaction: producerId))
                }
            }
        } catch {
            logSkippedRecord(
                "the rest of its batch cannot be decoded: \(error)", offset: header.baseOffset, logger: logger)
        }
    }

    private func decode(_ key: ByteSlice, value: ByteSlice?, offset: Offset, logger: Logger) -> Record? {
        do throws(DecodeError) {
            return try Record(key: key, value: value)
        } catch {
            logSkippedRecord(error.description, offset: offset, logger: logger)
            return nil
        }
    }

    private func logSkippedRecord(_ reason: String, offset: Offset, logger: Logger) {
        logger.error(
            "coordinator", message: "skipped an unreadable coordinator record",
            fields: [("partition", "\(log.partition)"), ("offset", "\(offset)"), ("reason", reason)])
    }
}
