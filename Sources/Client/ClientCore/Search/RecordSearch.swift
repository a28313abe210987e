// A search of a topic's records, newest first, in steps. It reads blocks of the partitions from their ends towards
// their starts, and continues with the partition that has the newest remaining records. Between two steps the search is
// a plain value, so that the caller can drop it at any time.
//
// Within a partition the results are in the order of offsets. Among partitions they are in the order of timestamps, as
// far as these rise with the offsets.

package import Basics
import Bytes
package import Records

package struct RecordSearch: Sendable {
    /// The offsets of a partition that were not searched yet.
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

    private static let firstBlock: Int64 = 500
    /// About the number of offsets that one round searches in all partitions. `shouldStop` can end a step only between
    /// two rounds.
    private static let maxOffsetsPerRound: Int64 = 80_000

    package let topic: String
    package let filter: RecordFilter
    /// Keys and values in results are truncated to this size.
    private let maxFieldBytes: Int
    package private(set) var unsearched: [UnsearchedRange]
    /// All records that are newer were searched. Nil if the time is unknown, and after the last record.
    package private(set) var reached: Timestamp?

    package init(topic: String, filter: RecordFilter, unsearched: [UnsearchedRange], maxFieldBytes: Int = .max) {
        self.topic = topic
        self.filter = filter
        self.maxFieldBytes = maxFieldBytes
        self.unsearched = unsearched.filter { $0.count > 0 }
    }

    /// The number of offsets that were not searched. Compaction leaves offsets without records.
    package var remaining: Int64 { unsearched.reduce(0) { $0 + $1.count } }

    /// Searches until there are `limit` results, or until `shouldStop` returns true. Returns the results, newest first.
    package mutating func advance(limit: Int, shouldStop: () -> Bool, read: Read) throws -> [FoundRecord] {
        var found: [FoundRecord] = []
        var parts = unsearched.map(PartitionScan.init)
        var size = filter.isEmpty ? Int64(limit) : RecordSearch.firstBlock
        var hasRead = false
        while found.count < limit {
            let newest = parts.indices.max { (parts[$0].newest ?? .none) < (parts[$1].newest ?? .none) }
            let next = newest.flatMap { parts[$0].newest }
            // These partitions may have a newer result among the offsets that were not searched.
            let open = parts.indices.filter { parts[$0].mayHave(newerThan: next) }
            if open.isEmpty {
                guard let newest, next != nil, let record = parts[newest].results.popLast() else { break }
                found.append(record)
                continue
            }
            guard !hasRead || !shouldStop() else { break }
            try searchNextBlocks(at: open, of: &parts, size: size, limit: limit, read: read)
            hasRead = true
            size = min(size * 4, max(RecordSearch.firstBlock, RecordSearch.maxOffsetsPerRound / Int64(parts.count)))
        }
        reached = parts.filter { $0.start < $0.low }.compactMap(\.oldest).max()
        unsearched = parts.map(\.rest).filter { $0.count > 0 }
        return found
    }

    /// A partition during a step.
    private struct PartitionScan {
        let partition: Int32
        let start: Offset
        let end: Offset
        /// All offsets from here on were searched.
        var low: Offset
        /// The time of the record at `low`; nil before the first.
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

        func mayHave(newerThan time: Timestamp?) -> Bool {
            guard results.isEmpty, start < low else { return false }
            guard let time, let oldest else { return true }
            return oldest > time
        }

        /// The offsets for the next step. It finds the results again that were not returned.
        var rest: UnsearchedRange {
            UnsearchedRange(partition: partition, start: start, end: results.last.map { $0.record.offset + 1 } ?? low)
        }

        /// Keeps the newest `count` results, since the step returns no more.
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
        at indices: [Int], of parts: inout [PartitionScan], size: Int64, limit: Int, read: Read
    ) throws {
        var numbers: [TopicPartition: Int] = [:]
        var blocks: [Block] = []
        for index in indices {
            let partition = TopicPartition(topic, parts[index].partition)
            numbers[partition] = index
            let begin = max(parts[index].start, parts[index].low + -size)
            blocks.append(Block(partition: partition, start: begin, end: parts[index].low))
            parts[index].low = begin
            parts[index].oldest = nil
        }
        while !blocks.isEmpty {
            let ends = Dictionary(blocks.map { ($0.partition, $0.end) }) { first, _ in first }
            var next: [TopicPartition: Offset] = [:]
            for fetched in try read(blocks) where fetched.next > fetched.from {
                guard let index = numbers[fetched.partition], let end = ends[fetched.partition] else { continue }
                next[fetched.partition] = max(next[fetched.partition] ?? .zero, fetched.next)
                try collectMatches(fetched, until: end, into: &parts[index])
                parts[index].dropOldest(limit)
            }
            // Without any progress, the rest of the offsets has no records.
            guard !next.isEmpty else { break }
            blocks = blocks.compactMap { block in
                var rest = block
                rest.start = next[block.partition] ?? block.start
                return rest.start < rest.end ? rest : nil
            }
        }
    }

    private func collectMatches(_ fetched: FetchedRecords, until end: Offset, into part: inout PartitionScan) throws {
        var iterator = FetchedRecordIterator(fetched)
        part.oldest = part.oldest ?? fetched.firstTime
        while let record = try iterator.next(), record.offset < end {
            part.oldest = part.oldest ?? record.timestamp
            if filter.matches(record) {
                part.results.append(FoundRecord(record, in: fetched.partition, maxFieldBytes: maxFieldBytes))
            }
        }
    }
}
