// The APIs of records, groups and transactions, and those between nodes. `Administration` has the other rows of the table.

import Bytes
import Coordinators
import Delays
import Monitoring
import Shares
import WireProtocol

extension ApiTable {
    static let serving: [Api] = [
        // A producer sends the next batches before it has the response to the last ones.
        Api(
            ProduceRequest.self, kind: .produce, beside: .sameApi, length: .any, announcedMin: 0,
            remark: "announced from 0 on, as Kafka does for old clients",
            usualForm: ProduceHandler.handleSingle, ProduceHandler.handle),
        Api(FetchRequest.self, kind: .fetch, beside: .sameApi, length: .long, usualForm: FetchHandler.handleSingle) {
            request, call in
            if call.context.origin.isForControllers {
                QuorumHandler.handle(request, call)
            } else {
                FetchHandler.handle(request, call)
            }
        },
        Api(VoteRequest.self, kind: .node, QuorumHandler.handle),
        Api(BeginQuorumEpochRequest.self, kind: .node, QuorumHandler.handle),
        Api(EndQuorumEpochRequest.self, kind: .node, QuorumHandler.handle),
        Api(FetchSnapshotRequest.self, kind: .node, QuorumHandler.handle),
        Api(UpdateRaftVoterRequest.self, kind: .node, beside: .nothing, ControllerHandler.handle),
        Api(EnvelopeRequest.self, kind: .node, length: .any, ControllerHandler.handle),
        Api(BrokerRegistrationRequest.self, kind: .node, ControllerHandler.handle),
        Api(BrokerHeartbeatRequest.self, kind: .node, ControllerHandler.handleHeartbeat),
        Api(ControllerRegistrationRequest.self, kind: .node, ControllerHandler.handle),
        Api(AllocateProducerIdsRequest.self, kind: .node, ControllerHandler.handle),
        Api(AssignReplicasToDirsRequest.self, kind: .node, ControllerHandler.handle),
        Api(ListOffsetsRequest.self, kind: .metadata, length: .long, ListOffsetsHandler.handle),
        Api(
            MetadataRequest.self, kind: .metadata, length: .long,
            remark: "always names the broker that responds: librdkafka forgets the brokers that are not named",
            MetadataHandler.handle),
        Api(OffsetCommitRequest.self, kind: .commit, beside: .membership, length: .long, OffsetCommitHandler.handle),
        Api(
            OffsetFetchRequest.self, kind: .commit, length: .long,
            remark: "a former coordinator responds NOT_COORDINATOR, since version 9 with UNSTABLE_OFFSET_COMMIT for each partition:"
                + " librdkafka asks again only then",
            OffsetFetchHandler.handle),
        Api(FindCoordinatorRequest.self, kind: .metadata, FindCoordinatorHandler.handle),
        Api(
            JoinGroupRequest.self, kind: .group, length: .any,
            remark: "at most 100 protocols, since the coordinator compares those of all members",
            JoinGroupHandler.handle),
        Api(HeartbeatRequest.self, kind: .group, beside: .membership, HeartbeatHandler.handle),
        Api(LeaveGroupRequest.self, kind: .group, LeaveGroupHandler.handle),
        Api(SyncGroupRequest.self, kind: .group, length: .any, SyncGroupHandler.handle),
        Api(DescribeGroupsRequest.self, DescribeGroupsHandler.handle),
        Api(ListGroupsRequest.self, ListGroupsHandler.handle),
        Api(OffsetDeleteRequest.self, kind: .commit, OffsetDeleteHandler.handle),
        Api(ApiVersionsRequest.self, kind: .metadata, ApiVersionsHandler.handle),
        Api(SaslHandshakeRequest.self, LoginsHandler.handshake),
        Api(SaslAuthenticateRequest.self, LoginsHandler.authenticate),
        Api(
            InitProducerIdRequest.self, kind: .metadata, upTo: InitProducerIdHandler.latestVersion,
            remark:
                "no two-phase commits (KIP-939); a producer with an older epoch is refused, where Kafka aborts the transaction of its"
                + " successor: a replaced producer must not harm that one",
            InitProducerIdHandler.handle),
        Api(
            AddPartitionsToTxnRequest.self, beside: .anything,
            remark: "new partitions wait up to 100 ms for the end of the last transaction",
            AddPartitionsHandler.handle),
        Api(AddOffsetsToTxnRequest.self, AddOffsetsHandler.handle),
        Api(
            EndTxnRequest.self,
            remark:
                "a commit after a timeout gets PRODUCER_FENCED, from which Kafka Streams recovers (KAFKA-20785); earlier releases of Kafka"
                + " respond INVALID_TXN_STATE",
            EndTransactionHandler.handle),
        Api(TxnOffsetCommitRequest.self, kind: .commit, length: .long, TransactionalOffsetsHandler.handle),
        Api(WriteTxnMarkersRequest.self, kind: .node) { request, call in
            call.waitsForOthers()
            call.shard.transactions.markerWriter.write(request) { call.answer($0) }
        },
        Api(ListTransactionsRequest.self, ListTransactionsHandler.handle),
        Api(DescribeTransactionsRequest.self, DescribeTransactionsHandler.handle),
        Api(OffsetForLeaderEpochRequest.self, kind: .metadata, length: .long, OffsetForLeaderEpochHandler.handle),
        Api(ConsumerGroupHeartbeatRequest.self, kind: .group, beside: .membership, ConsumerGroupHeartbeatHandler.handle),
        Api(ConsumerGroupDescribeRequest.self, ConsumerGroupDescribeHandler.handle),
        Api(
            StreamsGroupHeartbeatRequest.self, kind: .group, beside: .membership,
            remark: "a member that reports other tasks than it should have gets them again; Kafka sends them only once",
            StreamsGroupHeartbeatHandler.handle),
        Api(StreamsGroupDescribeRequest.self, StreamsGroupDescribeHandler.handle),
        Api(
            StreamsGroupTopologyDescriptionUpdateRequest.self, kind: .group,
            remark: "UNSUPPORTED_VERSION, as in Kafka without a plug-in that keeps descriptions",
            TopologyDescriptionHandler.handle),
        Api(AlterPartitionRequest.self, kind: .node, ControllerHandler.handle),
        Api(DeleteGroupsRequest.self, DeleteGroupsHandler.handle),
        Api(ShareFetchRequest.self, kind: .fetch, length: .long, ShareFetchHandler.handle),
        Api(ShareAcknowledgeRequest.self, kind: .commit, length: .long, ShareAcknowledgeHandler.handle),
        Api(ShareGroupHeartbeatRequest.self, kind: .group, ShareGroupHeartbeatHandler.handle),
        Api(ShareGroupDescribeRequest.self, ShareGroupDescribeHandler.handle),
        Api(DescribeShareGroupOffsetsRequest.self, DescribeShareOffsetsHandler.handle),
        Api(AlterShareGroupOffsetsRequest.self, AlterShareOffsetsHandler.handle),
        Api(DeleteShareGroupOffsetsRequest.self, DeleteShareOffsetsHandler.handle),
        Api(InitializeShareGroupStateRequest.self, kind: .node, askStateCoordinators),
        Api(ReadShareGroupStateRequest.self, kind: .node, askStateCoordinators),
        Api(WriteShareGroupStateRequest.self, kind: .node, length: .any) { request, call in
            guard !request.mail.isEmpty || !request.delays.isEmpty else { return askStateCoordinators(request, call) }
            call.waitsForOthers()
            if let asked = DelayRequest(request.delays) {
                return call.shard.delays.receive(asked, within: .seconds(4)) { reply in
                    call.answer(WriteShareGroupStateResponse { $0.delays = reply.rawValue })
                }
            }
            call.shard.shares.receive(mail: request.mail) { receipt in
                call.answer(WriteShareGroupStateResponse { $0.receipt = receipt })
            }
        },
        Api(DeleteShareGroupStateRequest.self, kind: .node, askStateCoordinators),
        Api(ReadShareGroupStateSummaryRequest.self, kind: .node, askStateCoordinators),
    ]

    private static func askStateCoordinators(_ request: some ShareStateRequest, _ call: Call) {
        call.waitsForOthers()
        call.shard.shares.coordinators.ask(request) { call.answer($0) }
    }
}
