// Reads the records that dead letters without content name. Such letters come in the order of their records, so that one response of a topic
// has the records of many.

import Basics
import Environment
import Records
import WireProtocol

package struct OriginalReader {
    /// Topics and partitions whose last response is kept.
    private static let placesMax = 8

    /// What is left of the last response of a partition.
    private struct Place {
        var partition: TopicPartition
        /// The walk has passed all records below it.
        var position: Offset
        var end: Offset
        var walk: RecordWalk
        /// The record that the walk has reached, if it is behind those that were asked for.
        var next: Record?

        /// Returns the record at `offset`, which is not below `position`; nil if there is none.
        mutating func record(at offset: Offset) throws -> Record? {
            position = offset
            while true {
                guard let found = try next ?? walk.next() else { return nil }
                next = found
                if found.offset >= offset { return found.offset == offset ? found : nil }
                next = nil
            }
        }
    }

    private let client: any WaitingClient
    /// In the order of their last use.
    private var places: [Place] = []

    package init(_ client: any WaitingClient) { self.client = client }

    /// The record that failed: its content is in the dead letter, or still in the topic from which it came. Nil if it is gone.
    package mutating func original(of letter: DeadLetter) throws -> OriginalRecord? {
        guard !letter.hasContent, let source = letter.source else {
            return OriginalRecord(key: letter.record.key, value: letter.record.value, headers: letter.originalHeaders)
        }
        return try record(at: source.offset, of: source.partition).map {
            OriginalRecord(key: $0.key, value: $0.value, headers: $0.headers)
        }
    }

    private mutating func record(at offset: Offset, of partition: TopicPartition) throws -> Record? {
        var place: Place
        if let index = places.firstIndex(where: { $0.partition == partition }), places[index].position <= offset,
            offset < places[index].end
        {
            place = places.remove(at: index)
        } else {
            places.removeAll { $0.partition == partition }
            let result: Result<[FetchedRecords], ClientError> = client.result {
                $0.fetchRecords([(partition, offset)], bytesMax: 1 << 20, completion: $1)
            }
            if case .failure(.refused(.offsetOutOfRange, _)) = result { return nil }
            guard let fetched = try result.get().first else { return nil }
            place = Place(partition: partition, position: offset, end: fetched.next, walk: RecordWalk(fetched))
        }
        defer {
            if places.count == OriginalReader.placesMax { places.removeFirst() }
            places.append(place)
        }
        return try place.record(at: offset)
    }
}
