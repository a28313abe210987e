// An in-flight Kafka request: its sender, its header, and the path by which its response returns to the connection.
// `KafkaSession` creates one per request and passes it to the API's handler. Extended in `Call+Access`, `Call+Quotas`
// and `Call+Groups`.

package import Authorization
package import Basics
import Bytes
import ClusterImage
package import DataPath
package import Environment
import Groups
package import KafkaProtocol
import Listeners
import MetadataService
import Monitoring
import ReplicaManagement
import Security

/// The header of a request, and where the request came from.
package struct RequestContext {
    var apiKey: ApiKey
    package var version: Int16
    package var correlationId: Int32
    package var clientId: String?
    package var origin: Origin

    var listener: String { origin.listener }
}

/// The listener, principal and addresses that all requests on a connection share.
package final class Origin: Sendable {
    /// Name of the listener that accepted the connection.
    package let listener: String
    /// Whether the listener is for clients or for controllers.
    package let kind: ListenerKinds
    /// Whether the connection arrived on a controller listener.
    package let isControllerListener: Bool
    package let principal: Principal
    /// Whether the client authenticated with a delegation token.
    package let hasDelegationToken: Bool
    package let remoteAddress: SocketAddress
    let localAddress: SocketAddress
    /// The client address in the format that group descriptions use.
    let groupHost: String

    init(_ transport: any Transport, listener: String, kind: ListenerKinds) {
        self.listener = listener
        self.kind = kind
        isControllerListener = kind == .controller
        principal = transport.principal
        hasDelegationToken = transport.hasDelegationToken
        remoteAddress = transport.remoteAddress
        localAddress = transport.localAddress
        groupHost = "/\(remoteAddress.host)"
    }
}

/// An in-flight request. Owner: the connection's event loop.
///
/// `respond`, `completeWithoutResponse` or `closeConnection` completes the call. Only the first completion takes
/// effect.
package final class Call: Caller {
    package let context: RequestContext
    /// The broker state of the connection's event loop.
    package let shard: Shard
    /// The request's frame size, charged to the memory budget until the call completes.
    let frameByteCount: Int
    private let session: KafkaSession
    /// The request's sequence number on its connection.
    let slot: UInt64
    /// The category under which request times are reported in metrics.
    var kind: RequestKind
    let concurrency: Api.Concurrency
    private let arrivedAt: Instant
    private let startedAt: Instant
    /// When the request started waiting for replicas, records or other clients (Kafka's "remote time").
    private var waitingSince: Instant?
    /// When the handler completed the call; nil until then.
    private var completedAt: Instant?
    /// A `ResponseFilter` that adds authorization errors to the response of a partly authorized request.
    var responseFilter: AnyObject?
    /// A memory reservation for the response. The session keeps the call, and thus this, until the response is sent.
    package var responseMemory: AnyObject?
    /// Set if authorization failed for a request that has no response (acks=0), so only a disconnect can signal the
    /// error.
    var closesWithoutResponse = false
    /// The processing time so far, tracked only if the request quota applies.
    private var workTime: Duration = .zero
    private var workStart: Instant?
    /// Set while the call is parked.
    private var onWake: ((WakeReason) -> Void)?

    init(
        context: RequestContext, shard: Shard, session: KafkaSession, slot: UInt64, frameByteCount: Int,
        arrivedAt: Instant, startedAt: Instant
    ) {
        self.arrivedAt = arrivedAt
        self.startedAt = startedAt
        let traits = shard.server.apis.traits(of: context.apiKey)
        kind = context.origin.isControllerListener ? .node : traits.kind
        concurrency = traits.concurrency
        self.context = context
        self.shard = shard
        self.session = session
        self.slot = slot
        self.frameByteCount = frameByteCount
    }

    package var version: Int16 { context.version }
    /// How long a handoff to another event loop may be deferred for batching. Zero unless the client sends only
    /// heartbeats.
    var postDelay: Duration { session.postDelay }
    package var isDisconnected: Bool { session.isClosed }
    /// The connection's SASL layer; nil if the listener does not use SASL.
    var saslTransport: SaslServerTransport? { session.transport as? SaslServerTransport }
    package var loop: any EventLoop { shard.loop }
    /// The client ID and software that the client reported on this connection.
    package var software: ClientSoftware {
        get { session.software ?? ClientSoftware(clientId: context.clientId ?? "", name: "", version: "") }
        set { session.software = newValue }
    }
    /// The client's permissions; nil on a node without an authorizer.
    package var access: ClientAccess? { session.access(for: context) }
    package var maySetAmqpUserIds: Bool { access?.maySetAmqpUserIds ?? true }

    /// Returns the endpoints of `leaders` on the client's listener (KIP-951).
    func endpoints<Endpoint: CurrentLeaderEndpoint>(of leaders: [Int32]) -> [Endpoint] {
        Set(leaders).sorted().compactMap { id in
            guard let leader = shard.view.image.brokers[NodeId(id)], let endpoint = leader.endpoint(context.listener)
            else {
                return nil
            }
            return Endpoint {
                $0.nodeId = id
                $0.host = endpoint.host
                $0.port = Int32(clamping: endpoint.port)
                $0.rack = leader.rack
            }
        }
    }

    /// Sends `response` after the responses to all earlier requests on the connection.
    package func respond(_ response: some ResponseMessage) { respond(response, version: context.version) }

    /// Sends `response` encoded in `version`, which differs from the request's only for ApiVersions. Charges the
    /// request quota, and mutes the connection if the client is throttled.
    func respond(_ response: some ResponseMessage, version: Int16) {
        guard complete() else { return }
        if response.throttleTimeMs <= 0, !hasRequestQuota {
            return session.complete(self, with: frame(response, version: version))
        }
        let delay = max(.milliseconds(Int64(response.throttleTimeMs)), hasRequestQuota ? recordTime(stopWork()) : .zero)
        guard delay > .zero else { return session.complete(self, with: frame(response, version: version)) }
        var response = response
        response.throttleTimeMs = Int32(clamping: delay.wholeMilliseconds)
        session.complete(self, with: frame(response, version: version))
        mute(for: delay)
    }

    /// Fast path for a fetch response without errors or throttling. Requires that `hasRequestQuota` is false.
    func respond(_ response: SingleFetchResponse) {
        guard complete() else { return }
        session.complete(
            self,
            with: response.frame(version: version, correlationId: context.correlationId, spare: &shard.spareBuffer))
    }

    /// Like the fast path above, for any number of partitions.
    func respond(_ response: PlainFetchResponse) {
        guard complete() else { return }
        session.complete(self, with: response.frame(version: version, correlationId: context.correlationId))
    }

    /// Fast path for a produce response without errors or throttling. Requires that `hasRequestQuota` is false.
    func respond(_ response: SingleProduceResponse) {
        guard complete() else { return }
        session.complete(
            self,
            with: response.frame(version: version, correlationId: context.correlationId, spare: &shard.spareBuffer))
    }

    /// Like `respond`, for a Metadata response whose topics are already encoded.
    func respond(_ response: MetadataResponse, topics: EncodedTopics) {
        guard complete() else { return }
        let delay = hasRequestQuota ? recordTime(stopWork()) : .zero
        var response = addingAuthorizationErrors(response)
        response.throttleTimeMs = Int32(clamping: delay.wholeMilliseconds)
        let frame = response.frame(inserting: topics, version: version, correlationId: context.correlationId)
        recordErrors(frame.errorCodes)
        session.complete(self, with: frame.chunks)
        mute(for: delay)
    }

    /// Sends `response`, then closes the connection once all responses are flushed.
    func respondAndClose(_ response: some ResponseMessage) {
        respond(response)
        session.connection.drain()
    }

    private func frame(_ response: some ResponseMessage, version: Int16) -> [Outgoing] {
        let frame = addingAuthorizationErrors(response).frameWithErrors(
            version: version, correlationId: context.correlationId)
        recordErrors(frame.errorCodes)
        return frame.chunks
    }

    private func recordErrors(_ codes: [Int16]) {
        for code in codes { shard.counters.count(ErrorCode(rawValue: code), of: context.apiKey) }
        if !codes.isEmpty { logFailure(codes) }
    }

    /// Logs only error codes, because a response's messages may quote values from the request.
    @inline(never)
    private func logFailure(_ codes: [Int16]) {
        guard shard.logger.isDebugging("request") else { return }
        let errors = Set(codes).sorted().map { "\(ErrorCode(rawValue: $0))" }
        shard.logger.debug(
            "request", message: "failed",
            fields: [
                ("api", "\(context.apiKey)"), ("version", "\(context.version)"),
                ("errors", errors.joined(separator: ",")), ("peer", "\(context.origin.remoteAddress)"),
                ("principal", "\(context.origin.principal)"), ("client", String((context.clientId ?? "").prefix(256))),
                ("correlation_id", "\(context.correlationId)"),
                ("duration_ms", "\((shard.loop.now - arrivedAt).wholeMilliseconds)"),
            ])
    }

    /// Sends a heartbeat response. The connection reuses it for identical heartbeats while `lease` is valid.
    func respond(_ response: some ResponseMessage, cachedUnder lease: HeartbeatLease?) {
        // Do not cache under a request quota, because every heartbeat must be charged.
        guard let lease, !hasRequestQuota else { return respond(response) }
        guard complete() else { return }
        let frame = frame(response, version: context.version)
        session.cacheHeartbeatResponse(lease, chunks: frame, of: self)
        session.complete(self, with: frame)
    }

    private func addingAuthorizationErrors<Response: ResponseMessage>(_ response: Response) -> Response {
        guard let responseFilter else { return response }
        guard let completion = responseFilter as? ResponseFilter<Response> else {
            preconditionFailure("unexpected response type for \(context.apiKey); cannot add authorization errors")
        }
        var response = response
        completion.complete(&response)
        return response
    }

    /// Completes a request that has no response: a Produce with acks=0.
    func completeWithoutResponse() {
        guard !closesWithoutResponse else {
            return closeConnection("topic authorization failed for a produce request with acks=0")
        }
        guard complete() else { return }
        session.complete(self, with: [])
    }

    /// Closes the connection, as Kafka does when no response can express the error.
    package func closeConnection(_ reason: String) {
        if complete() { recordTimes() }
        session.connection.close(reason)
    }

    /// Mutes the connection for `delay`, since not every client obeys the throttle time of a response (KIP-219).
    func mute(for delay: Duration) {
        guard delay > .zero else { return }
        recordThrottling(delay)
        session.connection.mute(for: delay)
    }

    /// Identifies the connection within this node.
    package var connectionNumber: UInt64 { session.connection.number }

    /// See `Transport.prioritizeSends`.
    func prioritizeSends() { session.transport.prioritizeSends() }

    /// Registers `action` to run when the connection closes, replacing any with the same name. Returns false if too
    /// many are registered.
    package func onConnectionClose(_ name: String, action: @escaping () -> Void) -> Bool {
        session.addCloseHandler(name, action: action)
    }

    /// Whether the call still needs a response and the connection can send one.
    package var canRespond: Bool { completedAt == nil && !session.isClosed }

    /// Marks the call as complete. Returns false if it already was.
    private func complete() -> Bool {
        guard completedAt == nil else { return false }
        completedAt = shard.loop.now
        if onWake != nil { session.unparked(self) }
        onWake = nil
        session.connection.memory.release(frameByteCount)
        return true
    }

    /// Records the request's latency. Called once, when the response has been sent or can no longer be sent.
    func recordTimes() {
        let now = shard.loop.now
        guard now != arrivedAt, let completedAt else { return shard.counters.times.finishedImmediately(kind, at: now) }
        let remote = waitingSince.map { completedAt - $0 } ?? .zero
        shard.counters.times.finished(
            kind, queue: startedAt - arrivedAt, local: completedAt - startedAt - remote, remote: remote,
            send: now - completedAt)
    }

    /// Marks the start of the request's remote time: waiting for replicas, records or other clients. This affects only
    /// latency metrics.
    package func startRemoteTime() { waitingSince = waitingSince ?? shard.loop.now }

    // MARK: Processing time

    /// Starts measuring processing time for the request quota.
    func startWork() { if hasRequestQuota, workStart == nil { workStart = shard.node.environment.clock.now } }

    /// Stops measuring and returns the accumulated processing time.
    @discardableResult
    func stopWork() -> Duration {
        if let workStart { workTime += shard.node.environment.clock.now - workStart }
        workStart = nil
        return workTime
    }

    /// Runs `work` now and adds its duration to the processing time.
    package func resumeWork(_ work: () -> Void) {
        startWork()
        work()
        stopWork()
    }

    /// Runs `work` on the thread pool, then `completion` on the event loop. Later requests on the connection wait for
    /// both.
    package func runOnPoolInOrder<Result: Sendable>(
        _ work: @escaping @Sendable () -> Result, completion: @escaping (Result) -> Void
    ) {
        pauseConnection()
        runOnPool(work) { result in
            completion(result)
            self.resumeConnection()
        }
    }

    /// Prevents later requests on the connection from starting until a matching `resumeConnection` call.
    package func pauseConnection() { session.pauseRequests() }

    package func resumeConnection() { session.resumeRequests() }

    /// Runs `work` on the thread pool, then `completion` on the event loop. Does not pause the connection.
    package func runOnPool<Result: Sendable>(
        for workload: Workload? = nil, _ work: @escaping @Sendable () -> Result, completion: @escaping (Result) -> Void
    ) {
        run(on: shard.node.environment.pool(for: workload), work, completion: completion)
    }

    /// Like `runOnPool`, for a queue that belongs to no `Workload`.
    package func run<Result: Sendable>(
        on pool: any Pool, _ work: @escaping @Sendable () -> Result, completion: @escaping (Result) -> Void
    ) {
        let loop = loop
        let clock = hasRequestQuota ? shard.node.environment.clock : nil
        let confinedCompletion = Confined(
            { (result: Result, time: Duration) in
                self.workTime += time
                completion(result)
            }, to: loop)
        pool.run {
            let start = clock?.now
            let result = work()
            let time = start.flatMap { start in clock.map { $0.now - start } } ?? .zero
            loop.post { confinedCompletion.value(result, time) }
        }
    }

    // MARK: Parking

    /// Parks the request until its handler completes it; the handler is responsible for any timeout. `onWake` runs if,
    /// before that, the connection closes, the node stops, or a broker's next request interrupts its fetch. Does
    /// nothing if the call is already parked or complete.
    package func park(_ onWake: @escaping (WakeReason) -> Void) {
        guard completedAt == nil, self.onWake == nil else { return }
        startRemoteTime()
        self.onWake = onWake
        session.parked(self)
    }

    /// Wakes the parked request. A disconnect also completes the call.
    func wake(_ reason: WakeReason) {
        guard let onWake else { return }
        self.onWake = nil
        if reason == .disconnected, complete() { recordTimes() }
        onWake(reason)
    }
}

extension Call: SingleAppendCaller {
    package func finish(_ append: SingleAppend, with outcome: AppendOutcome) {
        ProduceHandler.respond(to: append, outcome: outcome, call: self)
    }
}
