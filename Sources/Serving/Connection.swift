// A client's connection: requests in, responses out in the order of the requests.
//
// Requests of some kinds begin before earlier ones have their responses (`RequestQueue`). The requests in flight are limited in
// number and bytes. At the limit, and while the peer does not read its responses, the connection reads nothing. The bytes of a
// request count from its first part on, and the connection closes when a request arrives too slowly.
//
// Owner: the loop of its transport.

import Replicas
import Metadata
import Authorization
import Basics
import Bytes
import Environment
import Groups
import Monitoring
import Security
import WireProtocol

final class Connection: TransportHandler {
    /// Unsent bytes of responses at which the connection stops to read: more than a response of 1 MiB, the size that consumers
    /// request by default.
    private static let unsentMax = (1 << 20) + (64 << 10)
    /// Longer requests are read only while the loop has room for them.
    private static let smallMax = 64 << 10
    /// Bytes that are read at once while the loop has no room: enough for most requests, and little of one that has to wait.
    private static let firstPartMax = 4 << 10
    private static let endingsMax = 100
    private static let responsesKept = 16
    /// A request has this time to arrive, and one second more for each `slowestBytesPerSecond` of its length.
    private static let arrivalTime = Duration.seconds(30)
    private static let slowestBytesPerSecond = 128 << 10

    /// What the connection does with the client's requests.
    private enum State {
        /// Reads requests and begins them.
        case reading
        /// Reads nothing until responses have left, or until the loop has room for more requests.
        case paused
        /// Reads nothing and begins no request until the timer fires: the client is throttled (KIP-219).
        case muted(TimerToken, until: Instant)
        /// The node stops: the connection reads nothing, responds to the requests that it has, and then closes.
        case draining
        case closed
    }

    /// A request whose first part has arrived.
    private enum PartialRequest {
        case none
        /// The loop has no room for a request of `byteCount` bytes, so the rest is not read yet.
        case awaitingRoom(byteCount: Int)
        /// The loop counts `byteCount` bytes for the request, which must be complete at the deadline.
        case arriving(byteCount: Int, deadline: Instant)
    }

    let transport: any Transport
    /// Position among all connections that the loop has accepted.
    let number: Int
    private let shard: Shard
    let listener: String
    /// Made for the first request, when the peer is known.
    private(set) lazy var origin = Origin(transport, listener: listener, kind: shard.server.kind(of: listener))
    /// What the client has said of itself; nil if nothing.
    lazy var software = (transport as? LoginGate)?.software
    let openedAt: Instant
    private var assembler: FrameAssembler
    private var state = State.reading
    private var partial = PartialRequest.none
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
    /// The loop will call `resumeIfPossible` when it has room.
    private var isAwaitingRoom = false
    /// Set while `resume` runs, since the requests that it begins can call it again.
    private var isResuming = false
    /// Heartbeats since the last request of another kind.
    private var heartbeatsInARow = 0
    /// The last heartbeat, until it has its response.
    private var heartbeat: (slot: UInt64, frame: ByteSlice)?
    private var cachedHeartbeat: CachedHeartbeat?
    private(set) var traffic: ConnectionTraffic
    /// The client id of the last request.
    private var clientId: String?
    /// The login of the client has ended: the next request must begin another one (KIP-368).
    var isSessionOver = false

    init(_ transport: any Transport, shard: Shard, listener: String, number: Int) {
        self.transport = transport
        self.number = number
        self.shard = shard
        self.listener = listener
        openedAt = shard.loop.now
        traffic = ConnectionTraffic(openedAt: openedAt)
        assembler = FrameAssembler(lengthMax: shard.limits.requestBytesMax, buffers: shard.loop.buffers)
    }

    var isClosed: Bool { if case .closed = state { true } else { false } }
    /// Until when the client is throttled; nil if it is not.
    var mutedUntil: Instant? { if case .muted(_, let end) = state { end } else { nil } }
    private var isDraining: Bool { if case .draining = state { true } else { false } }

    // MARK: Requests

    func receiveTarget() -> ReceiveTarget? {
        if shard.hasRoom || assembler.awaitedCount > 0 { return assembler.receiveTarget() }
        return ReceiveTarget(
            shard.loop.buffers.allocate(capacity: Connection.firstPartMax), offset: 0, capacity: Connection.firstPartMax)
    }

    func received(_ bytes: ByteSlice, isInTarget: Bool) {
        traffic.received(bytes.count, at: shard.loop.now)
        do {
            try assembler.receive(bytes, isInTarget: isInTarget) { frame in handleFrame(frame) }
        } catch {
            return reject(error)
        }
        if case .arriving = partial { return }
        guard assembler.awaitedCount > 0 else { return }
        partial = .awaitingRoom(byteCount: assembler.awaitedCount)
        admitPartial()
        adjustReading()
    }

    /// Counts the request that has arrived in part, if it is small or if the loop has room.
    private func admitPartial() {
        guard case .awaitingRoom(let byteCount) = partial, !isClosed, !isDraining else { return }
        guard byteCount <= Connection.smallMax || shard.admits(byteCount) else { return }
        shard.hold(byteCount)
        partial = .arriving(byteCount: byteCount, deadline: arrivalDeadline(byteCount))
    }

    private func arrivalDeadline(_ byteCount: Int) -> Instant {
        shard.loop.now + Connection.arrivalTime + .seconds(Int64(byteCount / Connection.slowestBytesPerSecond))
    }

    /// Whether the peer has missed the deadline of a request.
    var isTooSlow: Bool {
        guard case .reading = state, case .arriving(_, let deadline) = partial else { return false }
        return shard.loop.now > deadline
    }

    /// Whether the connection must not read until other requests of the loop have their responses. It may finish a request that
    /// has begun to arrive, and it may always read a small one when it has no other.
    private var lacksRoom: Bool {
        switch partial {
        case .arriving: false
        case .awaitingRoom: true
        case .none: !shard.hasRoom && !requests.isEmpty
        }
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
        release()
        if let response = foreign.response { transport.send(response) }
        transport.closeAfterSending()
    }

    private func handleFrame(_ frame: ByteSlice) {
        guard !isClosed, !isDraining else { return }
        guard !isSessionOver || LoginsHandler.mayFollowSession(frame) else {
            return close("its login has ended, and the client has not logged in again")
        }
        shard.hold(frame.count - countedPartialBytes)
        partial = .none
        guard !requests.hasWaiting, mayBegin, requests.admits(frame, shard.server) else {
            requests.append(frame, arrivedAt: traffic.lastActive)
            return adjustReading()
        }
        if !repeatHeartbeatResponse(to: frame) {
            startRequest(frame, arrivedAt: traffic.lastActive, startedAt: traffic.lastActive)
            adjustReading()
        }
    }

    /// What the client may do by the rules of now.
    func access(for context: RequestContext) -> ClientAccess? {
        guard let settings = shard.node.access else { return nil }
        let view = shard.view
        let access = self.access ?? settings.client(origin.principal, host: origin.remoteAddress.host, view.image)
        if access.endOffset != view.endOffset { access.update(view.image) }
        access.begin(context.apiKey, correlationId: context.correlationId, clientId: context.clientId, listener: listener)
        if self.access == nil { self.access = access }
        return access
    }

    /// The next heartbeat goes to its coordinator, since the client may have lost its rights.
    func forgetHeartbeat() { cachedHeartbeat = nil }

    /// Bytes that the loop counts for the request that has arrived in part.
    private var countedPartialBytes: Int { if case .arriving(let byteCount, _) = partial { byteCount } else { 0 } }

    /// Responds to a heartbeat without its coordinator, while the coordinator allows it.
    private func repeatHeartbeatResponse(to frame: ByteSlice) -> Bool {
        guard responses.isEmpty, transport.unsentCount == 0, let cachedHeartbeat,
            let response = cachedHeartbeat.response(to: frame, at: shard.loop.now)
        else { return false }
        shard.counters.count(cachedHeartbeat.key)
        shard.counters.bytesIn += frame.count
        trackHeartbeats(cachedHeartbeat.key)
        shard.release(frame.count)
        shard.counters.times.finishedAtOnce(.group, at: traffic.lastActive)
        var byteCount = 0
        for index in response.indices { byteCount += response[index].count }
        handOver(byteCount)
        transport.send(response)
        return true
    }

    /// Whether the limits of the connection let another request begin.
    private var mayBegin: Bool {
        if case .muted = state { return false }
        return pauseCount == 0 && responses.count < shard.limits.requestsPerConnectionMax
            && responseByteCount + transport.unsentCount < Connection.unsentMax
    }

    private func startRequest(_ frame: ByteSlice, arrivedAt: Instant, startedAt: Instant) {
        var reader = ByteReader(frame)
        let header: RequestHeader
        do {
            header = try RequestHeader(from: &reader, lastClientId: clientId)
        } catch {
            shard.release(frame.count)
            return close("a malformed request header: \(error)")
        }
        guard let key = header.apiKey else {
            shard.release(frame.count)
            return close("unknown API key \(header.requestApiKey)")
        }
        clientId = header.clientId
        let context = RequestContext(
            apiKey: key, version: header.requestApiVersion, correlationId: header.correlationId,
            clientId: header.clientId, origin: origin)
        let call = Call(
            context: context, shard: shard, connection: self, slot: firstSlot + UInt64(responses.count),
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
    private func resume() {
        guard !isResuming else { return }
        isResuming = true
        defer { isResuming = false }
        while mayBegin, let next = requests.next(shard.server) {
            startRequest(next.frame, arrivedAt: next.arrivedAt, startedAt: shard.loop.now)
        }
        admitPartial()
        adjustReading()
        if isDraining, responses.isEmpty, !requests.hasWaiting { transport.closeAfterSending() }
    }

    // MARK: Back-pressure

    /// Reads while requests can begin as they arrive, and pauses else.
    private func adjustReading() {
        let isReading: Bool
        switch state {
        case .reading: isReading = true
        case .paused: isReading = false
        case .muted, .draining, .closed: return
        }
        let lacksRoom = lacksRoom
        if lacksRoom, !isAwaitingRoom {
            isAwaitingRoom = true
            shard.awaitRoom(self)
        }
        let mayRead = !requests.hasWaiting && mayBegin && !lacksRoom
        guard mayRead != isReading else { return }
        state = mayRead ? .reading : .paused
        // The pause does not count against the time that the request has to arrive.
        if mayRead, case .arriving(let byteCount, _) = partial {
            partial = .arriving(byteCount: byteCount, deadline: arrivalDeadline(byteCount))
        }
        transport.setReading(mayRead)
    }

    /// The loop has room again. Any other request may have taken it before this call.
    func resumeIfPossible() {
        isAwaitingRoom = false
        if !isClosed { resume() }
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

    /// Begins no further request for `delay`, or for longer if it is muted for longer already. Requests in flight get their responses.
    func mute(for delay: Duration) {
        let end = shard.loop.now + delay
        switch state {
        case .reading: transport.setReading(false)
        case .paused: break
        case .muted(let timer, let present):
            guard present < end else { return }
            shard.loop.cancel(timer)
        case .draining, .closed: return
        }
        let timer = shard.loop.schedule(at: end) { [weak self] in
            guard let self, case .muted = self.state else { return }
            self.state = .paused
            self.resume()
        }
        state = .muted(timer, until: end)
    }

    /// Delay that a request may have on each way between loops: none, unless the client sends only heartbeats.
    var postDelay: Duration { heartbeatsInARow >= 2 ? .milliseconds(50) : .zero }

    /// Defers the events of a client that sends only heartbeats.
    private func trackHeartbeats(_ key: ApiKey) {
        if key == .heartbeat || key == .consumerGroupHeartbeat {
            heartbeatsInARow += 1
            if heartbeatsInARow == 2 { transport.setDeferred(true) }
        } else if heartbeatsInARow > 0 {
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
        var byteCount = 0
        for piece in pieces { byteCount += piece.count }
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
        // If the connection has closed, `release` has recorded the times of its requests.
        guard !isClosed else { return }
        var end = handedOverByteCount - byteCount
        for index in 0..<ready {
            guard let response = responses[index] else { continue }
            end += response.byteCount
            recordTimes(of: response.call, end: end)
        }
        firstSlot += UInt64(ready)
        if ready == responses.count {
            // The next requests need the memory again; that of many is given back.
            responses.removeAll(keepingCapacity: responses.capacity <= Connection.responsesKept)
        } else {
            responses.removeFirst(ready)
        }
        resume()
    }

    /// Counts the bytes of responses that the transport gets.
    private func handOver(_ byteCount: Int) {
        handedOverByteCount += byteCount
        traffic.sent(byteCount, at: shard.loop.now)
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
        traffic.advance(to: shard.loop.now)
        if !unsent.isEmpty {
            let sentByteCount = handedOverByteCount - transport.unsentCount
            let count = unsent.prefix { $0.end <= sentByteCount }.count
            for (call, _) in unsent.prefix(count) { call.recordTimes() }
            if count == unsent.count { unsent = [] } else { unsent.removeFirst(count) }
        }
        if case .reading = state { return }
        if !isClosed { resume() }
    }

    // MARK: Parked requests

    func parked(_ call: Call) {
        // Those that waited when the node began to stop have their responses. A later one would hold up the stop.
        guard !isDraining else { return shard.loop.runNext { call.endWait(.nodeStopping) } }
        parkedCalls.append(call)
    }

    func unparked(_ call: Call) { parkedCalls.removeAll { $0 === call } }

    private func endWaits(_ reason: Call.WakeReason) {
        let calls = parkedCalls
        parkedCalls = []
        for call in calls { call.endWait(reason) }
    }

    // MARK: End

    /// Calls `action` when the connection ends, in place of an earlier one with this name. Returns false if there are too many.
    func atEnd(_ name: String, _ action: @escaping () -> Void) -> Bool {
        guard endings?[name] != nil || endings?.count ?? 0 < Connection.endingsMax else { return false }
        endings = endings ?? [:]
        endings?[name] = action
        return true
    }

    /// Responds to all requests that have arrived, then closes.
    func drain() {
        switch state {
        case .reading: transport.setReading(false)
        case .paused: break
        case .muted(let timer, _): shard.loop.cancel(timer)
        case .draining, .closed: return
        }
        state = .draining
        resume()
        endWaits(.nodeStopping)
    }

    func close(_ reason: String) {
        guard !isClosed else { return }
        shard.logger.info(
            "connection", "closed", [("peer", "\(origin.remoteAddress)"), ("reason", reason)])
        release()
        transport.close()
    }

    func closed(_ reason: CloseReason) { release() }

    private func release() {
        if isClosed { return }
        if case .muted(let timer, _) = state { shard.loop.cancel(timer) }
        state = .closed
        (heartbeat, cachedHeartbeat) = (nil, nil)
        shard.removed(self)
        for call in responses.compactMap({ $0?.call }) + unsent.map(\.call) { call.recordTimes() }
        (responses, unsent) = ([], [])
        shard.release(requests.waitingByteCount + countedPartialBytes)
        requests = RequestQueue()
        partial = .none
        endWaits(.disconnected)
        for ending in (endings ?? [:]).sorted(by: { $0.key < $1.key }) { ending.value() }
        endings = nil
    }
}
