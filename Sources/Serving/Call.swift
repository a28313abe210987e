// One request in flight: who sent it, what it asks for, and how its response gets back to the connection. All that a call can do is
// here, and in `Call+Access`, `Call+Quotas` and `Call+Groups`.

package import Authorization
package import Basics
import Bytes
import ClusterImage
package import Environment
import Groups
import Listeners
import Metadata
import Monitoring
package import Operations
import Replicas
import Security
package import WireProtocol

/// The header of a request, and where the request came from.
package struct RequestContext {
    var apiKey: ApiKey
    package var version: Int16
    var correlationId: Int32
    var clientId: String?
    package var origin: Origin

    var listener: String { origin.listener }
}

/// What all requests of a connection have in common.
package final class Origin: Sendable {
    /// Name of the listener that accepted the connection.
    package let listener: String
    /// Whether the listener is for clients or for controllers.
    package let kind: ListenerKinds
    package let isForControllers: Bool
    package let principal: Principal
    /// Whether the client has logged in by a delegation token.
    package let hasDelegationToken: Bool
    package let remoteAddress: SocketAddress
    let localAddress: SocketAddress
    /// Address of the client as descriptions of groups show it.
    let groupHost: String

    init(_ transport: any Transport, listener: String, kind: ListenerKinds) {
        self.listener = listener
        (self.kind, isForControllers) = (kind, kind == .controller)
        principal = transport.principal
        hasDelegationToken = transport.hasDelegationToken
        remoteAddress = transport.remoteAddress
        localAddress = transport.localAddress
        groupHost = "/\(remoteAddress.host)"
    }
}

/// A request without a response yet. Owner: the loop of its connection.
///
/// `answer`, `answerNothing` or `fail` completes the call; only the first of these calls has an effect.
package final class Call: Caller {
    package let context: RequestContext
    package let shard: Shard
    /// Bytes of the request's frame, which count against the limits until the call is complete.
    let frameCount: Int
    private let session: KafkaSession
    /// Number of the request on its connection.
    let slot: UInt64
    /// What the times of the request count for.
    var kind: RequestKind
    let concurrency: Api.Concurrency
    private let arrivedAt: Instant
    private let startedAt: Instant
    /// Since when the request waits for others.
    private var waitingSince: Instant?
    /// When the handler completed it; nil before.
    private var completedAt: Instant?
    /// Completes the response to a request of which only a part was allowed: a `ResponseCompletion`.
    var responseCompletion: AnyObject?
    /// Set if the client lacks a right, and asks for no response that could say so.
    var closesWithoutResponse = false
    /// Time that the request took until now, if a quota counts it.
    private var workTime: Duration = .zero
    private var workStart: Instant?
    /// Set while the call is parked.
    private var onWake: ((WakeReason) -> Void)?

    init(
        context: RequestContext, shard: Shard, session: KafkaSession, slot: UInt64, frameCount: Int, arrivedAt: Instant,
        startedAt: Instant
    ) {
        self.arrivedAt = arrivedAt
        self.startedAt = startedAt
        let traits = shard.server.apis.traits(of: context.apiKey)
        kind = context.origin.isForControllers ? .node : traits.kind
        concurrency = traits.concurrency
        self.context = context
        self.shard = shard
        self.session = session
        self.slot = slot
        self.frameCount = frameCount
    }

    package var version: Int16 { context.version }
    var postDelay: Duration { session.postDelay }
    package var isDisconnected: Bool { session.isClosed }
    /// Where the client has logged in; nil if its listener has no logins.
    var loginGate: LoginGate? { session.transport as? LoginGate }
    package var loop: any EventLoop { shard.loop }
    /// What the client has said of itself on this connection.
    package var software: ClientSoftware {
        get { session.software ?? ClientSoftware(clientId: context.clientId ?? "", name: "", version: "") }
        set { session.software = newValue }
    }
    /// What the client may do; nil on a node without an authorizer.
    package var access: ClientAccess? { session.access(for: context) }

    /// Returns the endpoints of leaders that a response names, on the listener that the client uses (KIP-951).
    func endpoints<Endpoint: CurrentLeaderEndpoint>(of leaders: [Int32]) -> [Endpoint] {
        Set(leaders).sorted().compactMap { id in
            guard let leader = shard.view.image.brokers[NodeId(id)], let endpoint = leader.endpoint(context.listener) else {
                return nil
            }
            return Endpoint {
                ($0.nodeId, $0.host, $0.port, $0.rack) = (id, endpoint.host, Int32(clamping: endpoint.port), leader.rack)
            }
        }
    }

    /// Sends `response` when all earlier requests of the connection have their responses.
    package func answer(_ response: some ResponseMessage) { answer(response, version: context.version) }

    /// Sends `response` in another version than the request has. Only ApiVersions does so.
    func answer(_ response: some ResponseMessage, version: Int16) {
        guard complete() else { return }
        if response.throttleTimeMs <= 0, !isTimed { return session.complete(self, with: frame(response, version: version)) }
        let delay = max(.milliseconds(Int64(response.throttleTimeMs)), isTimed ? recordTime(stopWork()) : .zero)
        guard delay > .zero else { return session.complete(self, with: frame(response, version: version)) }
        var response = response
        response.throttleTimeMs = Int32(clamping: delay.wholeMilliseconds)
        session.complete(self, with: frame(response, version: version))
        mute(for: delay)
    }

    /// Sends a response that has no errors and no throttle time. Only for a call that is not timed.
    func answer(_ response: SingleFetchResponse) {
        guard complete() else { return }
        session.complete(
            self, with: response.frame(version: version, correlationId: context.correlationId, spare: &shard.spareBlock))
    }

    /// Likewise.
    func answer(_ response: SingleProduceResponse) {
        guard complete() else { return }
        session.complete(
            self, with: response.frame(version: version, correlationId: context.correlationId, spare: &shard.spareBlock))
    }

    /// Sends `response`, and closes the connection when all its responses have left.
    func answerLast(_ response: some ResponseMessage) {
        answer(response)
        session.connection.drain()
    }

    private func frame(_ response: some ResponseMessage, version: Int16) -> [Outgoing] {
        let frame = completed(response).frameWithErrors(version: version, correlationId: context.correlationId)
        for code in frame.errorCodes { shard.counters.count(ErrorCode(rawValue: code), of: context.apiKey) }
        return frame.pieces
    }

    /// Sends the response to a heartbeat. The connection repeats it for equal heartbeats as long as `lease` is valid.
    func answer(_ response: some ResponseMessage, repeatedBy lease: HeartbeatLease?) {
        // A quota counts the time of each heartbeat.
        guard let lease, !isTimed else { return answer(response) }
        guard complete() else { return }
        let frame = frame(response, version: context.version)
        session.cacheHeartbeatResponse(lease, frame, of: self)
        session.complete(self, with: frame)
    }

    private func completed<Response: ResponseMessage>(_ response: Response) -> Response {
        guard let responseCompletion else { return response }
        guard let completion = responseCompletion as? ResponseCompletion<Response> else {
            preconditionFailure("the response to \(context.apiKey) has another type, and would lack what was refused")
        }
        var response = response
        completion.complete(&response)
        return response
    }

    /// Completes a request that has no response: a Produce with acks=0.
    func answerNothing() {
        guard !closesWithoutResponse else { return fail("the client may not write to a topic, and has asked for no response") }
        guard complete() else { return }
        session.complete(self, with: [])
    }

    /// Closes the connection, as Kafka does when no response can express the error.
    package func fail(_ reason: String) {
        guard complete() else { return }
        recordTimes()
        session.connection.close(reason)
    }

    /// Mutes the connection for `delay`, since not every client obeys the throttle time of a response (KIP-219).
    func mute(for delay: Duration) {
        guard delay > .zero else { return }
        recordThrottling(delay)
        session.connection.mute(for: delay)
    }

    /// Number of the connection on this node.
    package var connectionNumber: UInt64 { session.connection.number }

    /// Calls `action` when the connection ends, in place of an earlier one with this name. Returns false if there are too many.
    package func atEndOfConnection(_ name: String, _ action: @escaping () -> Void) -> Bool { session.atEnd(name, action) }

    /// Whether the call still needs a response and the connection can send one.
    package var canBeAnswered: Bool { completedAt == nil && !session.isClosed }

    /// Ends the call; false if it had ended before.
    private func complete() -> Bool {
        guard completedAt == nil else { return false }
        completedAt = shard.loop.now
        if onWake != nil { session.unparked(self) }
        onWake = nil
        session.connection.memory.release(frameCount)
        return true
    }

    /// Records how long the request took. Called once, when its response has left or cannot leave any more.
    func recordTimes() {
        let now = shard.loop.now
        guard now != arrivedAt, let completedAt else { return shard.counters.times.finishedAtOnce(kind, at: now) }
        let remote = waitingSince.map { completedAt - $0 } ?? .zero
        shard.counters.times.finished(
            kind, queue: startedAt - arrivedAt, local: completedAt - startedAt - remote, remote: remote, send: now - completedAt)
    }

    /// From now on the request waits for replicas, for records or for other clients.
    package func waitsForOthers() { waitingSince = waitingSince ?? shard.loop.now }

    // MARK: Work

    /// A part of the work on the request begins.
    func startWork() { if isTimed, workStart == nil { workStart = shard.node.environment.clock.now } }

    /// Ends it, and returns the time of all parts.
    @discardableResult
    func stopWork() -> Duration {
        if let workStart { workTime += shard.node.environment.clock.now - workStart }
        workStart = nil
        return workTime
    }

    package func resumeWork(_ work: () -> Void) {
        startWork()
        work()
        stopWork()
    }

    /// Runs `work` on the pool, then `then` on the loop. The connection begins no later request before that.
    package func runOnPoolInOrder<Result: Sendable>(_ work: @escaping @Sendable () -> Result, then: @escaping (Result) -> Void) {
        pauseConnection()
        runOnPool(work) { result in
            then(result)
            self.resumeConnection()
        }
    }

    /// The connection begins no later request until as many calls of `resumeConnection`.
    package func pauseConnection() { session.pauseRequests() }

    package func resumeConnection() { session.resumeRequests() }

    /// Runs `work` on the pool, then `then` on the loop. Later requests of the connection can begin meanwhile.
    package func runOnPool<Result: Sendable>(_ work: @escaping @Sendable () -> Result, then: @escaping (Result) -> Void) {
        let loop = loop
        let clock = isTimed ? shard.node.environment.clock : nil
        let completion = Confined(
            { (result: Result, time: Duration) in
                self.workTime += time
                then(result)
            }, to: loop)
        shard.node.environment.pool.run {
            let start = clock?.now
            let result = work()
            let time = start.flatMap { start in clock.map { $0.now - start } } ?? .zero
            loop.post { completion.value(result, time) }
        }
    }

    // MARK: Parking

    /// Parks the request until its handler completes it. `onWake` runs if the connection closes or the node stops before that.
    package func park(_ onWake: @escaping (WakeReason) -> Void) {
        guard completedAt == nil, self.onWake == nil else { return }
        waitsForOthers()
        self.onWake = onWake
        session.parked(self)
    }

    /// Wakes the parked request. One whose connection is closed is complete.
    func endWait(_ reason: WakeReason) {
        guard let onWake else { return }
        self.onWake = nil
        if reason == .disconnected, complete() { recordTimes() }
        onWake(reason)
    }
}

extension Call: SingleAppendCaller {
    package func finish(_ append: SingleAppend, with outcome: AppendOutcome) { ProduceHandler.respond(to: append, outcome, self) }
}
