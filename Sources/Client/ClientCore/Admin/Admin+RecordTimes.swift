// Looks up the timestamps of individual records, to express a group's lag as an age. Martlet brokers report them
// (Docs/decisions/0006). The remaining ones are read from fetched batches; see `TimestampDownload`.

package import Basics
import KafkaProtocol

package struct RecordTimestamps: Sendable {
    /// The default limit for downloaded batches, which covers 300 batches of the Java producer's default size.
    package static let defaultDownloadBytes = 5 << 20

    /// The timestamp of the first record at or after each offset, or nil if only transaction markers and empty batches
    /// follow. Unreadable and skipped partitions are omitted.
    package var times: [TopicPartition: Timestamp?] = [:]
    /// The number of partitions that were skipped because of the download limit.
    package var skippedCount = 0
}

extension Admin {
    package typealias RecordPosition = (partition: TopicPartition, offset: Offset)

    /// Looks up a timestamp for each offset. If downloads would exceed `maxDownloadBytes`, the earlier offsets take
    /// precedence. Without a limit, all batches are downloaded, because a broker may report an estimate.
    package func recordTimestamps(
        _ offsets: [RecordPosition], maxDownloadBytes: Int, completion: @escaping (RecordTimestamps) -> Void
    ) {
        guard !offsets.isEmpty else { return completion(RecordTimestamps()) }
        client.refreshMetadata(topics: Set(offsets.map(\.partition.topic)).sorted(), deadline: deadline) { _ in
            let byLeader = Dictionary(grouping: offsets) { client.metadata.leader(of: $0.partition) ?? NodeId.none }
                .filter { $0.key != NodeId.none }
            // Each leader proceeds at its own pace, so that an unresponsive one affects only its own partitions.
            let budget = TimestampDownload.Budget(bytes: maxDownloadBytes, leaderCount: byLeader.count)
            gather(byLeader.sorted { $0.key < $1.key }) { entry, done in
                queryTimestamps(maxDownloadBytes == .max ? [] : entry.value, leader: entry.key) { reported in
                    TimestampDownload(
                        self, leader: entry.key, positions: entry.value, known: reported, budget: budget,
                        completion: done
                    ).start()
                }
            } completion: { (parts: [RecordTimestamps]) in
                var all = RecordTimestamps()
                for part in parts {
                    all.times.merge(part.times) { _, last in last }
                    all.skippedCount += part.skippedCount
                }
                completion(all)
            }
        }
    }

    /// Asks a leader for the timestamps. Apache Kafka and older Martlet releases report none.
    private func queryTimestamps(
        _ positions: [RecordPosition], leader: NodeId, completion: @escaping ([TopicPartition: Timestamp?]) -> Void
    ) {
        guard let first = positions.first else { return completion([:]) }
        runsKafka(leader, topic: first.partition.topic) { isKafka in
            guard case .success(false) = isKafka else { return completion([:]) }
            var request = DescribeConfigsRequest()
            for topic in byTopic(positions.map { ($0.partition, $0.offset) }) {
                let keys = topic.items.map { "at=\($0.number):\($0.item)" }
                request.resources +=
                    DescribeConfigsRequest([(DiagnosticRpc.search.rawValue, topic.name)], keys: keys).resources
            }
            let destination = Destination.leader(leader, of: positions.map(\.partition))
            client.request(request, to: destination, deadline: deadline) { result in
                guard case .success(let response) = result else { return completion([:]) }
                completion(Admin.timestamps(in: response))
            }
        }
    }

    /// Reads the entries `time.PARTITION`. An empty value means that no record follows.
    private static func timestamps(in response: DescribeConfigsResponse) -> [TopicPartition: Timestamp?] {
        var times: [TopicPartition: Timestamp?] = [:]
        for result in response.results where !result.errorCode.isError {
            for entry in result.configs where entry.name.hasPrefix("time.") {
                guard let number = Int32(entry.name.dropFirst("time.".count)), let text = entry.value else { continue }
                let time = Int64(text).map { Timestamp(milliseconds: $0) }
                guard time != nil || text.isEmpty else { continue }
                times.updateValue(time, forKey: TopicPartition(result.resourceName, number))
            }
        }
        return times
    }
}
