// The APIs that a node serves, and the dispatch of requests to their handlers. ApiVersions, the names of metrics and
// Docs/protocol-support.md follow from the same table.

package import Authorization
package import Bytes
internal import Metadata
internal import Monitoring
package import WireProtocol

extension ApiKey {
    /// The longest request. The event loop decodes and handles a request at once, and others wait. So those that are made of names and
    /// numbers are limited.
    fileprivate var bytesMax: Int {
        switch self {
        // They carry records, or what members and clients write for each other.
        case .produce, .joinGroup, .syncGroup, .envelope, .pushTelemetry: .max
        case .fetch, .metadata, .listOffsets, .offsetFetch, .offsetCommit, .txnOffsetCommit, .offsetForLeaderEpoch, .deleteRecords,
            .describeConfigs, .describeLogDirs, .shareFetch, .shareAcknowledge:
            8 << 20
        // Other nodes send them.
        case .writeTxnMarkers, .initializeShareGroupState, .readShareGroupState, .writeShareGroupState, .deleteShareGroupState,
            .readShareGroupStateSummary:
            8 << 20
        default: listeners.contains(.broker) ? 1 << 20 : 8 << 20
        }
    }

    /// The most elements in all lists of a request together: topics, partitions, members. Controllers get the replicas of whole brokers.
    fileprivate var elementsMax: Int { listeners.contains(.broker) ? 200_000 : .max }
}

/// An API with the versions that this broker serves.
package struct Api: Sendable {
    package let key: ApiKey
    package let versions: ClosedRange<Int16>
    /// The lowest version that ApiVersions announces. For Produce it is below `versions`: librdkafka compresses nothing unless
    /// the broker announces version 0.
    let announcedMin: Int16
    fileprivate let bytesMax: Int
    fileprivate let elementsMax: Int
    fileprivate let handle: @Sendable (inout ByteReader, Call) throws(DecodeError) -> Void

    /// `isForwarded`: a broker forwards the request, and the active controller checks the rights of the client. `usualForm` handles the most
    /// frequent form of the request before it is decoded; for any other form it does nothing and returns false.
    package init<Request: GuardedRequest>(
        _ type: Request.Type, upTo latest: Int16? = nil, announcedMin: Int16? = nil, isForwarded: Bool = false,
        usualForm: (@Sendable (ByteReader, Call) -> Bool)? = nil,
        _ handler: @escaping @Sendable (Request, Call) -> Void
    ) {
        key = Request.apiKey
        versions = Request.versions.lowerBound...(latest ?? Request.versions.upperBound)
        self.announcedMin = announcedMin ?? Request.versions.lowerBound
        (bytesMax, elementsMax) = (key.bytesMax, key.elementsMax)
        handle = { (reader, call) throws(DecodeError) in
            if let usualForm, usualForm(reader, call) { return }
            let request = try Request(checking: &reader, version: call.version)
            guard let access = call.access, !isForwarded || call.context.origin.kind == .controller else {
                return handler(request, call)
            }
            call.restrict(request, to: access, handler)
        }
    }
}

package struct ApiTable: Sendable {
    /// All served APIs, sorted by key.
    let all: [Api]
    private let byNumber: [Api?]

    /// The APIs of clients' records, groups and transactions, those between nodes, and `others`.
    package init(adding others: [Api]) {
        all = (ApiTable.own + others).sorted { $0.key.rawValue < $1.key.rawValue }
        var table: [Api?] = []
        for api in all {
            while table.count <= Int(api.key.rawValue) { table.append(nil) }
            table[Int(api.key.rawValue)] = api
        }
        byNumber = table
    }

    package subscript(key: ApiKey) -> Api? {
        let number = Int(key.rawValue)
        return number < byNumber.count ? byNumber[number] : nil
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
        Api(ProduceRequest.self, announcedMin: 0, usualForm: ProduceOperation.startSingle, ProduceOperation.start),
        Api(FetchRequest.self) { request, call in
            if call.context.origin.kind == .controller {
                QuorumHandler.handle(request, call)
            } else {
                FetchOperation.start(request, call)
            }
        },
        Api(VoteRequest.self, QuorumHandler.handle),
        Api(BeginQuorumEpochRequest.self, QuorumHandler.handle),
        Api(EndQuorumEpochRequest.self, QuorumHandler.handle),
        Api(FetchSnapshotRequest.self, QuorumHandler.handle),
        Api(UpdateRaftVoterRequest.self, ControllerHandler.handle),
        Api(EnvelopeRequest.self, ControllerHandler.handle),
        Api(BrokerRegistrationRequest.self, ControllerHandler.handle),
        Api(BrokerHeartbeatRequest.self, ControllerHandler.handleHeartbeat),
        Api(ControllerRegistrationRequest.self, ControllerHandler.handle),
        Api(AllocateProducerIdsRequest.self, ControllerHandler.handle),
        Api(AssignReplicasToDirsRequest.self, ControllerHandler.handle),
        Api(ListOffsetsRequest.self, ListOffsetsHandler.handle),
        Api(MetadataRequest.self, MetadataHandler.handle),
        Api(OffsetCommitRequest.self, OffsetCommitHandler.handle),
        Api(OffsetFetchRequest.self, OffsetFetchHandler.handle),
        Api(FindCoordinatorRequest.self, FindCoordinatorHandler.handle),
        Api(JoinGroupRequest.self, JoinGroupHandler.handle),
        Api(HeartbeatRequest.self, HeartbeatHandler.handle),
        Api(LeaveGroupRequest.self, LeaveGroupHandler.handle),
        Api(SyncGroupRequest.self, SyncGroupHandler.handle),
        Api(DescribeGroupsRequest.self, DescribeGroupsHandler.handle),
        Api(ListGroupsRequest.self, ListGroupsHandler.handle),
        Api(OffsetDeleteRequest.self, OffsetDeleteHandler.handle),
        Api(ApiVersionsRequest.self, ApiVersionsHandler.handle),
        Api(SaslHandshakeRequest.self, LoginsHandler.handshake),
        Api(SaslAuthenticateRequest.self, LoginsHandler.authenticate),
        Api(InitProducerIdRequest.self, upTo: InitProducerIdHandler.latestVersion, InitProducerIdHandler.handle),
        Api(AddPartitionsToTxnRequest.self, AddPartitionsHandler.handle),
        Api(AddOffsetsToTxnRequest.self, AddOffsetsHandler.handle),
        Api(EndTxnRequest.self, EndTransactionHandler.handle),
        Api(TxnOffsetCommitRequest.self, TransactionalOffsetsHandler.handle),
        Api(WriteTxnMarkersRequest.self, WriteMarkersHandler.handle),
        Api(ListTransactionsRequest.self, ListTransactionsHandler.handle),
        Api(DescribeTransactionsRequest.self, DescribeTransactionsHandler.handle),
        Api(OffsetForLeaderEpochRequest.self, OffsetForLeaderEpochHandler.handle),
        Api(ConsumerGroupHeartbeatRequest.self, ConsumerGroupHeartbeatHandler.handle),
        Api(ConsumerGroupDescribeRequest.self, ConsumerGroupDescribeHandler.handle),
        Api(AlterPartitionRequest.self, ControllerHandler.handle),
    ]
}

extension Call {
    fileprivate func failAsTooLong(_ size: String) {
        fail("a \(context.apiKey) request \(size): name fewer topics, partitions or other things at once")
    }
}
