// Tests the transaction APIs, including their version-specific error codes.

import Basics
import Broker
import KafkaProtocol
import Testing

@Suite struct TransactionRequestTests {
    @Test func `AddOffsetsToTxn succeeds before any group exists`() throws {
        try withBroker(["offsets.topic.num.partitions": "1", "transaction.state.log.num.partitions": "1"]) { broker in
            let peer = try Peer(port: broker.port)
            let producer = try peer.initProducer("tx")
            let request = AddOffsetsToTxnRequest {
                $0.transactionalId = "tx"
                $0.producerId = producer.producerId
                $0.producerEpoch = producer.producerEpoch
                $0.groupId = "g"
            }
            #expect(try peer.call(request, version: 3).errorCode == .none)
        }
    }

    @Test func `TxnOffsetCommit returns a retriable error while the group coordinator loads`() throws {
        let settings = Peer.controllerSettings.merging(["min.insync.replicas": "2", "offsets.commit.timeout.ms": "100"])
        { $1 }
        try withBroker(settings) { broker in
            try broker.registerFakeBrokers([9])
            let controller = try Peer(port: broker.port)
            let peer = try Peer(port: broker.clientPort)
            _ = try peer.create("t", on: [1])
            _ = try peer.create("__consumer_offsets", on: [1, 9])
            // Broker 9 never fetches, so the first commit stays uncommitted.
            _ = try peer.commit("g", "t", 1)
            let epoch = try #require(broker.fakeBrokerEpochs[9])
            _ = try controller.brokerHeartbeat(9, epoch: epoch, stopping: true)
            // The log rejects the next commit. The coordinator then reloads, which cannot finish until the first one is
            // committed.
            var plain = OffsetCommitRequest { $0.groupId = "g" }
            plain.topics = [
                OffsetCommitRequest.OffsetCommitRequestTopic {
                    $0.name = "t"
                    $0.partitions = [OffsetCommitRequest.OffsetCommitRequestPartition { $0.committedOffset = 2 }]
                }
            ]
            let deadline = ContinuousClock.now + .seconds(30)
            while try peer.call(plain, version: 9).topics[0].partitions[0].errorCode != .coordinatorLoadInProgress {
                try #require(ContinuousClock.now < deadline, "the coordinator does not load")
            }
            let transactional = TxnOffsetCommitRequest {
                $0.transactionalId = "tx"
                $0.groupId = "g"
                $0.topics = [
                    TxnOffsetCommitRequest.TxnOffsetCommitRequestTopic {
                        $0.name = "t"
                        $0.partitions = [
                            TxnOffsetCommitRequest.TxnOffsetCommitRequestPartition { $0.committedOffset = 2 }
                        ]
                    }
                ]
            }
            let code = try peer.call(transactional, version: 3).topics[0].partitions[0].errorCode
            #expect(code == .coordinatorLoadInProgress)
        }
    }

    private func commit(
        _ topic: Uuid, of producer: InitProducerIdResponse, _ member: String = "", epoch: Int32 = -1
    ) -> TxnOffsetCommitRequest {
        TxnOffsetCommitRequest {
            $0.transactionalId = "tx"
            $0.groupId = "g"
            $0.producerId = producer.producerId
            $0.producerEpoch = producer.producerEpoch
            $0.generationIdOrMemberEpoch = epoch
            $0.memberId = member
            $0.topics = [
                TxnOffsetCommitRequest.TxnOffsetCommitRequestTopic {
                    $0.name = "t"
                    $0.topicId = topic
                    $0.partitions = [TxnOffsetCommitRequest.TxnOffsetCommitRequestPartition { $0.committedOffset = 2 }]
                }
            ]
        }
    }

    @Test func `TxnOffsetCommit before v6 reports a stale member epoch as ILLEGAL_GENERATION`() throws {
        try withBroker(["offsets.topic.num.partitions": "1", "transaction.state.log.num.partitions": "1"]) { broker in
            let peer = try Peer(port: broker.port)
            #expect(try peer.create("t") == .none)
            let topic = try peer.call(MetadataRequest { $0.topics = nil }, version: 12).topics.first { $0.name == "t" }
            _ = try peer.findCoordinator("g")
            let join = ConsumerGroupHeartbeatRequest {
                $0.groupId = "g"
                $0.memberId = "m"
                $0.rebalanceTimeoutMs = 60_000
                $0.subscribedTopicNames = ["t"]
                $0.topicPartitions = []
            }
            let joined = try peer.whenLoaded { () -> (ConsumerGroupHeartbeatResponse, ErrorCode) in
                let response = try peer.call(join, version: 1)
                return (response, response.errorCode)
            }
            let request = commit(
                try #require(topic).topicId, of: try peer.initProducer("tx"), joined.memberId ?? "m",
                epoch: joined.memberEpoch + 5
            )
            for (version, expected) in [(Int16(5), ErrorCode.illegalGeneration), (6, .staleMemberEpoch)] {
                #expect(try peer.call(request, version: version).topics[0].partitions[0].errorCode == expected)
            }
        }
    }

    @Test(arguments: [true, false])
    func `the partition verification setting also applies to offset commits`(isVerified: Bool) throws {
        let settings = [
            "offsets.topic.num.partitions": "1", "transaction.state.log.num.partitions": "1",
            "transaction.partition.verification.enable": "\(isVerified)",
        ]
        try withBroker(settings) { broker in
            let peer = try Peer(port: broker.port)
            #expect(try peer.create("t") == .none)
            _ = try peer.findCoordinator("g")
            let request = commit(.zero, of: try peer.initProducer("tx"))
            let code = try peer.whenLoaded { () -> (ErrorCode, ErrorCode) in
                let code = try peer.call(request, version: 3).topics[0].partitions[0].errorCode
                return (code, code)
            }
            // The producer never sent AddOffsetsToTxn.
            #expect(code == (isVerified ? .invalidTxnState : .none))
        }
    }

    private func addPartitionsRequest(_ topics: [String], of producer: InitProducerIdResponse)
        -> AddPartitionsToTxnRequest
    {
        AddPartitionsToTxnRequest {
            $0.v3AndBelowTransactionalId = "tx"
            $0.v3AndBelowProducerId = producer.producerId
            $0.v3AndBelowProducerEpoch = producer.producerEpoch
            $0.v3AndBelowTopics = topics.map { topic in
                AddPartitionsToTxnRequest.AddPartitionsToTxnTopic {
                    $0.name = topic
                    $0.partitions = [0]
                }
            }
        }
    }

    @Test func `a client cannot add an internal topic to its transaction`() throws {
        try withBroker(["transaction.state.log.num.partitions": "1"]) { broker in
            let peer = try Peer(port: broker.port)
            #expect(try peer.create("t") == .none)
            let request = addPartitionsRequest(["t", "__transaction_state"], of: try peer.initProducer("tx"))
            let results = try peer.call(request, version: 3).resultsByTopicV3AndBelow
            let codes = results.map { ($0.name, $0.resultsByPartition[0].partitionErrorCode) }
            #expect(codes.first { $0.0 == "t" }?.1 == .operationNotAttempted)
            #expect(codes.first { $0.0 == "__transaction_state" }?.1 == .topicAuthorizationFailed)
        }
    }

    @Test func `a transaction completes even if a partition does not support markers`() throws {
        let versions = ApiVersionsResponse(serving: [.apiVersions, .writeTxnMarkers, .alterClientQuotas])
        let node = try FakeVoter(versions, markerResult: .unsupportedVersion)
        try withBroker(Peer.controllerSettings) { broker in
            try broker.registerFakeBrokers([9], port: node.port)
            let peer = try Peer(port: broker.clientPort)
            _ = try peer.create("__transaction_state", on: [1])
            _ = try peer.create("t", on: [9])
            let producer = try peer.initProducer("tx")
            let added = try peer.call(addPartitionsRequest(["t"], of: producer), version: 3).resultsByTopicV3AndBelow
            #expect(added.first?.resultsByPartition.first?.partitionErrorCode == ErrorCode.none)
            let end = EndTxnRequest {
                $0.transactionalId = "tx"
                $0.producerId = producer.producerId
                $0.producerEpoch = producer.producerEpoch
                $0.committed = true
            }
            #expect(try peer.call(end, version: 3).errorCode == .none)
            let describe = DescribeTransactionsRequest { $0.transactionalIds = ["tx"] }
            let deadline = ContinuousClock.now + .seconds(30)
            while try peer.call(describe, version: 0).transactionStates.first?.transactionState != "CompleteCommit" {
                try #require(ContinuousClock.now < deadline, "the transaction does not end")
            }
        }
    }

    @Test func `ListTransactions applies all filters`() throws {
        try withBroker(["transaction.state.log.num.partitions": "1"]) { broker in
            let peer = try Peer(port: broker.port)
            let producers = try ["shop-2", "shop-1", "mail"].map { try peer.initProducer($0).producerId }
            func ids(_ fill: (inout ListTransactionsRequest) -> Void) throws -> [String] {
                var request = ListTransactionsRequest()
                fill(&request)
                return try peer.call(request, version: 2).transactionStates.map(\.transactionalId)
            }
            #expect(try ids { _ in } == ["mail", "shop-1", "shop-2"])
            #expect(try ids { $0.transactionalIdPattern = "shop-.*" } == ["shop-1", "shop-2"])
            #expect(
                try ids {
                    $0.transactionalIdPattern = "shop-.*"
                    $0.producerIdFilters = Array(producers[1...])
                } == ["shop-1"])
            #expect(try ids { $0.stateFilters = ["Ongoing"] }.isEmpty)
            let wrong = try peer.call(ListTransactionsRequest { $0.transactionalIdPattern = "(" }, version: 2)
            #expect(wrong.errorCode == .invalidRegularExpression)
        }
    }
}
