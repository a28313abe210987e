// Recreates the state that admin tools, producers and other nodes had set up before a standalone recorded request.
// Group state is handled separately.

import Acl
import Basics
import Bytes
import KafkaProtocol
import Raft
import Records

extension ReplayFixture {
    /// Creates the non-group state that `exchange` needs. Any fetch session is opened on `connection`, the connection
    /// that will replay the request.
    mutating func makeState(for exchange: RecordedExchange, connection: Peer) throws {
        try changeLeaders(for: exchange)
        switch exchange.key {
        case .fetch: try openSession(for: exchange, on: connection)
        case .describeProducers:
            for topic in try exchange.response(DescribeProducersResponse.self).topics {
                for partition in topic.partitions where !partition.activeProducers.isEmpty {
                    try produce(to: topic.name, partition.partitionIndex)
                }
            }
        case .describeQuorum:
            let response = try exchange.response(DescribeQuorumResponse.self)
            let observers = response.topics.flatMap(\.partitions).flatMap(\.observers)
            if !observers.isEmpty { try observer().catchUp() }
        case .listPartitionReassignments:
            for topic in try exchange.response(ListPartitionReassignmentsResponse.self).topics {
                try startReassignment(topic.name)
            }
        case .alterPartitionReassignments where exchange.errors == [0]:
            // A reassignment must be in progress for the request to cancel it.
            for topic in try exchange.request(AlterPartitionReassignmentsRequest.self).topics
            where topic.partitions.contains(where: { $0.replicas == nil }) {
                try startReassignment(topic.name)
            }
        case .listConfigResources: try configureMetrics(exchange)
        case .describeAcls: try replaceAcls(AclBinding.rules(try exchange.response(DescribeAclsResponse.self)))
        case .deleteAcls: try replaceAcls(AclBinding.rules(try exchange.response(DeleteAclsResponse.self)))
        case .describeClientQuotas:
            try makeQuotas(try exchange.response(DescribeClientQuotasResponse.self).entries ?? [])
        case .unregisterBroker where exchange.errors == [0]:
            _ = try controller.register(try exchange.request(UnregisterBrokerRequest.self).brokerId, in: broker.cluster)
        case .unregisterController where exchange.errors == [0]:
            let id = try exchange.request(UnregisterControllerRequest.self).controllerId
            _ = try controller.call(ControllerRegistrationRequest { $0.controllerId = id }, version: 0)
        default: break
        }
    }

    /// Replaces all ACLs with `rules`.
    private func replaceAcls(_ rules: [AclBinding]) throws {
        try peer.deleteAllAcls()
        try peer.allow(rules)
    }

    private var controller: Peer {
        get throws { try Peer(port: broker.port) }
    }

    private func observer() throws -> QuorumFollower {
        QuorumFollower(ReplicaKey(id: NodeId(4), directory: Uuid(high: 4, low: 4)), try controller)
    }

    /// Opens the fetch session that the recorded request continues, and advances it to the request's epoch. Partitions
    /// in the recorded response are fetched from the start of the log.
    private mutating func openSession(for exchange: RecordedExchange, on peer: Peer) throws {
        let request = try exchange.request(FetchRequest.self)
        let response = try exchange.response(FetchResponse.self)
        guard request.sessionId != 0, response.errorCode != .fetchSessionIdNotFound else { return }
        var first = request
        first.sessionId = 0
        first.sessionEpoch = 0
        first.maxWaitMs = 0
        first.forgottenTopicsData = []
        let end = Int64(RequestRewriter.initialRecordCount)
        var known = response.responses.map { ($0.topic, $0.topicId, $0.partitions.map(\.partitionIndex), Int64(0)) }
        known += request.forgottenTopicsData.map { ($0.topic, $0.topicId, $0.partitions, end) }
        if known.isEmpty { known = request.topics.map { ($0.topic, $0.topicId, $0.partitions.map(\.partition), end) } }
        first.topics = known.map { topic, id, partitions, offset in
            FetchRequest.FetchTopic {
                $0.topic = topic
                $0.topicId = rewriter.ids.first { $0.there == id }?.here ?? id
                $0.partitions = partitions.map { index in
                    FetchRequest.FetchPartition {
                        $0.partition = index
                        $0.fetchOffset = offset
                        $0.partitionMaxBytes = 1 << 20
                    }
                }
            }
        }
        let opened = try peer.call(first, version: exchange.requestFrame.version)
        rewriter.mapFetchSession(request.sessionId, as: opened.sessionId)
        guard response.errorCode != .invalidFetchSessionEpoch, request.sessionEpoch > 1 else { return }
        for epoch in 1..<request.sessionEpoch {
            first.sessionId = opened.sessionId
            first.sessionEpoch = epoch
            first.topics = []
            _ = try peer.call(first, version: exchange.requestFrame.version)
        }
    }

    private func produce(to topic: String, _ index: Int32) throws {
        let records = try batch { builder in
            builder.producerId = 4242
            builder.producerEpoch = 0
            builder.baseSequence = 0
        }
        var request = Peer.produceRequest(records, to: topic)
        request.topicData[0].partitionData[0].index = index
        _ = try peer.call(request, version: 9)
    }

    /// Starts a reassignment that stays in progress because the target broker never fetches.
    private func startReassignment(_ topic: String) throws {
        _ = try peer.call(DeleteTopicsRequest { $0.topicNames = [topic] }, version: 4)
        try createTopic(topic, [[1, 4]])
        try peer.reassign(topic, to: [1, 3])
    }

    private func configureMetrics(_ exchange: RecordedExchange) throws {
        for resource in try exchange.response(ListConfigResourcesResponse.self).configResources
        where resource.resourceType == 16 {
            let request = IncrementalAlterConfigsRequest {
                $0.resources = [
                    IncrementalAlterConfigsRequest.AlterConfigsResource {
                        $0.resourceType = 16
                        $0.resourceName = resource.resourceName
                        $0.configs = [
                            IncrementalAlterConfigsRequest.AlterableConfig {
                                $0.name = "interval.ms"
                                $0.value = "1000"
                            }
                        ]
                    }
                ]
            }
            _ = try peer.call(request, version: 1)
        }
    }
}
