// A client for threads that wait for each response: those of commands, and those that make pages.

package import Basics
import Environment
package import Records
import WireProtocol

/// Any thread but that of the event loop may call.
package protocol WaitingClient: Sendable {
    /// Limit of one operation.
    var timeout: Duration { get }
    /// Runs `body` inside the event loop, and waits for what it passes to its last argument.
    func call<Value: Sendable>(_ body: @escaping @Sendable (ClusterClient, @escaping (Value) -> Void) -> Void) -> Value
}

extension WaitingClient {
    /// Runs an operation that must end within `timeout`, and returns its result.
    package func call<Value: Sendable>(
        within timeout: Duration, _ body: @escaping @Sendable (Admin, @escaping (Value) -> Void) -> Void
    ) -> Value { call { client, done in body(Admin(client, timeout: timeout), done) } }

    /// Runs an operation with a deadline, and returns its result.
    package func result<Value: Sendable>(
        _ body: @escaping @Sendable (Admin, @escaping ResultHandler<Value>) -> Void
    ) -> Result<Value, ClientError> { call(within: timeout, body) }

    /// Runs an operation with a deadline.
    package func ask<Value: Sendable>(
        _ body: @escaping @Sendable (Admin, @escaping ResultHandler<Value>) -> Void
    ) throws(ClientError) -> Value { try result(body).get() }

    /// Makes a client of the coordinator of a group, or of a transactional id. Its connections stay until it is closed.
    package func coordinator(of key: String, _ kind: CoordinatorClient.Kind = .group) -> Confined<CoordinatorClient> {
        call { client, done in done(Confined(CoordinatorClient(client, key: key, kind), to: client.loop)) }
    }

    /// The record at an offset; nil if there is none, as after a compaction.
    package func record(at offset: Offset, of partition: TopicPartition) throws -> FoundRecord? {
        guard let found = try firstRecord(of: partition, from: offset), found.record.offset == offset else { return nil }
        return found
    }

    /// The first record at an offset or after it; nil if there is none.
    package func firstRecord(of partition: TopicPartition, from offset: Offset) throws -> FoundRecord? {
        var next = offset
        while true {
            let position = next
            let result: Result<[FetchedRecords], ClientError> = result {
                $0.fetchRecords([(partition, position)], bytesMax: 1 << 20, completion: $1)
            }
            if case .failure(.refused(.offsetOutOfRange, _)) = result { return nil }
            guard let fetched = try result.get().first, fetched.next > position else { return nil }
            var walk = RecordWalk(fetched)
            if let record = try walk.next() { return FoundRecord(record, in: partition) }
            next = fetched.next
        }
    }

    /// The last record below `end`; nil if there is none, or if `isOver` has ended the search.
    package func lastRecord(of partition: TopicPartition, below end: Offset, isOver: () -> Bool) throws -> FoundRecord? {
        guard let start = try offsets([(partition, .start)]).first, start.error == nil else { return nil }
        let rest = RecordSearch.Rest(partition: partition.partition, start: start.offset, end: end)
        var search = RecordSearch(topic: partition.topic, filter: RecordFilter(), rests: [rest])
        return try search.advance(limit: 1, isOver: isOver) { blocks in
            try ask { $0.fetchRecords(blocks.map { ($0.partition, $0.start) }, bytesMax: 1 << 20, completion: $1) }
        }.first
    }
}

extension Confined<CoordinatorClient> {
    /// Closes the connections to the coordinator. Any thread may call.
    package func close() { confinement.post { value.close() } }
}

/// A partition with the offsets to read: from the first one up to, but not including, the second.
package struct ReadingRange: Hashable, Sendable {
    package var partition: TopicPartition
    package var from: Offset
    package var to: Offset

    package init(partition: TopicPartition, from: Offset, to: Offset) {
        (self.partition, self.from, self.to) = (partition, from, to)
    }
}

/// Reads committed records up to known ends.
package struct RangeReader {
    private static let bytesMax = 8 << 20

    private let client: any WaitingClient
    private var rest: [ReadingRange]
    private var fetched: [FetchedRecords] = []

    package init(_ client: any WaitingClient, _ ranges: [ReadingRange]) {
        self.client = client
        rest = ranges.filter { $0.from < $0.to }
    }

    /// Returns the next records of a partition with the offset after them, or nil at the end.
    package mutating func next() throws -> (partition: TopicPartition, records: [Record], next: Offset)? {
        while true {
            while let part = fetched.popLast() {
                guard let index = rest.firstIndex(where: { $0.partition == part.partition }), part.next > part.from else {
                    continue
                }
                let end = rest[index].to
                rest[index].from = min(part.next, end)
                if rest[index].from == end { rest.remove(at: index) }
                var (walk, records) = (RecordWalk(part), [Record]())
                while let record = try walk.next(), record.offset < end { records.append(record) }
                return (part.partition, records, min(part.next, end))
            }
            guard !rest.isEmpty else { return nil }
            let positions = rest.map { ($0.partition, $0.from) }
            fetched = try client.ask {
                $0.fetchRecords(positions, readsCommitted: true, bytesMax: RangeReader.bytesMax, completion: $1)
            }
            // Without any progress, the rest of the offsets has no records.
            guard fetched.contains(where: { $0.next > $0.from }) else { return nil }
        }
    }
}
