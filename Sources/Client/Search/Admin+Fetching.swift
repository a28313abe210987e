// Single fetches at given offsets, for callers that need no consumer.

package import Basics
import Bytes
import Environment
import Records
import WireProtocol

extension Admin {
    /// Fetches records from an offset of each partition on, about `bytesMax` bytes in total. Partitions for which there was no
    /// room have no batches, or are left out. `completion` gets the records, or the first error.
    package func fetchRecords(
        _ positions: [(partition: TopicPartition, offset: Offset)], readsCommitted: Bool = false, bytesMax: Int,
        completion: @escaping (Result<[FetchedRecords], ClientError>) -> Void
    ) {
        let topics = Set(positions.map(\.partition.topic)).sorted()
        followingLeaders(of: topics, completion: completion) { done in
            fetchOnce(positions, topics, readsCommitted: readsCommitted, bytesMax: bytesMax, completion: done)
        }
    }

    /// Fetches from the leaders that the client knows.
    private func fetchOnce(
        _ positions: [(partition: TopicPartition, offset: Offset)], _ topics: [String], readsCommitted: Bool, bytesMax: Int,
        completion: @escaping (Result<[FetchedRecords], ClientError>) -> Void
    ) {
        let client = client
        let isKnown = positions.allSatisfy { client.metadata.leader(of: $0.partition) != nil }
        let send = { [self] in
            var byNode: [NodeId: [(TopicPartition, Offset)]] = [:]
            for (partition, offset) in positions {
                guard let leader = client.metadata.leader(of: partition) else {
                    let code = client.metadata[partition.topic].map { $0.error.isError ? $0.error : .leaderNotAvailable }
                    return completion(.failure(.refused(code ?? .unknownTopicOrPartition, "\(partition)", nil)))
                }
                byNode[leader, default: []].append((partition, offset))
            }
            var (missing, found, failure) = (byNode.count, [FetchedRecords](), ClientError?.none)
            guard missing > 0 else { return completion(.success([])) }
            for (node, items) in byNode.sorted(by: { $0.key < $1.key }) {
                let destination = Destination.leader(node, of: items.map(\.0))
                client.request(request(items, readsCommitted, bytesMax / byNode.count), to: destination, deadline: deadline) {
                    result in
                    switch result {
                    case .failure(let error): failure = failure ?? error
                    case .success(let response): failure = failure ?? read(response, items, into: &found)
                    }
                    missing -= 1
                    if missing == 0 { completion(failure.map { .failure($0) } ?? .success(found)) }
                }
            }
        }
        guard !isKnown else { return send() }
        client.refreshMetadata(topics: topics, deadline: deadline) { result in
            if case .failure(let error) = result { completion(.failure(error)) } else { send() }
        }
    }

    private func request(_ items: [(TopicPartition, Offset)], _ readsCommitted: Bool, _ bytesMax: Int) -> FetchRequest {
        FetchRequest {
            $0.isolationLevel = readsCommitted ? 1 : 0
            $0.maxWaitMs = 0
            $0.minBytes = 0
            $0.maxBytes = Int32(clamping: bytesMax)
            $0.topics = byTopic(items).map { topic in
                FetchRequest.FetchTopic {
                    $0.topic = topic.name
                    $0.topicId = client.metadata[topic.name]?.id ?? .zero
                    $0.partitions = topic.items.map { number, offset in
                        FetchRequest.FetchPartition {
                            $0.partition = number
                            $0.fetchOffset = offset.rawValue
                            $0.partitionMaxBytes = Int32(clamping: bytesMax)
                        }
                    }
                }
            }
        }
    }

    /// Adds the records of a response. Returns the error of the first partition with one.
    private func read(
        _ response: FetchResponse, _ asked: [(TopicPartition, Offset)], into found: inout [FetchedRecords]
    ) -> ClientError? {
        if response.errorCode.isError { return .refused(response.errorCode, "a fetch", nil) }
        let offsets = Dictionary(asked) { first, _ in first }
        for topic in response.responses {
            let name = topic.topic.isEmpty ? client.metadata[topic.topicId]?.name ?? "" : topic.topic
            for item in topic.partitions {
                let partition = TopicPartition(name, item.partitionIndex)
                guard let offset = offsets[partition] else { continue }
                if item.errorCode.isError { return .refused(item.errorCode, "\(partition)", nil) }
                do throws(ClientError) {
                    found.append(try FetchedRecords(partition, from: offset, item))
                } catch {
                    return error
                }
            }
        }
        return nil
    }
}
