// Where logs on other brokers begin and end, by ListOffsets.

package import Basics
package import KafkaProtocol

/// The raw values are the timestamps by which ListOffsets asks.
package enum LogEdge: Int64, Sendable {
    case start = -2
    /// The high watermark at a leader; the log end offset for whoever asks any replica.
    case end = -1
    /// The last offset that the bucket has without a hole (KIP-1005).
    case lastUploaded = -5
    /// Only Martlet has these two. The response has a `LogBeginning`: at the first segment of the leader, or at the one
    /// with the first record that is not in the bucket.
    case firstBeginning = -100
    case lastBeginning = -101
    /// Only Martlet has it. The leader uploads its records at once, and responds with the number that the bucket still
    /// lacks.
    case flushToBucket = -102
}

/// What a broker has responded for one partition.
package struct PeerOffset: Sendable {
    package var code: ErrorCode
    /// Nil with an error.
    package var offset: Offset?
    package var epoch: LeaderEpoch

    package init(_ code: ErrorCode, offset: Offset? = nil, epoch: LeaderEpoch = .none) {
        self.code = code
        self.offset = offset
        self.epoch = epoch
    }
}

extension BrokerPeers {
    /// Asks the leaders of `partitions`. Those without a leader that has responded are not in the result.
    package func find(
        _ edge: LogEdge, of partitions: [TopicPartition], timeout: Duration,
        completion: @escaping ([TopicPartition: PeerOffset]) -> Void
    ) {
        var byLeader: [NodeId: [TopicPartition]] = [:]
        for partition in partitions {
            if let leader = leader(of: partition) { byLeader[leader, default: []].append(partition) }
        }
        gather(byLeader.sorted { $0.key < $1.key }) { entry, done in
            find(edge, of: entry.value, at: entry.key, timeout: timeout, completion: done)
        } completion: { offsets in
            completion(offsets.reduce(into: [:]) { $0.merge($1) { first, _ in first } })
        }
    }

    /// Asks one broker; the result is empty if it does not respond. With `ofAnyReplica` a follower responds, too. For a
    /// partition in `epochs` only its leader in that epoch does.
    package func find(
        _ edge: LogEdge, of partitions: [TopicPartition], at broker: NodeId, ofAnyReplica: Bool = false,
        epochs: [TopicPartition: LeaderEpoch] = [:], timeout: Duration,
        completion: @escaping ([TopicPartition: PeerOffset]) -> Void
    ) {
        let request = ListOffsetsRequest {
            $0.replicaId = ofAnyReplica ? -2 : -1
            $0.topics = Dictionary(grouping: partitions, by: \.topic).sorted { $0.key < $1.key }.map {
                topic, partitions in
                ListOffsetsRequest.ListOffsetsTopic {
                    $0.name = topic
                    $0.partitions = partitions.map { partition in
                        ListOffsetsRequest.ListOffsetsPartition {
                            $0.partitionIndex = partition.partition
                            $0.currentLeaderEpoch = epochs[partition]?.rawValue ?? -1
                            $0.timestamp = edge.rawValue
                        }
                    }
                }
            }
        }
        send(broker, request: request, lane: .replicas, timeout: timeout) { response in
            var found: [TopicPartition: PeerOffset] = [:]
            for topic in response?.topics ?? [] {
                for result in topic.partitions {
                    let offset = result.errorCode.isError || result.offset < 0 ? nil : Offset(result.offset)
                    found[TopicPartition(topic.name, result.partitionIndex)] =
                        PeerOffset(result.errorCode, offset: offset, epoch: LeaderEpoch(result.leaderEpoch))
                }
            }
            completion(found)
        }
    }
}
