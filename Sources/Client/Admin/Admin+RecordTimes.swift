// The timestamps of single records, for the age of a group's lag.

package import Basics
import Bytes
import Environment
import Records
import WireProtocol

extension Admin {
    /// Returns the timestamp of the first record at or after each offset; nil if only markers of transactions follow. Partitions that
    /// cannot be read are left out.
    package func recordTimes(
        _ offsets: [(partition: TopicPartition, offset: Offset)],
        completion: @escaping ([TopicPartition: Timestamp?]) -> Void
    ) {
        let client = client
        guard !offsets.isEmpty else { return completion([:]) }
        let topics = Set(offsets.map(\.partition.topic)).sorted()
        client.refreshMetadata(topics: topics, deadline: deadline) { _ in
            var missing = offsets.count
            var times: [TopicPartition: Timestamp?] = [:]
            for (partition, offset) in offsets {
                Self.findTime(client, partition, offset, deadline: deadline) { found in
                    if let found { times[partition] = .some(found.time) }
                    missing -= 1
                    if missing == 0 { completion(times) }
                }
            }
        }
    }

    private struct FoundTime {
        var time: Timestamp?
    }

    /// Fetches one batch after the other until one has records.
    private static func findTime(
        _ client: ClusterClient, _ partition: TopicPartition, _ offset: Offset, deadline: Instant,
        completion: @escaping (FoundTime?) -> Void
    ) {
        guard let leader = client.metadata.leader(of: partition) else { return completion(nil) }
        let request = fetch(partition, offset, client.metadata[partition.topic]?.id ?? .zero)
        client.request(request, to: .leader(leader, of: [partition]), deadline: deadline) { result in
            guard case .success(let response) = result, let item = response.responses.first?.partitions.first,
                !item.errorCode.isError, let batches = item.records.slice, let batch = RecordBatch(batches)
            else { return completion(nil) }
            guard batch.header.isControl else { return completion(FoundTime(time: firstTime(item, batch, partition, offset))) }
            let next = batch.header.nextOffset
            guard next < Offset(item.highWatermark) else { return completion(FoundTime(time: nil)) }
            findTime(client, partition, next, deadline: deadline, completion: completion)
        }
    }

    private static func fetch(_ partition: TopicPartition, _ offset: Offset, _ id: Uuid) -> FetchRequest {
        FetchRequest {
            $0.maxWaitMs = 0
            $0.minBytes = 0
            $0.maxBytes = 1
            $0.topics = [
                FetchRequest.FetchTopic {
                    $0.topic = partition.topic
                    $0.topicId = id
                    $0.partitions = [
                        FetchRequest.FetchPartition {
                            $0.partition = partition.partition
                            $0.fetchOffset = offset.rawValue
                            $0.partitionMaxBytes = 1
                        }
                    ]
                }
            ]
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
