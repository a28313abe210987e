// Tests that pipelined requests on one connection take effect in order.

import Basics
import Bytes
import KafkaProtocol
import Records
import Testing

@Suite struct RequestOrderTests {
    private static func offsets(_ topic: String, _ timestamp: Int64) -> ListOffsetsRequest {
        ListOffsetsRequest {
            $0.replicaId = -1
            $0.topics = [
                ListOffsetsRequest.ListOffsetsTopic {
                    $0.name = topic
                    $0.partitions = [ListOffsetsRequest.ListOffsetsPartition { $0.timestamp = timestamp }]
                }
            ]
        }
    }

    private static func fetch(_ topic: String, from offset: Int64, maxWait: Int32 = 0) -> FetchRequest {
        FetchRequest {
            $0.replicaId = -1
            $0.maxWaitMs = maxWait
            $0.minBytes = 1
            $0.maxBytes = 1 << 20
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
    }

    @Test func `a fetch sent after a produce sees its records`() throws {
        try withBroker { broker in
            let peer = try Peer(port: broker.port)
            try peer.create("t", ["flush.messages": "1"])
            let records = try batch()
            for round in Int64(0)..<50 {
                peer.send(Peer.produceRequest(records, to: "t"), version: 9)
                peer.send(Self.offsets("t", -1), version: 7)
                peer.send(Self.fetch("t", from: 3 * round), version: 11)
                #expect(try peer.receiveProduceResult().baseOffset == 3 * round)
                let listed = try peer.receiveResponse(to: ListOffsetsRequest.self, version: 7).topics[0].partitions[0]
                #expect(listed.offset == 3 * round + 3)
                let fetched = try peer.receiveResponse(to: FetchRequest.self, version: 11).responses[0].partitions[0]
                #expect(fetched.records.count == records.count && fetched.highWatermark == 3 * round + 3)
            }
        }
    }

    @Test func `a request sent after DeleteRecords sees the new log start offset`() throws {
        try withBroker { broker in
            let peer = try Peer(port: broker.port)
            try peer.create("t")
            for end in Int64(1)...20 {
                _ = try peer.produce(batch(count: 1), to: "t")
                let deletion = DeleteRecordsRequest {
                    $0.timeoutMs = 10_000
                    $0.topics = [
                        DeleteRecordsRequest.DeleteRecordsTopic {
                            $0.name = "t"
                            $0.partitions = [DeleteRecordsRequest.DeleteRecordsPartition { $0.offset = end }]
                        }
                    ]
                }
                peer.send(deletion, version: 2)
                peer.send(Self.offsets("t", -2), version: 7)
                _ = try peer.receiveResponse(to: DeleteRecordsRequest.self, version: 2)
                #expect(
                    try peer.receiveResponse(to: ListOffsetsRequest.self, version: 7).topics[0].partitions[0].offset
                        == end)
            }
        }
    }

    @Test func `a Metadata request sent after CreateTopics sees the new topic`() throws {
        try withBroker(["auto.create.topics.enable": "false"]) { broker in
            let peer = try Peer(port: broker.port)
            for number in 0..<10 {
                peer.send(Peer.createTopicsRequest(of: "t\(number)", on: [1]), version: 7)
                peer.send(MetadataRequest { $0.topics = nil }, version: 9)
                #expect(try peer.receiveResponse(to: CreateTopicsRequest.self, version: 7).topics[0].errorCode == .none)
                #expect(try peer.receiveResponse(to: MetadataRequest.self, version: 9).topics.count == number + 1)
            }
        }
    }

    /// The first batches wait until the coordinator has registered the transaction. Later batches must not overtake
    /// them, because clients abort a transaction on an out-of-order error.
    @Test func `transactional batches are appended in send order`() throws {
        let settings = ["transaction.state.log.replication.factor": "1", "transaction.state.log.min.isr": "1"]
        try withBroker(settings) { broker in
            let peer = try Peer(port: broker.port)
            try peer.create("t")
            let first = try peer.initProducer("id")
            var producer = (id: first.producerId, epoch: first.producerEpoch)
            for _ in 0..<20 {
                for sequence in Int32(0)..<30 {
                    let records = try batch(count: 1) {
                        $0.isTransactional = true
                        $0.producerId = producer.id
                        $0.producerEpoch = producer.epoch
                        $0.baseSequence = sequence
                    }
                    var request = Peer.produceRequest(records, to: "t")
                    request.transactionalId = "id"
                    peer.send(request, version: 12)
                }
                for _ in 0..<30 { #expect(try peer.receiveProduceResult(version: 12).errorCode == .none) }
                let ended = try peer.call(
                    EndTxnRequest {
                        $0.transactionalId = "id"
                        $0.producerId = producer.id
                        $0.producerEpoch = producer.epoch
                        $0.committed = true
                    }, version: 5)
                producer = (ended.producerId, ended.producerEpoch)
            }
        }
    }

    @Test func `a produce is appended while an earlier one waits for replication`() throws {
        try withBroker(Peer.controllerSettings) { broker in
            let controller = try Peer(port: broker.ports[0])
            let epoch = try controller.register(9).brokerEpoch
            #expect(try !controller.brokerHeartbeat(9, epoch: epoch).isFenced)
            let peer = try Peer(port: broker.ports[1])
            _ = try peer.create("followed", on: [1, 9])
            _ = try peer.create("alone", on: [1])
            // Broker 9 never fetches, so the first produce waits until it times out or broker 9 leaves the ISR.
            var blocked = Peer.produceRequest(try batch(), to: "followed")
            blocked.timeoutMs = 100
            peer.send(blocked, version: 9)
            #expect(try peer.receiveProduceResult().errorCode == .requestTimedOut)
            blocked.timeoutMs = 3_600_000
            peer.send(blocked, version: 9)
            peer.send(Peer.produceRequest(try batch(), to: "alone"), version: 9)
            let reader = try Peer(port: broker.ports[1])
            let found = try reader.call(Self.fetch("alone", from: 0, maxWait: 60_000), version: 11)
            #expect(found.responses[0].partitions[0].records.count > 0)
            let uncommitted = try reader.call(Self.fetch("followed", from: 0, maxWait: 0), version: 11)
            #expect(uncommitted.responses[0].partitions[0].highWatermark == 0)
            _ = try controller.brokerHeartbeat(9, epoch: epoch, stopping: true)
            #expect(try peer.receiveProduceResult().baseOffset > 0)
            #expect(try peer.receiveProduceResult().baseOffset == 0)
        }
    }
}
