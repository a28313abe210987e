// Searches a topic's records incrementally, newest first. Scans each partition backward in blocks, always continuing
// with the partition that has the newest remaining records. Between calls to `advance`, the search is a plain value
// that the caller can discard.
//
// Results are ordered by offset within a partition. Across partitions they are ordered by timestamp, provided that
// timestamps increase with offsets.

package import Basics
import Bytes
package import Records

package struct RecordSearch: Sendable {
    /// A partition's offset range that has not been searched yet.
    package struct UnsearchedRange: Hashable, Sendable {
        package var partition: Int32
        package var start: Offset
        /// The exclusive end offset.
        package var end: Offset

        package init(partition: Int32, start: Offset, end: Offset) {
            self.partition = partition
            self.start = start
            self.end = end
        }

        package var count: Int64 { max(0, end - start) }
    }

    /// A range of offsets to search.
    package struct Block: Hashable, Sendable {
        package var partition: TopicPartition
        package var start: Offset
        /// The exclusive end offset.
        package var end: Offset

        package init(partition: TopicPartition, start: Offset, end: Offset) {
            self.partition = partition
            self.start = start
            self.end = end
        }
    }

    /// Fetches records from the start of each block. May omit batches without a match, and partitions that did not fit
    /// in the response.
    package typealias Read = (_ blocks: [Block]) throws -> [FetchedRecords]

    private static let initialBlockSize: Int64 = 500
    /// The approximate number of offsets searched per round across all partitions. `shouldStop` is checked only between
    /// rounds.
    private static let maxOffsetsPerRound: Int64 = 80_000

    package let topic: String
    package let filter: RecordFilter
    /// Keys and values in results are truncated to this size.
    private let maxFieldBytes: Int
    private var scans: [PartitionScan]
    /// All records newer than this time have been searched. Nil if unknown or if the search is complete.
    package private(set) var reached: Timestamp?

    package init(topic: String, filter: RecordFilter, unsearched: [UnsearchedRange], maxFieldBytes: Int = .max) {
        self.topic = topic
        self.filter = filter
        self.maxFieldBytes = maxFieldBytes
        scans = unsearched.filter { $0.count > 0 }.map(PartitionScan.init)
    }

    /// The ranges from which a new search can resume this one.
    package var unsearched: [UnsearchedRange] { scans.map(\.rest) }

    /// The number of unsearched offsets. After compaction, this may exceed the number of records.
    package var remaining: Int64 { unsearched.reduce(0) { $0 + $1.count } }

    /// Searches until there are `limit` results, or until `shouldStop` returns true. Returns the results, newest first.
    package mutating func advance(limit: Int, shouldStop: () -> Bool, read: Read) throws -> [FoundRecord] {
        var found: [FoundRecord] = []
        var scans = self.scans
        var size = filter.isEmpty ? Int64(limit) : RecordSearch.initialBlockSize
        var hasRead = false
        while found.count < limit {
            let newest = scans.indices.max { (scans[$0].newest ?? .none) < (scans[$1].newest ?? .none) }
            let next = newest.flatMap { scans[$0].newest }
            // These partitions may still have a newer match in their unsearched range.
            let candidates = scans.indices.filter { scans[$0].mayHaveMatch(newerThan: next) }
            if candidates.isEmpty {
                guard let newest, next != nil, let record = scans[newest].results.popLast() else { break }
                found.append(record)
                continue
            }
            guard !hasRead || !shouldStop() else { break }
            try searchNextBlocks(at: candidates, of: &scans, size: size, limit: limit, read: read)
            hasRead = true
            size = min(
                size * 4, max(RecordSearch.initialBlockSize, RecordSearch.maxOffsetsPerRound / Int64(scans.count)))
        }
        reached = scans.filter { $0.start < $0.low }.compactMap(\.oldest).max()
        self.scans = scans.filter { $0.rest.count > 0 }
        return found
    }

    /// A partition's scan state. It is kept between calls to `advance`, so that results are not fetched again.
    private struct PartitionScan {
        let partition: Int32
        let start: Offset
        let end: Offset
        /// The lowest offset searched so far.
        var low: Offset
        /// The timestamp of the record at `low`. Nil until a record has been read.
        var oldest: Timestamp?
        /// Results that were not returned yet, newest last.
        var results: [FoundRecord] = []

        init(_ rest: UnsearchedRange) {
            partition = rest.partition
            start = rest.start
            end = rest.end
            low = rest.end
        }

        var newest: Timestamp? { results.last?.record.timestamp }

        func mayHaveMatch(newerThan time: Timestamp?) -> Bool {
            guard results.isEmpty, start < low else { return false }
            guard let time, let oldest else { return true }
            return oldest > time
        }

        /// The range for a resumed search. Includes unreturned results, so that they are found again.
        var rest: UnsearchedRange {
            UnsearchedRange(partition: partition, start: start, end: results.last.map { $0.record.offset + 1 } ?? low)
        }

        /// Keeps only the newest `count` results, the most that `advance` can return.
        mutating func dropOldest(_ count: Int) {
            guard results.count > count else { return }
            results.removeFirst(results.count - count)
            guard let first = results.first?.record else { return }
            low = first.offset
            oldest = first.timestamp
        }
    }

    /// Searches the next block of some partitions.
    private func searchNextBlocks(
        at indices: [Int], of scans: inout [PartitionScan], size: Int64, limit: Int, read: Read
    ) throws {
        var scanIndices: [TopicPartition: Int] = [:]
        var blocks: [Block] = []
        for index in indices {
            let partition = TopicPartition(topic, scans[index].partition)
            scanIndices[partition] = index
            let begin = max(scans[index].start, scans[index].low + -size)
            blocks.append(Block(partition: partition, start: begin, end: scans[index].low))
            scans[index].low = begin
            scans[index].oldest = nil
        }
        while !blocks.isEmpty {
            let ends = Dictionary(blocks.map { ($0.partition, $0.end) }) { first, _ in first }
            var next: [TopicPartition: Offset] = [:]
            for fetched in try read(blocks) where fetched.next > fetched.from {
                guard let index = scanIndices[fetched.partition], let end = ends[fetched.partition] else { continue }
                next[fetched.partition] = max(next[fetched.partition] ?? .zero, fetched.next)
                try collectMatches(fetched, until: end, into: &scans[index])
                scans[index].dropOldest(limit)
            }
            // If no partition advanced, the remaining ranges contain no records.
            guard !next.isEmpty else { break }
            blocks = blocks.compactMap { block in
                var rest = block
                rest.start = next[block.partition] ?? block.start
                return rest.start < rest.end ? rest : nil
            }
        }
    }

    private func collectMatches(_ fetched: FetchedRecords, until end: Offset, into scan: inout PartitionScan) throws {
        var iterator = FetchedRecordIterator(fetched)
        scan.oldest = scan.oldest ?? fetched.firstTimestamp
        while let record = try iterator.next(), record.offset < end {
            scan.oldest = scan.oldest ?? record.timestamp
            if filter.matches(record) {
                scan.results.append(FoundRecord(record, in: fetched.partition, maxFieldBytes: maxFieldBytes))
            }
        }
    }
}
