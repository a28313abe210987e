// Tests fetch size limits: a response contains only whole batches, and at least one even if it exceeds the limit
// (KIP-74).

import Bytes
import KafkaProtocol
import Testing

@Suite struct FetchSizeTests {
    @Test(arguments: [1, 100, 150, 199, 200, 250])
    func `the first batch may exceed maxBytes, and later batches must fit completely`(
        percent: Int
    ) throws {
        try withBroker { broker in
            let peer = try Peer(port: broker.port)
            try peer.create("t", partitions: 3)
            let records = try batch()
            for index: Int32 in 1...2 {
                var request = Peer.produceRequest(records, to: "t")
                request.topicData[0].partitionData[0].index = index
                let produced = try peer.call(request, version: 9)
                #expect(produced.responses[0].partitionResponses[0].errorCode == .none)
            }
            let fetch = FetchRequest {
                $0.replicaId = -1
                $0.maxWaitMs = 60_000
                // The response can be smaller than the minimum, so bytes that do not fit must also count toward it.
                $0.minBytes = Int32(records.count * min(percent, 200) / 100)
                $0.maxBytes = Int32(records.count * percent / 100)
                $0.topics = [
                    FetchRequest.FetchTopic {
                        $0.topic = "t"
                        $0.partitions = (Int32(0)..<3).map { index in
                            FetchRequest.FetchPartition {
                                $0.partition = index
                                $0.partitionMaxBytes = 1 << 20
                            }
                        }
                    }
                ]
            }
            let response = try peer.call(fetch, version: 11)
            let sizes = response.responses[0].partitions.map(\.records.count)
            #expect(sizes == [0, records.count, percent >= 200 ? records.count : 0])
        }
    }
}
