// Kafka's protocol on a connection: requests in, responses out in the order of the requests.
//
// Kafka handles one request of a connection at a time, so that each sees what the earlier ones did. This broker handles requests of some kinds
// together where the responses cannot show the difference (`RequestQueue`). Every other request begins when all earlier ones have their
// responses. The requests in flight are limited in number. At the limit, and while the peer does not read its responses, the connection reads
// nothing.
//
// Owner: the loop of its connection.

import Authorization
import Basics
import Bytes
import Configuration
import Environment
import Groups
import Listeners
import Metadata
import Monitoring
import Operations
import Replicas
import Security
import WireProtocol

final class KafkaSession: Session {
    private static let endingsMax = 100
    private static let responsesKept = 16

    let connection: Connection
    let transport: any Transport
    private let shard: Shard
    private let kind: ListenerKinds
    /// Made for the first request, when the peer is known.
    private lazy var origin = Origin(transport, listener: connection.listener.name, kind: kind)
    lazy var software = (transport as? LoginGate)?.software
    private var assembler: FrameAssembler
    /// Nil once the peer is known to be a broker or a client.
    private var brokerDetector: BrokerDetector? = BrokerDetector()
    /// When the last bytes were received.
    private var receivedAt: Instant
    private var requests = RequestQueue()
    private struct Response {
        let call: Call
        let pieces: [Outgoing]
        let byteCount: Int
    }

    /// One response for each request in flight, in the order of the requests; nil until the handler has made it.
    private var responses: [Response?] = []
    /// Number of the request that `responses` begins with.
    private var firstSlot: UInt64 = 0
    /// Bytes of the responses in `responses`.
    private var responseByteCount = 0
    /// Requests whose responses the transport has, but has not sent whole. `end` is the value of `handedOverByteCount` behind the response.
    private var unsent: [(call: Call, end: Int)] = []
    /// Bytes of all responses that the transport got.
    private var handedOverByteCount = 0
    /// What others do when the connection ends, by their names; nil for most connections.
    private var endings: [String: () -> Void]?
    /// Parked requests, such as a fetch that waits for records.
    private var parkedCalls: [Call] = []
    /// What the client may do; nil until the first request, and on a node without an authorizer.
    private var access: ClientAccess?
    /// Requests in flight that must finish their work on the pool before the next request begins.
    private var pauseCount = 0
    /// Set while `resume` runs, since the requests that it begins can call it again.
    private var isResuming = false
    /// Heartbeats since the last request of another kind.
    private var heartbeatsInARow = 0
    /// The last heartbeat, until it has its response.
    private var heartbeat: (slot: UInt64, frame: ByteSlice)?
    private var cachedHeartbeat: CachedHeartbeat?
    /// The client id of the last request.
    private var clientId: String?
    /// The login of the client has ended: the next request must begin another one (KIP-368).
    private var isLoginOver = false

    init(_ connection: Connection, _ shard: Shard, _ kind: ListenerKinds) {
        (self.connection, self.shard, self.kind, receivedAt) = (connection, shard, kind, shard.loop.now)
        assembler = FrameAssembler(lengthMax: shard.limits.requestBytesMax, buffers: shard.loop.buffers)
        let listener = connection.listener.name
        guard let rules = shard.server.logins[listener] else {
            transport = connection.transport
            return
        }
        let gate = LoginGate(connection.transport, listener: listener, rules, logger: shard.logger) { reader, header in
            ApiVersionsHandler.frame(&reader, header, shard, kind)
        }
        transport = gate
        gate.onLogin = { mechanism, isAccepted in
            shard.counters.count(LoginKind(listener: listener, mechanism: mechanism?.name ?? "other", isAccepted: isAccepted))
        }
        gate.onSessionEnd = { [weak self] hasEnded in
            self?.isLoginOver = hasEnded
            if hasEnded { shard.counters.countSessionEnd(at: listener) }
        }
    }

    var principal: Principal { transport.principal }
    var isClosed: Bool { connection.isClosed }
    private var isDraining: Bool { connection.isDraining }

    // MARK: Requests

    func receiveTarget() -> ReceiveTarget? {
        connection.memory.hasRoom || assembler.awaitedCount > 0 ? assembler.receiveTarget() : connection.smallReceiveTarget()
    }

    func received(_ bytes: ByteSlice, isInTarget: Bool) {
        receivedAt = shard.loop.now
        connection.countReceived(bytes.count, at: receivedAt)
        if brokerDetector != nil { detectBroker(bytes) }
        do {
            try assembler.receive(bytes, isInTarget: isInTarget) { frame in handleFrame(frame) }
        } catch {
            return reject(error)
        }
        if assembler.awaitedCount > 0, connection.expect(assembler.awaitedCount) { adjustReading() }
    }

    @inline(never)
    private func detectBroker(_ bytes: ByteSlice) {
        guard let isBroker = brokerDetector?.isBroker(after: bytes) else { return }
        brokerDetector = nil
        guard isBroker, kind == .controller || origin.listener == shard.node.configuration.interBrokerListener,
            shard.node.access?.client(origin.principal, host: origin.remoteAddress.host, shard.view.image).mayActAsBroker ?? true
        else { return }
        connection.markAsFromBroker()
    }

    /// Closes a connection whose bytes are no frames of Kafka's protocol.
    private func reject(_ failure: FrameAssembler.Failure) {
        let isFirst = firstSlot == 0 && responses.isEmpty && !requests.hasWaiting
        guard isFirst, case .tooLong(let length) = failure, let foreign = ForeignProtocol(length: length) else {
            return close(
                "a request of impossible length: it is longer than socket.request.max.bytes, or than half of the memory that the node may"
                    + " use, or the client speaks another protocol")
        }
        shard.logger.warning(
            "connection", foreign.explanation, [("peer", "\(origin.remoteAddress)"), ("listener", origin.listener)],
            atMostEvery: .seconds(60))
        connection.end()
        if let response = foreign.response { transport.send(response) }
        transport.closeAfterSending()
    }

    private func handleFrame(_ frame: ByteSlice) {
        guard !isClosed, !isDraining else { return }
        guard !isLoginOver || LoginsHandler.mayFollowSession(frame) else {
            return close("its login has ended, and the client has not logged in again")
        }
        connection.hold(frame.count)
        guard !requests.hasWaiting, mayBegin, requests.admits(frame, shard.server) else {
            requests.append(frame, arrivedAt: receivedAt)
            if connection.isFromBroker { interruptFetches() }
            return adjustReading()
        }
        if !repeatHeartbeatResponse(to: frame) {
            startRequest(frame, arrivedAt: receivedAt, startedAt: receivedAt)
            adjustReading()
        }
    }

    /// What the client may do by the rules of now.
    func access(for context: RequestContext) -> ClientAccess? {
        guard let settings = shard.node.access else { return nil }
        let view = shard.view
        let access = self.access ?? settings.client(origin.principal, host: origin.remoteAddress.host, view.image)
        if access.endOffset != view.endOffset { access.update(view.image) }
        access.begin(context.apiKey, correlationId: context.correlationId, clientId: context.clientId, listener: origin.listener)
        if self.access == nil { self.access = access }
        return access
    }

    /// The next heartbeat goes to its coordinator, since the client may have lost its rights.
    func forgetHeartbeat() { cachedHeartbeat = nil }

    /// Responds to a heartbeat without its coordinator, while the coordinator allows it.
    private func repeatHeartbeatResponse(to frame: ByteSlice) -> Bool {
        guard responses.isEmpty, transport.unsentCount == 0, let cachedHeartbeat,
            let response = cachedHeartbeat.response(to: frame, at: shard.loop.now)
        else { return false }
        shard.counters.count(cachedHeartbeat.key)
        shard.counters.bytesIn += frame.count
        trackHeartbeats(cachedHeartbeat.key)
        connection.memory.release(frame.count)
        shard.counters.times.finishedAtOnce(.group, at: receivedAt)
        handOver(response.byteCount)
        transport.send(response)
        return true
    }

    /// Whether the limits of the connection let another request begin.
    private var mayBegin: Bool {
        !connection.isMuted && pauseCount == 0 && responses.count < shard.limits.requestsPerConnectionMax
            && responseByteCount + transport.unsentCount < Connection.unsentMax
    }

    private func startRequest(_ frame: ByteSlice, arrivedAt: Instant, startedAt: Instant) {
        var reader = ByteReader(frame)
        let header: RequestHeader
        do {
            header = try RequestHeader(from: &reader, lastClientId: clientId)
        } catch {
            connection.memory.release(frame.count)
            return close("a malformed request header: \(error)")
        }
        guard let key = header.apiKey else {
            connection.memory.release(frame.count)
            return close("unknown API key \(header.requestApiKey)")
        }
        clientId = header.clientId
        let context = RequestContext(
            apiKey: key, version: header.requestApiVersion, correlationId: header.correlationId,
            clientId: header.clientId, origin: origin)
        let call = Call(
            context: context, shard: shard, session: self, slot: firstSlot + UInt64(responses.count),
            frameCount: frame.count, arrivedAt: arrivedAt, startedAt: startedAt)
        responses.append(nil)
        requests.start(key, call.concurrency)
        shard.counters.bytesIn += frame.count
        trackHeartbeats(key)
        if heartbeatsInARow > 0 { heartbeat = (call.slot, frame) }
        shard.server.apis.handle(&reader, call)
    }

    /// Begins the waiting requests that the limits allow, then reads or closes as the state asks. A request that gets its response
    /// at once makes room, which can lead to another call for this connection: the first call does the work for both.
    func resume() {
        guard !isResuming else { return }
        isResuming = true
        defer { isResuming = false }
        while mayBegin, let next = requests.next(shard.server) {
            startRequest(next.frame, arrivedAt: next.arrivedAt, startedAt: shard.loop.now)
        }
        connection.admitPartial()
        adjustReading()
        if isDraining, responses.isEmpty, !requests.hasWaiting { transport.closeAfterSending() }
    }

    /// Reads while requests can begin as they arrive, and pauses else.
    private func adjustReading() {
        connection.adjustReading(canTakeMore: !requests.hasWaiting && mayBegin, isIdle: requests.isEmpty)
    }

    /// Begins no further request until `resumeRequests`, so that the current one takes effect before later ones.
    func pauseRequests() {
        pauseCount += 1
        adjustReading()
    }

    func resumeRequests() {
        pauseCount -= 1
        if !isClosed { resume() }
    }

    /// Delay that a request may have on each way between loops: none, unless the client sends only heartbeats.
    var postDelay: Duration { heartbeatsInARow >= 2 ? .milliseconds(50) : .zero }

    /// Defers the events of a client that sends only heartbeats.
    private func trackHeartbeats(_ key: ApiKey) {
        switch key {
        case .heartbeat, .consumerGroupHeartbeat, .streamsGroupHeartbeat:
            heartbeatsInARow += 1
            if heartbeatsInARow == 2 { transport.setDeferred(true) }
        default:
            guard heartbeatsInARow > 0 else { return }
            heartbeatsInARow = 0
            transport.setDeferred(false)
        }
    }

    // MARK: Responses

    /// Keeps `pieces`, the response to the heartbeat `call`, for the next heartbeats that are equal.
    func cacheHeartbeatResponse(_ lease: HeartbeatLease, _ pieces: [Outgoing], of call: Call) {
        guard !isClosed, let heartbeat, heartbeat.slot == call.slot else { return }
        guard heartbeat.frame.count <= CachedHeartbeat.requestMax else { return }
        cachedHeartbeat = CachedHeartbeat(pieces, to: heartbeat.frame, call.context.apiKey, lease)
    }

    /// Sends the response to `call` as soon as all earlier requests have theirs. Each call completes once.
    func complete(_ call: Call, with pieces: [Outgoing]) {
        guard !isClosed, call.slot >= firstSlot, call.slot - firstSlot < responses.count else { return call.recordTimes() }
        if heartbeat?.slot == call.slot { heartbeat = nil }
        requests.finish(call.concurrency)
        let byteCount = pieces.byteCount
        responses[Int(call.slot - firstSlot)] = Response(call: call, pieces: pieces, byteCount: byteCount)
        responseByteCount += byteCount
        if call.slot == firstSlot { shard.loop.runNext { self.sendResponses() } }
    }

    /// Sends the responses that no earlier request holds up.
    private func sendResponses() {
        guard !isClosed else { return }
        var (ready, byteCount) = (0, 0)
        while ready < responses.count, let count = responses[ready]?.byteCount {
            ready += 1
            byteCount += count
        }
        responseByteCount -= byteCount
        handOver(byteCount)
        if byteCount > 0 { transport.send(pieces(ofFirst: ready)) }
        // If the connection has closed, `end` has recorded the times of its requests.
        guard !isClosed else { return }
        var end = handedOverByteCount - byteCount
        for index in 0..<ready {
            guard let response = responses[index] else { continue }
            end += response.byteCount
            recordTimes(of: response.call, end: end)
        }
        firstSlot += UInt64(ready)
        if ready < responses.count {
            responses.removeFirst(ready)
        } else if responses.capacity > KafkaSession.responsesKept {
            responses = []
        } else {
            // The next requests need the memory again. `removeAll` takes longer for so few.
            for _ in 0..<ready { responses.removeLast() }
        }
        resume()
    }

    /// Counts the bytes of responses that the transport gets.
    private func handOver(_ byteCount: Int) {
        handedOverByteCount += byteCount
        connection.countSent(byteCount, at: shard.loop.now)
    }

    private func pieces(ofFirst count: Int) -> [Outgoing] {
        if count == 1, let only = responses[0] { return only.pieces }
        return responses[..<count].flatMap { $0?.pieces ?? [] }
    }

    /// Records the times of a request whose response the transport got, as soon as that has sent it. Of many small responses to a client
    /// that reads none, the later ones count as sent.
    private func recordTimes(of call: Call, end: Int) {
        if transport.unsentCount == 0 || unsent.count >= shard.limits.requestsPerConnectionMax { return call.recordTimes() }
        unsent.append((call, end))
    }

    func sent() {
        connection.countProgress(at: shard.loop.now)
        if !unsent.isEmpty {
            let sentByteCount = handedOverByteCount - transport.unsentCount
            let count = unsent.prefix { $0.end <= sentByteCount }.count
            for (call, _) in unsent.prefix(count) { call.recordTimes() }
            if count == unsent.count { unsent = [] } else { unsent.removeFirst(count) }
        }
        if !connection.isReading, !isClosed { resume() }
    }

    // MARK: Parked requests

    func parked(_ call: Call) {
        // Those that waited when the node began to stop have their responses. A later one would hold up the stop.
        guard !isDraining else { return shard.loop.runNext { call.endWait(.nodeStopping) } }
        parkedCalls.append(call)
        if requests.hasWaiting, connection.isFromBroker { interruptFetches() }
    }

    /// A follower that has a new partition sends a request behind its parked fetch, so that it can fetch again at once.
    private func interruptFetches() {
        shard.loop.runNext { [self] in
            let fetches = parkedCalls.filter { $0.context.apiKey == .fetch }
            parkedCalls.removeAll { $0.context.apiKey == .fetch }
            for call in fetches { call.endWait(.interrupted) }
        }
    }

    func unparked(_ call: Call) { parkedCalls.removeAll { $0 === call } }

    private func endWaits(_ reason: WakeReason) {
        let calls = parkedCalls
        parkedCalls = []
        for call in calls { call.endWait(reason) }
    }

    // MARK: End

    /// Calls `action` when the connection ends, in place of an earlier one with this name. Returns false if there are too many.
    func atEnd(_ name: String, _ action: @escaping () -> Void) -> Bool {
        guard endings?[name] != nil || endings?.count ?? 0 < KafkaSession.endingsMax else { return false }
        endings = endings ?? [:]
        endings?[name] = action
        return true
    }

    /// Responds to all requests that have arrived, then closes.
    func drain() {
        resume()
        endWaits(.nodeStopping)
    }

    private func close(_ reason: String) { connection.close(reason) }

    func closed(_ reason: CloseReason) { connection.end() }

    func end() {
        (heartbeat, cachedHeartbeat) = (nil, nil)
        for call in responses.compactMap({ $0?.call }) + unsent.map(\.call) { call.recordTimes() }
        (responses, unsent) = ([], [])
        connection.memory.release(requests.waitingByteCount)
        requests = RequestQueue()
        endWaits(.disconnected)
        for ending in (endings ?? [:]).sorted(by: { $0.key < $1.key }) { ending.value() }
        endings = nil
    }
}

/// The requests of one connection without a response, and which of them may be in flight together.
private struct RequestQueue: ~Copyable {
    /// Waiting requests in the order in which they arrived; those before `head` have begun.
    private var frames: [(frame: ByteSlice, arrivedAt: Instant)] = []
    private var head = 0
    /// Bytes of the waiting requests.
    private(set) var waitingByteCount = 0
    /// Ordered requests in flight. All have the same concurrency; `key` is the API of the last one.
    private var orderedCount = 0
    private var key: ApiKey?
    private var concurrency = Api.Concurrency.nothing
    private var unorderedCount = 0

    var hasWaiting: Bool { head < frames.count }
    /// Whether no request waits or is in flight.
    var isEmpty: Bool { !hasWaiting && orderedCount == 0 && unorderedCount == 0 }

    /// Adds a request that has to wait.
    mutating func append(_ frame: ByteSlice, arrivedAt: Instant) {
        frames.append((frame, arrivedAt))
        waitingByteCount += frame.count
    }

    /// Removes and returns the oldest waiting request; nil if there is none, or if it may not begin yet.
    mutating func next(_ server: Server) -> (frame: ByteSlice, arrivedAt: Instant)? {
        guard hasWaiting, admits(frames[head].frame, server) else { return nil }
        let (frame, arrivedAt) = frames[head]
        // The array must not keep the memory of requests that have begun.
        frames[head].frame = .empty
        head += 1
        waitingByteCount -= frame.count
        if head == frames.count { (frames, head) = ([], 0) }
        return (frame, arrivedAt)
    }

    /// Whether the request in `frame` may begin now. A frame with an unknown API may: the connection closes at it.
    func admits(_ frame: ByteSlice, _ server: Server) -> Bool {
        guard orderedCount > 0, frame.count >= 2, let next = ApiKey(rawValue: frame.load(Int16.self, at: 0)) else { return true }
        switch server.apis.traits(of: next).concurrency {
        case .nothing: return false
        case .sameApi: return next == key
        case .membership: return concurrency == .membership
        case .anything: return true
        }
    }

    /// A request of the API `started` is in flight from now on.
    mutating func start(_ started: ApiKey, _ concurrency: Api.Concurrency) {
        if concurrency == .anything {
            unorderedCount += 1
        } else {
            orderedCount += 1
            (key, self.concurrency) = (started, concurrency)
        }
    }

    /// A request has its response.
    mutating func finish(_ concurrency: Api.Concurrency) {
        if concurrency == .anything { unorderedCount -= 1 } else { orderedCount -= 1 }
    }
}
