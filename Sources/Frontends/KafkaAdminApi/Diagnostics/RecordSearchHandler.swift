// Searches the records of a topic for a text, so that a client need fetch only the batches with a match. The keys of
// the request are `key=`, `text=` and `header=` with what the record must have, and `block=PARTITION:START:END` for
// each partition to search. The entries are:
//
// `partition.<number>`: the offset up to which the broker has searched, the time of the first record in milliseconds
// since 1970, and the batches with a match as `start:end:bytes`, separated by commas
//
// A thread with a low priority searches for a short time (`TextSearch.time`). The client then asks for the rest.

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

enum RecordSearchHandler {
    private static let type = DiagnosticRpc.search.rawValue
    /// A search that has waited for other searches this long is rejected. The client then fetches the records and
    /// searches itself.
    private static let maxWait: Duration = .seconds(5)

    static func explain(
        _ resources: [DiagnosticQueries.Resource], call: Call,
        completion: @escaping ([DiagnosticQueries.Result]) -> Void
    ) {
        guard resources.count == 1, let resource = resources.first, let search = TextSearch(resource, shard: call.shard)
        else {
            return completion(resources.map { rejection($0.resourceName, code: .unknownTopicOrPartition) })
        }
        let name = resource.resourceName
        let clock = call.shard.node.environment.clock
        let answering = Confined(completion, to: call.loop)
        let requestedAt = clock.now
        call.shard.node.environment.background.run {
            let found = clock.now - requestedAt > maxWait ? nil : try? search.run(clock)
            let result =
                found.map { DiagnosticRpc.search.result(name: name, entries: $0) }
                ?? rejection(name, code: .throttlingQuotaExceeded)
            answering.confinement.post { answering.value([result]) }
        }
    }

    private static func rejection(_ name: String, code: ErrorCode) -> DiagnosticQueries.Result {
        .init(type, name: name, code: code, message: "")
    }
}

/// Looks for batches with a match in some partitions.
private struct TextSearch: Sendable {
    private static let time: Duration = .milliseconds(200)
    /// Bytes with a match after which the search pauses, since somebody has to read them.
    private static let maxFoundBytes = 4 << 20
    private static let readSize = 1 << 20
    private static let maxExpansion = 1 << 28
    private static let maxRanges = 50

    private struct Block: Sendable {
        var number: Int32
        var replica: Partition
        var start: Offset
        var end: Offset
    }

    private let filter: RecordFilter
    private var blocks: [Block] = []

    /// Nil if this node does not lead a partition, or if one is named twice: each costs a read at least.
    init?(_ resource: DiagnosticQueries.Resource, shard: Shard) {
        var terms: [Substring: String] = [:]
        var numbersSeen: Set<Int32> = []
        let topic = shard.view.topic(resource.resourceName)
        for key in resource.configurationKeys ?? [] {
            guard let equals = key.firstIndex(of: "=") else { return nil }
            let value = key[key.index(after: equals)...]
            guard key[..<equals] == "block" else {
                terms[key[..<equals]] = String(value)
                continue
            }
            let numbers = value.split(separator: ":").compactMap { Int64($0) }
            guard numbers.count == 3, let number = Int32(exactly: numbers[0]),
                let replica = try? shard.context.replica(number, of: topic),
                replica.leader != nil, numbersSeen.insert(number).inserted
            else { return nil }
            blocks.append(Block(number: number, replica: replica, start: Offset(numbers[1]), end: Offset(numbers[2])))
        }
        filter = RecordFilter(key: terms["key"] ?? "", text: terms["text"] ?? "", header: terms["header"] ?? "")
    }

    func run(_ clock: any Clock) throws(StorageError) -> [(name: String, value: String)] {
        let end = clock.now + TextSearch.time
        var found: [(name: String, value: String)] = []
        for block in blocks {
            // Scan at least one chunk of each block, even past the deadline.
            if let value = try find(in: block, isOver: { clock.now >= end }) {
                found.append(("partition.\(block.number)", value))
            }
        }
        return found
    }

    /// Nil if there are no records in the block. Throws if its beginning cannot be read; the client then learns why by
    /// a fetch.
    private func find(in block: Block, isOver: () -> Bool) throws(StorageError) -> String? {
        let log = block.replica.log
        let limit = min(block.end, block.replica.highWatermark)
        var next = max(block.start, log.startOffset)
        var firstTime: Timestamp?
        var foundBytes = 0
        var ranges: [(start: Offset, end: Offset, bytes: Int)] = []
        repeat {
            guard next < limit else { break }
            let batches: [RecordBatch]
            do throws(StorageError) {
                batches = try log.batches(from: next, maxCount: TextSearch.readSize)
            } catch {
                guard next > block.start else { throw error }
                break
            }
            guard !batches.isEmpty else { break }
            for batch in batches where batch.header.baseOffset < limit {
                firstTime = firstTime ?? batch.header.baseTimestamp
                next = batch.header.nextOffset
                guard hasMatch(batch) else { continue }
                foundBytes += batch.bytes.count
                if let last = ranges.last, last.end == batch.header.baseOffset {
                    ranges[ranges.count - 1] = (last.start, next, last.bytes + batch.bytes.count)
                } else {
                    ranges.append((batch.header.baseOffset, next, batch.bytes.count))
                }
                if foundBytes >= TextSearch.maxFoundBytes || ranges.count >= TextSearch.maxRanges { break }
            }
        } while !isOver() && foundBytes < TextSearch.maxFoundBytes && ranges.count < TextSearch.maxRanges
        guard next > block.start else { return nil }
        let list = ranges.map { "\($0.start):\($0.end):\($0.bytes)" }.joined(separator: ",")
        return "\(next)\t\(firstTime.map { "\($0.milliseconds)" } ?? "")\t\(list)"
    }

    /// An unreadable batch counts as a match, so the client sees the error when it fetches the batch.
    private func hasMatch(_ batch: RecordBatch) -> Bool {
        guard !batch.header.isControl else { return false }
        do {
            var reader = try RecordReader(batch, expansionLimit: TextSearch.maxExpansion)
            while let record = try reader.next() { if filter.matches(record) { return true } }
            return false
        } catch {
            return true
        }
    }
}
