// A search in the records of a topic, as the address of the page has it. The address has the progress, too, so that the console
// keeps no state for a search.

import Basics
import Client
import Reactor
import Records

struct RecordQuery {
    /// Results on a page, until somebody asks for more.
    static let pageSize = 50
    /// An address has no room for the progress in more partitions.
    private static let partitionsMax = 700

    let query: Query
    let topic: TopicInfo

    var filter: RecordFilter { RecordFilter(key: query.exact("key"), text: query.exact("text"), header: query["header"]) }

    var isNarrowed: Bool { ["key", "text", "header", "from", "to", "partition"].contains { !query[$0].isEmpty } }

    /// Results that are still wanted.
    var wanted: Int { min(RecordQuery.pageSize, max(1, query.number("want") ?? RecordQuery.pageSize)) }

    /// The number of offsets that were searched before. The address may have any number, and sums must not overflow.
    var searched: Int64 { min(max(0, Int64(query["searched"]) ?? 0), 1 << 60) }

    /// The numbers of the partitions to search.
    private func partitions() throws -> [Int32] {
        let all = topic.partitions.map(\.partition)
        guard !query["partition"].isEmpty else {
            guard all.count <= RecordQuery.partitionsMax else {
                throw Problem(
                    "This topic has \(all.count) partitions, and a search looks at \(RecordQuery.partitionsMax) at most. Name one."
                )
            }
            return all
        }
        guard let number = Int32(query["partition"]), all.contains(number) else {
            throw Problem("The topic has no partition “\(query["partition"])”. It has the partitions 0 to \(all.count - 1).")
        }
        return [number]
    }

    private func time(_ name: String) throws -> Timestamp? {
        let text = query[name]
        guard !text.isEmpty else { return nil }
        guard let time = TimeExpression.time(text, now: SystemClock().wallClock) else {
            throw Problem("“\(text)” is no time. Write -2h for two hours ago, or 2026-11-21 09:41 in UTC.")
        }
        return time
    }

    /// The search as far as it is now. Of keys and values, the results have the first `partMax` bytes.
    func search(_ person: Person, partMax: Int = 2048) throws -> RecordSearch {
        let partitions = try partitions().map { TopicPartition(topic.name, $0) }
        var bounds = try person.bounds(of: partitions)
        if let from = try time("from") {
            for found in try person.offsets(partitions.map { ($0, .time(from)) }) {
                guard let end = bounds[found.partition]?.end else { continue }
                bounds[found.partition]?.start = found.offset < .zero ? end : found.offset
            }
        }
        if let to = try time("to") {
            for found in try person.offsets(partitions.map { ($0, .time(Timestamp(milliseconds: to.milliseconds + 1))) })
            where found.offset >= .zero {
                bounds[found.partition]?.end = found.offset
            }
        }
        let reached = reached
        let rests = bounds.sorted { $0.key < $1.key }.compactMap { partition, bounds -> RecordSearch.Rest? in
            var end = bounds.end
            if let reached {
                guard let before = reached[partition.partition] else { return nil }
                end = min(end, before)
            }
            return RecordSearch.Rest(partition: partition.partition, start: bounds.start, end: end)
        }
        return RecordSearch(topic: topic.name, filter: filter, rests: rests, partMax: partMax)
    }

    /// The offset down to which each partition was searched; nil at the beginning.
    private var reached: [Int32: Offset]? {
        guard query.has("at") else { return nil }
        let pairs = query["at"].split(separator: ",").compactMap { pair -> (Int32, Offset)? in
            let parts = pair.split(separator: ".")
            guard parts.count == 2, let partition = Int32(parts[0]), let offset = Int64(parts[1], radix: 36), offset >= 0 else {
                return nil
            }
            return (partition, Offset(offset))
        }
        return Dictionary(pairs) { first, _ in first }
    }

    /// The query that continues `search`.
    func continued(_ search: RecordSearch, searched: Int64, want: Int) -> Query {
        let at = search.rests.map { "\($0.partition).\(String($0.end.rawValue, radix: 36))" }.joined(separator: ",")
        return query.with(("at", at), ("searched", "\(searched)"), ("want", "\(want)"), ("part", ""))
    }
}
