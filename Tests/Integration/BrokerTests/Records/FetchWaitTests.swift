// Tests that a fetch waits until `min_bytes` are available across all its partitions, and how it is answered.

import Basics
import Bytes
import KafkaProtocol
import Testing

@Suite struct FetchWaitTests {
    private static let partitions: Range<Int32> = 0..<3

    /// A fetch of all partitions from their start, with a maximum wait of one minute.
    private static func fetch(_ topic: String, _ partitions: Range<Int32>, minBytes: Int) -> FetchRequest {
        FetchRequest {
            $0.replicaId = -1
            $0.maxWaitMs = 60_000
            $0.minBytes = Int32(minBytes)
            $0.topics = [
                FetchRequest.FetchTopic {
                    $0.topic = topic
                    $0.partitions = partitions.map { index in
                        FetchRequest.FetchPartition {
                            $0.partition = index
                            $0.partitionMaxBytes = 1 << 20
                        }
                    }
                }
            ]
        }
    }

    @Test func `a response for several topics has the encoding that the schema defines`() throws {
        try withBroker { broker in
            let peer = try Peer(port: broker.port)
            let records = try batch()
            var request = FetchRequest { $0.replicaId = -1 }
            for name in ["a", "b"] {
                var topic = Self.fetch(name, Self.partitions, minBytes: 0).topics[0]
                topic.topicId = try peer.create(name, on: [1], partitions: 3)
                request.topics.append(topic)
                _ = try peer.produce(records, to: name)
            }
            for version in FetchRequest.versions {
                for isolationLevel: Int8 in [0, 1] {
                    request.isolationLevel = isolationLevel
                    let body = try peer.exchange(request, version: version).dropFirst(version >= 12 ? 5 : 4)
                    let response = try FetchResponse(decoding: body, version: version)
                    #expect(response.encoded(version: version) == body)
                    #expect(response.responses.count == 2)
                    for partitions in response.responses.map(\.partitions) {
                        #expect(partitions.map(\.partitionIndex) == [0, 1, 2])
                        #expect(partitions.map(\.records.count) == [records.count, 0, 0])
                        #expect(partitions.map(\.lastStableOffset) == [3, 0, 0])
                        #expect(partitions.allSatisfy { $0.abortedTransactions == (isolationLevel == 1 ? [] : nil) })
                    }
                }
            }
        }
    }

    @Test func `a fetch completes when its partitions together reach minBytes`()
        throws
    {
        try withBroker { broker in
            let reader = try Peer(port: broker.port)
            let probe = try Peer(port: broker.port)
            let writer = try Peer(port: broker.port)
            try writer.create("t", partitions: 3)
            let records = try batch()
            reader.send(Self.fetch("t", Self.partitions, minBytes: 3 * records.count), version: 11)
            for index in Self.partitions {
                // When this single-partition fetch completes, the append has also woken the main fetch, which must keep
                // waiting.
                probe.send(Self.fetch("t", index..<index + 1, minBytes: 1), version: 11)
                var request = Peer.produceRequest(records, to: "t")
                request.topicData[0].partitionData[0].index = index
                let produced = try writer.call(request, version: 9)
                #expect(produced.responses[0].partitionResponses[0].errorCode == .none)
                let probeResponse = try probe.receiveResponse(to: FetchRequest.self, version: 11)
                #expect(probeResponse.responses[0].partitions[0].records.count == records.count)
            }
            let response = try reader.receiveResponse(to: FetchRequest.self, version: 11)
            #expect(response.responses[0].partitions.map(\.partitionIndex) == Array(Self.partitions))
            #expect(response.responses[0].partitions.map(\.records.count) == Self.partitions.map { _ in records.count })
        }
    }
}
