// Helpers that build record batches and send common requests.

import Basics
import Bytes
import KafkaProtocol
import Reactor
import Records

func text(_ string: String) -> ByteSlice { ByteSlice(Array(string.utf8)) }

/// Builds a record batch as a producer would.
func batch(
    _ compression: CompressionType = .none, count: Int = 3, key: String? = "k", from time: Int64 = now(),
    change: (inout RecordBatchBuilder) -> Void = { _ in }
) throws -> ByteSlice {
    var builder = RecordBatchBuilder()
    change(&builder)
    for number in 0..<count {
        builder.append(
            timestamp: Timestamp(milliseconds: time + Int64(number)), key: key.map { text($0) },
            value: text("value \(number)"))
    }
    return try builder.finish(compression)
}

func now() -> Int64 { SystemClock().wallClock.milliseconds }

/// Returns a copy of the batch with `value` written at `position`. If `fixesChecksum` is true, the CRC is recomputed.
func patched<Value: FixedWidthInteger & BitwiseCopyable>(
    _ bytes: ByteSlice, _ value: Value, at position: Int, fixesChecksum: Bool = true
) -> ByteSlice {
    let copy = ByteSlice(bytes.array)
    copy.patch(value, at: position)
    if fixesChecksum { copy.patch(copy.dropFirst(21).crc32c(), at: 17) }
    return copy
}

extension Peer {
    @discardableResult
    func create(_ name: String, partitions: Int32 = 1, _ configuration: [String: String] = [:]) throws -> ErrorCode {
        let request = CreateTopicsRequest {
            $0.topics = [
                CreateTopicsRequest.CreatableTopic {
                    $0.name = name
                    $0.numPartitions = partitions
                    $0.replicationFactor = 1
                    $0.configs = configuration.sorted { $0.key < $1.key }.map { key, value in
                        CreateTopicsRequest.CreatableTopicConfig {
                            $0.name = key
                            $0.value = value
                        }
                    }
                }
            ]
            $0.timeoutMs = 60_000
        }
        return try call(request, version: 5).topics[0].errorCode
    }

    /// Sets one setting of a resource, or deletes it if `value` is nil. The type is 2 for topics, 4 for brokers and 32
    /// for groups.
    @discardableResult
    func configure(_ type: Int8, _ name: String, _ key: String, _ value: String?) throws -> ErrorCode {
        let request = IncrementalAlterConfigsRequest {
            $0.resources = [
                IncrementalAlterConfigsRequest.AlterConfigsResource {
                    $0.resourceType = type
                    $0.resourceName = name
                    $0.configs = [
                        IncrementalAlterConfigsRequest.AlterableConfig {
                            $0.name = key
                            $0.configOperation = value == nil ? 1 : 0
                            $0.value = value
                        }
                    ]
                }
            ]
        }
        return try call(request, version: 1).responses[0].errorCode
    }

    /// Produces one batch to partition 0 of `topic` and returns the result.
    func produce(
        _ records: ByteSlice?, to topic: String, version: Int16 = 9, acks: Int16 = -1
    ) throws -> ProduceResponse.PartitionProduceResponse {
        send(Peer.produceRequest(records, to: topic, acks: acks), version: version)
        return try receiveProduceResult(version: version)
    }

    /// Returns a request that produces one batch to partition 0 of `topic`.
    static func produceRequest(_ records: ByteSlice?, to topic: String, acks: Int16 = -1) -> ProduceRequest {
        ProduceRequest {
            $0.acks = acks
            $0.timeoutMs = 60_000
            $0.topicData = [
                ProduceRequest.TopicProduceData {
                    $0.name = topic
                    $0.partitionData = [
                        ProduceRequest.PartitionProduceData {
                            $0.records = records.map { RecordsField.bytes($0) } ?? .none
                        }
                    ]
                }
            ]
        }
    }

    /// Returns the result in the next Produce response.
    func receiveProduceResult(version: Int16 = 9) throws -> ProduceResponse.PartitionProduceResponse {
        let response = try receiveResponse(to: ProduceRequest.self, version: version)
        guard let partition = response.responses.first?.partitionResponses.first else {
            throw TestFailure("an empty answer to a produce")
        }
        return partition
    }

    /// Sends ListOffsets for partition 0. `timestamp` may be a sentinel such as -1 (latest) or -2 (earliest).
    func offset(
        of timestamp: Int64, in topic: String
    ) throws -> ListOffsetsResponse.ListOffsetsPartitionResponse {
        let request = ListOffsetsRequest {
            $0.replicaId = -1
            $0.topics = [
                ListOffsetsRequest.ListOffsetsTopic {
                    $0.name = topic
                    $0.partitions = [ListOffsetsRequest.ListOffsetsPartition { $0.timestamp = timestamp }]
                }
            ]
        }
        return try call(request, version: 7).topics[0].partitions[0]
    }

    func fetch(
        _ topic: String, from offset: Int64, sessionId: Int32 = 0, epoch: Int32 = -1, listsTopic: Bool = true,
        maxWait: Int32 = 0, minBytes: Int32 = 1, maxBytes: Int32 = 1 << 20, forget: Bool = false, replica: Int32 = -1,
        version: Int16 = 11
    ) throws -> FetchResponse {
        let request = FetchRequest {
            $0.replicaId = replica
            $0.maxWaitMs = maxWait
            $0.minBytes = minBytes
            $0.maxBytes = maxBytes
            $0.sessionId = sessionId
            $0.sessionEpoch = epoch
            if listsTopic {
                $0.topics = [
                    FetchRequest.FetchTopic {
                        $0.topic = topic
                        $0.partitions = [
                            FetchRequest.FetchPartition {
                                $0.fetchOffset = offset
                                $0.partitionMaxBytes = 1 << 20
                            }
                        ]
                    }
                ]
            }
            if forget {
                $0.forgottenTopicsData = [
                    FetchRequest.ForgottenTopic {
                        $0.topic = topic
                        $0.partitions = [0]
                    }
                ]
            }
        }
        return try call(request, version: version)
    }

    /// Returns all records of partition 0 that one fetch from `offset` returns.
    func records(_ topic: String, from offset: Int64 = 0) throws -> [Record] {
        let response = try fetch(topic, from: offset)
        guard let bytes = response.responses.first?.partitions.first?.records.slice else { return [] }
        var records: [Record] = []
        for batch in RecordBatchSequence(bytes) {
            var reader = try RecordReader(batch, maxDecompressedBytes: 1 << 26)
            while let record = try reader.next() { records.append(record) }
        }
        return records.filter { $0.offset.rawValue >= offset }
    }
}
