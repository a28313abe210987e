// Reads the log of a coordinator's partition in pieces, on the pool. The loop replays each piece before the next one is read,
// so that loading takes little memory and does not delay other work of the loop.
//
// Control batches end transactions, so records of transactions come with their producer id. A record that cannot be decoded is
// skipped and logged, as is the rest of a batch that cannot be read, since one record must not make all groups unavailable. A
// wrong checksum ends the loading with an error.

import Basics
import Bytes
import Coordination
import Environment
import Log
import Records

/// What the loader returns for one record or control batch.
enum LoadedRecord<Record: CoordinatorRecord>: Sendable {
    case record(Record, at: Offset, transaction: Int64?)
    case end(transaction: Int64, isCommitted: Bool)
}

/// A position in the log from which the next piece is read.
struct CoordinatorLoader<Record: CoordinatorRecord>: Sendable {
    /// Bytes of batches after which a piece ends.
    private static var pieceBytes: Int { 512 << 10 }
    /// Bytes that one batch may have after decompression.
    private static var expansionMax: Int { 64 << 20 }

    private let log: PartitionLog
    private let topic: String
    private let view: PartitionLog.Published
    private var segment = 0
    private var position = 0
    private var nextOffset: Offset
    /// Log end offset when the loading began. Only this coordinator appends to the log.
    let end: Offset

    init(_ log: PartitionLog, topic: String) {
        self.log = log
        self.topic = topic
        view = log.view
        end = view.end
        nextOffset = view.segments[0].base
    }

    var isAtEnd: Bool { segment >= view.segments.count }

    /// Reads the next piece. May block.
    mutating func next(_ logger: Logger) throws(StorageError) -> [LoadedRecord<Record>] {
        var piece: [LoadedRecord<Record>] = []
        var bytes = 0
        while bytes < CoordinatorLoader.pieceBytes, !isAtEnd {
            let file = try view.segments[segment].file()
            var scanner = SegmentScanner(file, from: position, offset: nextOffset, fileSize: view.size(of: segment))
            while bytes < CoordinatorLoader.pieceBytes, let batch = try scanner.next() {
                bytes += batch.bytes.count
                nextOffset = batch.header.nextOffset
                decodeBatch(batch, &piece, logger)
            }
            position = scanner.position
            if let cause = scanner.cause {
                throw .corrupt(path: file.path, position: scanner.position, reason: cause.description)
            }
            if position >= view.size(of: segment) {
                segment += 1
                position = 0
            }
        }
        return piece
    }

    private func decodeBatch(_ batch: RecordBatch, _ piece: inout [LoadedRecord<Record>], _ logger: Logger) {
        let header = batch.header
        if header.isControl {
            guard let marker = TransactionMarker(batch) else { return }
            return piece.append(.end(transaction: header.producerId, isCommitted: marker.isCommit))
        }
        let producerId = header.isTransactional ? header.producerId : nil
        do {
            var reader = try RecordReader(batch, expansionLimit: CoordinatorLoader.expansionMax)
            while let record = try reader.next() {
                guard let key = record.key else {
                    logProblem("it has no key", record.offset, logger)
                    continue
                }
                decode(key, record.value, record.offset, logger).map {
                    piece.append(.record($0, at: record.offset, transaction: producerId))
                }
            }
        } catch {
            logProblem("the rest of its batch cannot be decoded: \(error)", header.baseOffset, logger)
        }
    }

    private func decode(_ key: ByteSlice, _ value: ByteSlice?, _ offset: Offset, _ logger: Logger) -> Record? {
        do throws(DecodeError) {
            return try Record(key: key, value: value)
        } catch {
            logProblem(error.description, offset, logger)
            return nil
        }
    }

    private func logProblem(_ reason: String, _ offset: Offset, _ logger: Logger) {
        logger.error(
            "coordinator", "skipped a record of a coordinator: it cannot be read",
            [("partition", "\(log.partition)"), ("offset", "\(offset)"), ("reason", reason)])
    }
}
