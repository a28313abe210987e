// The timestamps of single records, for the age of a group's lag.

package import Basics
import Bytes
import Records
import WireProtocol

extension Admin {
    /// Returns the timestamp of the first record at or after each offset; nil if only markers of transactions follow. Partitions that
    /// cannot be read are left out.
    package func recordTimes(
        _ offsets: [(partition: TopicPartition, offset: Offset)],
        completion: @escaping ([TopicPartition: Timestamp?]) -> Void
    ) {
        guard !offsets.isEmpty else { return completion([:]) }
        let join = { (times: [FoundTime]) in completion(Dictionary(times) { _, last in last }) }
        client.refreshMetadata(topics: Set(offsets.map(\.partition.topic)).sorted(), deadline: deadline) { _ in
            gather(offsets, completion: join) { place, done in findTime(place.partition, place.offset, completion: done) }
        }
    }

    private typealias FoundTime = (TopicPartition, Timestamp?)

    /// Fetches one batch after the other until one has records. The result is empty if the partition cannot be read.
    private func findTime(_ partition: TopicPartition, _ offset: Offset, completion: @escaping ([FoundTime]) -> Void) {
        guard let leader = client.metadata.leader(of: partition) else { return completion([]) }
        let request = fetchRequest([(partition, offset)], readsCommitted: false, bytesMax: 1)
        client.request(request, to: .leader(leader, of: [partition]), deadline: deadline) { result in
            guard case .success(let response) = result, let item = response.responses.first?.partitions.first,
                !item.errorCode.isError, let batches = item.records.slice, let batch = RecordBatch(batches)
            else { return completion([]) }
            guard batch.header.isControl else { return completion([(partition, Self.firstTime(item, batch, partition, offset))]) }
            let next = batch.header.nextOffset
            guard next < Offset(item.highWatermark) else { return completion([(partition, nil)]) }
            findTime(partition, next, completion: completion)
        }
    }

    private static func firstTime(
        _ item: FetchResponse.PartitionData, _ batch: RecordBatch, _ partition: TopicPartition, _ offset: Offset
    ) -> Timestamp {
        var walk = RecordWalk(
            FetchedRecords(
                partition: partition, from: offset, next: batch.header.nextOffset,
                highWatermark: Offset(item.highWatermark), lastStableOffset: Offset(item.lastStableOffset),
                logStartOffset: Offset(item.logStartOffset), batches: batch.bytes, aborted: []))
        return (try? walk.next())?.map(\.timestamp) ?? batch.header.maxTimestamp
    }
}
