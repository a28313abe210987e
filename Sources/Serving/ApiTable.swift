// The APIs that a node serves, and the dispatch of requests to their handlers. ApiVersions, the names of metrics and
// Docs/protocol-support.md follow from the same table.

import Authorization
import Bytes
import Coordinators
import Delays
import Metadata
import Monitoring
import Shares
package import WireProtocol

package final class ApiTable: Sendable {
    /// All served APIs, sorted by key.
    let all: [Api]
    private let byNumber: [Api?]
    /// Apart from the rows, which have references to count.
    private let traitsByNumber: [Api.Traits]

    /// The APIs of clients' records, groups, share groups and transactions, those between nodes, and `others`.
    package init(adding others: [Api]) {
        all = (ApiTable.own + others).sorted { $0.key.rawValue < $1.key.rawValue }
        var table: [Api?] = []
        for api in all {
            while table.count <= Int(api.key.rawValue) { table.append(nil) }
            table[Int(api.key.rawValue)] = api
        }
        byNumber = table
        traitsByNumber = table.map { $0?.traits ?? Api.Traits() }
    }

    package subscript(key: ApiKey) -> Api? {
        let number = Int(key.rawValue)
        return number < byNumber.count ? byNumber[number] : nil
    }

    /// An API that is not served has the defaults.
    func traits(of key: ApiKey) -> Api.Traits {
        let number = Int(key.rawValue)
        return number < traitsByNumber.count ? traitsByNumber[number] : Api.Traits()
    }

    /// The APIs that listeners of `kind` serve.
    package func served(on kind: ListenerKinds) -> [Api] { all.filter { $0.key.listeners.contains(kind) } }

    /// Decodes a request and runs its handler. `reader` is behind the request header.
    func handle(_ reader: inout ByteReader, _ call: Call) {
        let (key, version) = (call.context.apiKey, call.version)
        guard let api = self[key], key.listeners.contains(call.context.origin.kind) else {
            return call.fail("the listener does not serve \(key)")
        }
        guard api.versions.contains(version) else {
            // Only ApiVersions has a response that every client can read (KIP-511).
            return key == .apiVersions
                ? ApiVersionsHandler.rejectVersion(call) : call.fail("unsupported version \(version) of \(key)")
        }
        guard reader.remaining <= api.bytesMax else {
            return call.failAsTooLong("of \(reader.remaining) bytes, and such requests have at most \(api.bytesMax)")
        }
        reader.elementsLeft = api.elementsMax
        call.shard.counters.count(key)
        call.startWork()
        defer { call.stopWork() }
        do {
            try api.handle(&reader, call)
        } catch {
            guard error.reason != .tooManyElements else { return call.failAsTooLong("with more than \(api.elementsMax) parts") }
            call.fail("a malformed request: \(key) version \(version): \(error)")
        }
    }

    private static let own: [Api] = [
        // A producer sends the next batches before it has the response to the last ones.
        Api(
            ProduceRequest.self, kind: .produce, beside: .sameApi, length: .any, announcedMin: 0,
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
        Api(MetadataRequest.self, kind: .metadata, length: .long, MetadataHandler.handle),
        Api(OffsetCommitRequest.self, kind: .commit, beside: .membership, length: .long, OffsetCommitHandler.handle),
        Api(OffsetFetchRequest.self, kind: .commit, length: .long, OffsetFetchHandler.handle),
        Api(FindCoordinatorRequest.self, kind: .metadata, FindCoordinatorHandler.handle),
        Api(JoinGroupRequest.self, kind: .group, length: .any, JoinGroupHandler.handle),
        Api(HeartbeatRequest.self, kind: .group, beside: .membership, HeartbeatHandler.handle),
        Api(LeaveGroupRequest.self, kind: .group, LeaveGroupHandler.handle),
        Api(SyncGroupRequest.self, kind: .group, length: .any, SyncGroupHandler.handle),
        Api(DescribeGroupsRequest.self, DescribeGroupsHandler.handle),
        Api(ListGroupsRequest.self, ListGroupsHandler.handle),
        Api(OffsetDeleteRequest.self, kind: .commit, OffsetDeleteHandler.handle),
        Api(ApiVersionsRequest.self, kind: .metadata, ApiVersionsHandler.handle),
        Api(SaslHandshakeRequest.self, LoginsHandler.handshake),
        Api(SaslAuthenticateRequest.self, LoginsHandler.authenticate),
        Api(InitProducerIdRequest.self, kind: .metadata, upTo: InitProducerIdHandler.latestVersion, InitProducerIdHandler.handle),
        Api(AddPartitionsToTxnRequest.self, beside: .anything, AddPartitionsHandler.handle),
        Api(AddOffsetsToTxnRequest.self, AddOffsetsHandler.handle),
        Api(EndTxnRequest.self, EndTransactionHandler.handle),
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
        Api(StreamsGroupHeartbeatRequest.self, kind: .group, beside: .membership, StreamsGroupHeartbeatHandler.handle),
        Api(StreamsGroupDescribeRequest.self, StreamsGroupDescribeHandler.handle),
        Api(StreamsGroupTopologyDescriptionUpdateRequest.self, kind: .group, TopologyDescriptionHandler.handle),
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

extension Call {
    fileprivate func failAsTooLong(_ size: String) {
        fail("a \(context.apiKey) request \(size): name fewer topics, partitions or other things at once")
    }
}
