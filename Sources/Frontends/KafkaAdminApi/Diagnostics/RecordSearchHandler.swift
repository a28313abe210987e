// Broker-side text search over a topic's records, so a client only has to fetch the batches that match.
//
// The DescribeConfigs request keys `key=`, `text=`, `header=` and `where=` give the search terms, and one
// `block=PARTITION:START:END` per partition gives the offset range. Each `partition.<number>` response entry holds the
// offset at which the search stopped, the first record's timestamp in epoch milliseconds, and a comma-separated list of
// matching batches as `start:end:bytes`.
//
// The search runs on a low-priority thread for a limited time (`TextSearch.timeLimit`). The client sends further
// requests to continue.

import Authorization
import Basics
import Bytes
import DataPath
import Environment
import KafkaApi
import KafkaProtocol
import Log
import MetadataService
import Partitions
import Records
import ReplicaManagement
import Selectors

enum RecordSearchHandler {
    private static let type = DiagnosticRpc.search.rawValue
    /// A search that has been queued for this long is rejected with THROTTLING_QUOTA_EXCEEDED, as is one that cannot
    /// read the log. The client then fetches the records and searches them itself.
    private static let maxWait: Duration = .seconds(5)

    static func query(
        _ resources: [DiagnosticQueries.Resource], call: Call,
        completion: @escaping ([DiagnosticQueries.Result]) -> Void
    ) {
        if RecordTimestampHandler.handles(resources) {
            return RecordTimestampHandler.query(resources, call: call, completion: completion)
        }
        guard resources.count == 1, let resource = resources.first, let search = TextSearch(resource, shard: call.shard)
        else {
            return completion(resources.map { rejection($0.resourceName, code: .unknownTopicOrPartition) })
        }
        let name = resource.resourceName
        let clock = call.shard.node.environment.clock
        let confinedCompletion = Confined(completion, to: call.loop)
        let requestedAt = clock.now
        call.shard.node.environment.background.run {
            let found = clock.now - requestedAt > maxWait ? nil : try? search.run(clock)
            let result =
                found.map { DiagnosticRpc.search.result(name: name, entries: $0) }
                ?? rejection(name, code: .throttlingQuotaExceeded)
            confinedCompletion.confinement.post { confinedCompletion.value([result]) }
        }
    }

    private static func rejection(_ name: String, code: ErrorCode) -> DiagnosticQueries.Result {
        .init(type, name: name, code: code, message: "")
    }
}

/// Finds the batches that contain a matching record in a set of partitions.
private struct TextSearch: Sendable {
    private static let timeLimit: Duration = .milliseconds(200)
    /// A selector can take milliseconds per record, so a single batch could take minutes. After this long, the search
    /// leaves the current batch to the client.
    private static let selectorTimeLimit: Duration = .seconds(1)
    private static let recordsPerClockCheck = 32
    /// The search of a partition stops after this many bytes of matching batches, since the client has to fetch them.
    private static let maxMatchedBytes = 4 << 20
    private static let readSize = 1 << 20
    private static let maxDecompressedBytes = 1 << 28
    private static let maxRanges = 50

    private struct SearchRange: Sendable {
        var partition: Int32
        var replica: Partition
        var start: Offset
        var end: Offset
    }

    private let filter: RecordFilter
    private var searchRanges: [SearchRange] = []

    /// Returns nil if a request key is malformed, if this node does not lead one of the partitions, or if a partition
    /// is repeated (each costs at least one read).
    init?(_ resource: DiagnosticQueries.Resource, shard: Shard) {
        var terms: [Substring: String] = [:]
        var seenPartitions: Set<Int32> = []
        let topic = shard.view.topic(resource.resourceName)
        for key in resource.configurationKeys ?? [] {
            guard let equals = key.firstIndex(of: "=") else { return nil }
            let value = key[key.index(after: equals)...]
            guard key[..<equals] == "block" else {
                terms[key[..<equals]] = String(value)
                continue
            }
            let numbers = value.split(separator: ":").compactMap { Int64($0) }
            guard numbers.count == 3, let partition = Int32(exactly: numbers[0]),
                let replica = try? shard.context.replica(partition, of: topic),
                replica.leader != nil, seenPartitions.insert(partition).inserted
            else { return nil }
            searchRanges.append(
                SearchRange(partition: partition, replica: replica, start: Offset(numbers[1]), end: Offset(numbers[2])))
        }
        // A newer client's selector may not compile here. Ignoring it only reports more batches.
        filter = RecordFilter(
            key: terms["key"] ?? "", text: terms["text"] ?? "", header: terms["header"] ?? "",
            selector: terms["where"].flatMap { try? Selector($0) })
    }

    func run(_ clock: any Clock) throws(StorageError) -> [(name: String, value: String)] {
        let start = clock.now
        var found: [(name: String, value: String)] = []
        for searchRange in searchRanges {
            // Scan at least one chunk of each range, even past the deadline.
            if let value = try find(in: searchRange, elapsed: { clock.now - start }) {
                found.append(("partition.\(searchRange.partition)", value))
            }
        }
        return found
    }

    /// Returns nil if the range has no records. Throws if its start is unreadable; the client then gets the actual
    /// error from a fetch.
    private func find(in searchRange: SearchRange, elapsed: () -> Duration) throws(StorageError) -> String? {
        let log = searchRange.replica.log
        let limit = min(searchRange.end, searchRange.replica.highWatermark)
        var next = max(searchRange.start, log.startOffset)
        var firstTime: Timestamp?
        var matchedBytes = 0
        var ranges: [(start: Offset, end: Offset, bytes: Int)] = []
        repeat {
            guard next < limit else { break }
            let batches: [RecordBatch]
            do throws(StorageError) {
                batches = try log.batches(from: next, maxBytes: TextSearch.readSize)
            } catch {
                guard next > searchRange.start else { throw error }
                break
            }
            guard !batches.isEmpty else { break }
            for batch in batches where batch.header.baseOffset < limit {
                firstTime = firstTime ?? batch.header.baseTimestamp
                next = batch.header.nextOffset
                guard hasMatch(batch, in: searchRange, elapsed: elapsed) else { continue }
                matchedBytes += batch.bytes.count
                if let last = ranges.last, last.end == batch.header.baseOffset {
                    ranges[ranges.count - 1] = (last.start, next, last.bytes + batch.bytes.count)
                } else {
                    ranges.append((batch.header.baseOffset, next, batch.bytes.count))
                }
                if matchedBytes >= TextSearch.maxMatchedBytes || ranges.count >= TextSearch.maxRanges { break }
                if isSelectorOverdue(elapsed) { break }
            }
        } while elapsed() < TextSearch.timeLimit && matchedBytes < TextSearch.maxMatchedBytes
            && ranges.count < TextSearch.maxRanges
        guard next > searchRange.start else { return nil }
        let list = ranges.map { "\($0.start):\($0.end):\($0.bytes)" }.joined(separator: ",")
        return "\(next)\t\(firstTime.map { "\($0.milliseconds)" } ?? "")\t\(list)"
    }

    private func isSelectorOverdue(_ elapsed: () -> Duration) -> Bool {
        filter.selector != nil && elapsed() >= TextSearch.selectorTimeLimit
    }

    /// An unreadable batch counts as a match, so the client sees the error when it fetches the batch.
    private func hasMatch(_ batch: RecordBatch, in range: SearchRange, elapsed: () -> Duration) -> Bool {
        guard !batch.header.isControl else { return false }
        do {
            var reader = try RecordReader(batch, maxDecompressedBytes: TextSearch.maxDecompressedBytes)
            var testedCount = 0
            while let record = try reader.next(), record.offset < range.end {
                guard record.offset >= range.start else { continue }
                if testedCount.isMultiple(of: TextSearch.recordsPerClockCheck), isSelectorOverdue(elapsed) {
                    return true
                }
                if filter.matches(record, partition: range.partition) { return true }
                testedCount += 1
            }
            return false
        } catch {
            return true
        }
    }
}
