// Reads what the records of a range say of themselves. It may wait for the disk.

package import Basics
import Bytes
package import Records

/// Any thread may call.
package struct TraitReader: Sendable {
    package static let maxCount = 2000
    private static let maxBytes = 4 << 20

    package enum Failure: Error {
        case log(LogReadError)
        case record(RecordError)
    }

    let log: PartitionLog
    let range: Range<Offset>
    let maxCount: Int
    let isCommittedOnly: Bool
    /// The age in milliseconds at which all records expire; nil for none.
    let ttl: Int64?

    package init(log: PartitionLog, range: Range<Offset>, maxCount: Int, isCommittedOnly: Bool, ttl: Int64? = nil) {
        self.log = log
        self.range = range
        self.maxCount = maxCount
        self.isCommittedOnly = isCommittedOnly
        self.ttl = ttl
    }

    package struct Found: Sendable {
        package var records: [RecordTraits]
        /// The last offset that was read.
        package var last: Int64
    }

    @Sendable
    package func read() -> Result<Found, Failure> {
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
                from: range.lowerBound, limit: range.upperBound, maxRecords: maxCount, maxBytes: TraitReader.maxBytes,
                wait: .mayBlock)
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
                if !batch.isSkipped(by: aborted) { found.records += try traits(of: batch) }
            } catch {
                // The records before the batch can be delivered. The next read begins with the batch, and fails.
                if batch.region.position == batches[0].region.position { throw error }
                break
            }
            found.last = batch.header.lastOffset.rawValue
        }
        return found
    }

    private func traits(of batch: LoggedBatch) throws(Failure) -> [RecordTraits] {
        let content: RecordBatch
        do throws(StorageError) {
            content = try batch.read()
        } catch {
            throw .log(.storage(error))
        }
        var traits: [RecordTraits] = []
        do throws(RecordError) {
            var reader = try RecordReader(content, expansionLimit: .max)
            while let record = try reader.next() {
                var found = RecordTraits(record)
                if let ttl { found.expire(ttl, after: record.timestamp) }
                traits.append(found)
            }
        } catch {
            throw .record(error)
        }
        return traits
    }
}

extension LoggedBatch {
    /// Whether readers get nothing of the batch: it is a marker, was emptied by compaction, or belongs to an aborted
    /// transaction.
    package func isSkipped(by aborted: [AbortedTransaction]) -> Bool {
        if header.isControl || header.recordCount == 0 { return true }
        return header.isTransactional
            && aborted.contains {
                $0.producerId == header.producerId && $0.firstOffset <= header.baseOffset
                    && header.baseOffset <= $0.lastOffset
            }
    }
}
