// Delivery by the content of records: the pool reads keys and priorities before the records can be delivered.

import Basics
import Bytes
import Environment
import Log
import Operations
import Records
import Replicas
import Replication
import WireProtocol

extension SharePartitionLeader {
    /// Gives `holder` the records that are next by key and priority.
    func deliverInOrder(to holder: Int32, _ budget: ShareBudget) throws(ShareReadError) -> ShareDelivery {
        readTraits()
        let chosen = window.choose(max: budget.records, at: loop.now)
        if chosen.isEmpty, let error = traitsError {
            traitsError = nil
            throw .failed(error)
        }
        var delivery = ShareDelivery()
        var missing: Set<Int64> = []
        var index = 0
        while index < chosen.count {
            let bytesLeft = budget.bytes - delivery.byteCount
            let found: LoggedBatch?
            do throws(ShareReadError) {
                found = try read(from: Offset(chosen[index]), readableEnd, recordsMax: 1, bytesMax: bytesLeft).first
            } catch {
                // What was found already leaves at once.
                if delivery.byteCount == 0 { throw error }
                break
            }
            guard let batch = found else { break }
            guard batch.header.baseOffset.rawValue <= chosen[index] else {
                missing.insert(chosen[index])
                index += 1
                continue
            }
            guard batch.region.count <= bytesLeft || (budget.isFirst && delivery.byteCount == 0) else { break }
            delivery.add(batch.region)
            while index < chosen.count, chosen[index] <= batch.header.lastOffset.rawValue { index += 1 }
        }
        delivery.ranges = window.acquire(Array(chosen.prefix(index)), missing: missing, for: holder, moment)
        return delivery
    }

    /// Has the pool read the keys and priorities of the next records, if the window has room for them.
    private func readTraits() {
        let limit = readableEnd
        guard !isReadingTraits, traitsError == nil else { return }
        guard let next = window.nextTraits(at: loop.now), next < limit.rawValue else { return }
        isReadingTraits = true
        let count = max(window.room(at: loop.now), Int(window.endOffset - next))
        let reader = TraitReader(
            log: replica.log, range: Offset(next)..<limit, countMax: min(count, TraitReader.countMax),
            isCommittedOnly: group.settings.isCommittedOnly)
        runOnPool(reader.read) { [self] found in
            isReadingTraits = false
            switch found {
            case .success(let found): window.add(found.records, through: found.last)
            case .failure(let error):
                // Members may still acknowledge the records that they have.
                traitsError = error.code
                context.logger.warning(
                    "share", "cannot read the keys and priorities of records; the next fetch tries again",
                    [("partition", "\(replica.id)"), ("reason", "\(error)")], atMostEvery: .seconds(10))
            }
            group.serveParked()
        }
    }
}

/// Reads what decides on the delivery of records. Any thread may call.
struct TraitReader: Sendable {
    static let countMax = 2000
    private static let bytesMax = 4 << 20
    /// The header of a record with its priority: a number as text, 0 to 31.
    static let priorityHeader = "priority"

    enum Failure: Error {
        case log(LogReadError)
        case record(RecordError)

        var code: ErrorCode {
            switch self {
            case .log(let error): PartitionError(error).code
            case .record: .corruptMessage
            }
        }
    }

    let log: PartitionLog
    let range: Range<Offset>
    let countMax: Int
    let isCommittedOnly: Bool

    struct Found: Sendable {
        var records: [ShareRecordTraits]
        /// The last offset that was read.
        var last: Int64
    }

    @Sendable
    func read() -> Result<Found, Failure> {
        do throws(Failure) {
            return .success(try find())
        } catch {
            return .failure(error)
        }
    }

    private func find() throws(Failure) -> Found {
        let batches: [LoggedBatch]
        var aborted: [AbortedTransaction] = []
        do throws(LogReadError) {
            batches = try log.batches(
                from: range.lowerBound, limit: range.upperBound, recordsMax: countMax, bytesMax: TraitReader.bytesMax, .mayBlock)
            if isCommittedOnly, let last = batches.last {
                do throws(StorageError) {
                    aborted = try log.abortedTransactions(in: range.lowerBound..<last.header.nextOffset)
                } catch {
                    throw .storage(error)
                }
            }
        } catch {
            throw .log(error)
        }
        var found = Found(records: [], last: range.lowerBound.rawValue - 1)
        for batch in batches {
            do throws(Failure) {
                if !batch.isVoid(by: aborted) { found.records += try traits(of: batch) }
            } catch {
                // The records before the batch can be delivered. The next read begins with the batch, and fails.
                if batch.region.position == batches[0].region.position { throw error }
                break
            }
            found.last = batch.header.lastOffset.rawValue
        }
        return found
    }

    private func traits(of batch: LoggedBatch) throws(Failure) -> [ShareRecordTraits] {
        let content: RecordBatch
        do throws(StorageError) {
            content = try batch.read()
        } catch {
            throw .log(.storage(error))
        }
        var traits: [ShareRecordTraits] = []
        do throws(RecordError) {
            var reader = try RecordReader(content, expansionLimit: .max)
            while let record = try reader.next() { traits.append(ShareRecordTraits(record)) }
        } catch {
            throw .record(error)
        }
        return traits
    }
}

extension ShareRecordTraits {
    fileprivate init(_ record: Record) {
        var priority = ShareRecordTraits.defaultPriority
        if record.headerCount > 0, let header = record.headers.last(where: { $0.key == TraitReader.priorityHeader }),
            let value = header.value.flatMap({ UInt8($0.string) })
        {
            priority = value
        }
        // Two keys with the same digest only wait for each other.
        let digest = record.key.map { UInt64($0.crc32c()) << 32 | UInt64(UInt32(truncatingIfNeeded: $0.count)) | 1 << 31 }
        self.init(offset: record.offset.rawValue, key: digest ?? 0, priority: priority)
    }
}

extension LoggedBatch {
    /// Whether members get nothing of the batch: it is a marker, was emptied by compaction, or belongs to an aborted transaction.
    func isVoid(by aborted: [AbortedTransaction]) -> Bool {
        if header.isControl || header.recordCount == 0 { return true }
        return header.isTransactional
            && aborted.contains {
                $0.producerId == header.producerId && $0.firstOffset <= header.baseOffset && header.baseOffset <= $0.lastOffset
            }
    }
}
