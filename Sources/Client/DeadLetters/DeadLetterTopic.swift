// A dead-letter topic, and how far its letters were brought back.

package import Basics
import Environment
import Records

package struct DeadLetterTopic: Sendable {
    package struct Partition: Sendable {
        package var partition: TopicPartition
        package var start: Offset
        package var end: Offset
        /// The dead letters below it were brought back.
        package var redriven: Offset
        /// Those at or above `redriven` that were brought back one by one.
        package var returned: Set<Offset> = []

        /// The dead letters that wait.
        package var waiting: ReadingRange { ReadingRange(partition: partition, from: max(start, redriven), to: end) }

        /// The offsets of the first dead letters that wait, `countMax` of them at most.
        package func waiting(atMost countMax: Int) -> ReadingRange {
            var range = waiting
            guard Int64(countMax) < range.to - range.from else { return range }
            var end = range.from + Int64(countMax)
            for offset in returned.sorted() where offset >= range.from && offset < end { end = end + 1 }
            range.to = min(end, range.to)
            return range
        }

        fileprivate var waitingCount: Int64 {
            max(0, waiting.to - waiting.from) - Int64(returned.count { $0 >= waiting.from && $0 < waiting.to })
        }

        package func isReturned(_ offset: Offset) -> Bool { offset < redriven || returned.contains(offset) }

        /// The metadata of the committed offset.
        var marks: String { ReturnMarks.text(returned, from: redriven) }

        /// Notes that the dead letter at `offset` was brought back.
        mutating func mark(_ offset: Offset) {
            guard !isReturned(offset) else { return }
            returned.insert(offset)
            joinMarks()
        }

        /// Notes that all dead letters below `offset` were brought back.
        mutating func markAll(below offset: Offset) {
            redriven = max(redriven, offset)
            returned = returned.filter { $0 >= redriven }
            joinMarks()
        }

        private mutating func joinMarks() { while returned.remove(redriven) != nil { redriven = redriven + 1 } }
    }

    /// The setting of a topic that share groups may use.
    package static let enabledKey = "errors.deadletterqueue.group.enable"
    /// The setting of a share group that names its topic.
    package static let nameKey = "errors.deadletterqueue.topic.name"

    package let name: String
    package var partitions: [Partition]

    /// The group whose committed offsets are behind the dead letters that were brought back. It is the transactional id, too.
    var redriveGroup: String { RedriveGroup.name(of: name) }

    package var waitingCount: Int64 { partitions.reduce(0) { $0 + $1.waitingCount } }
    package var redrivenCount: Int64 { partitions.reduce(0) { $0 + max(0, $1.end - $1.start) - $1.waitingCount } }

    /// The oldest dead letters that were not brought back, `countMax` of them at most.
    package func waitingLetters(atMost countMax: Int, _ client: some WaitingClient) throws -> [DeadLetter] {
        var reader = RangeReader(client, partitions.map(\.waiting))
        var letters: [DeadLetter] = []
        while letters.count < countMax, let next = try reader.next() {
            let place = partitions.first { $0.partition == next.partition }
            let waiting = next.records.filter { place?.isReturned($0.offset) != true }
            letters += waiting.prefix(countMax - letters.count).map { DeadLetter($0, in: next.partition) }
        }
        return letters
    }

    package init(_ name: String, _ client: some WaitingClient) throws(ClientError) {
        self.name = name
        let info: TopicInfo = try client.ask { $0.topic(name, completion: $1) }
        let all = info.topicPartitions
        let offsets = try client.offsetsByPartition(all.with([.start, .end]), readsCommitted: true)
        let coordinator = client.coordinator(of: RedriveGroup.name(of: name))
        defer { coordinator.close() }
        let committed: [CommittedOffset] = try client.ask {
            $0.fetchOffsets(coordinator.value, partitions: nil, requireStable: true, completion: $1)
        }
        partitions = all.map { partition in
            func offset(_ spec: OffsetSpec) -> Offset { offsets[partition]?[spec] ?? .zero }
            let mark = committed.first { $0.partition == partition }
            let redriven = mark?.offset ?? .zero
            return Partition(
                partition: partition, start: offset(.start), end: offset(.end), redriven: redriven,
                returned: mark.map { ReturnMarks.offsets(in: $0.metadata, from: redriven) } ?? [])
        }
    }
}

/// The dead letters that were brought back one by one, as the metadata of the committed offset have them: `returned:` and their
/// distances from that offset.
enum ReturnMarks {
    private static let prefix = "returned:"
    /// The default of `offset.metadata.max.bytes`.
    static let bytesMax = 4096

    static func text(_ offsets: Set<Offset>, from start: Offset) -> String {
        offsets.isEmpty ? "" : prefix + offsets.sorted().map { "\($0 - start)" }.joined(separator: ",")
    }

    static func offsets(in text: String, from start: Offset) -> Set<Offset> {
        guard text.hasPrefix(prefix) else { return [] }
        let distances = text.dropFirst(prefix.count).split(separator: ",").compactMap { Int64($0) }
        return Set(distances.filter { $0 >= 0 && $0 < 1 << 40 }.map { start + $0 })
    }
}
