// The engine's side of an open AMQP connection: pending commands, channels, permission checks, flow control, and the
// output for its `AmqpSession`, which owns the socket.
//
// Commands wait while the connection is blocked (a publish met a resource alarm), postponed (it has yielded the event
// loop) or has too much unsent output. A suspended channel, which awaits a queue leader or the controller, queues only
// its own commands. Queue leaders deliver a limited number of bytes to each connection; the connection returns that
// credit only while the client keeps reading.
//
// Owner: the queue loop, the event loop that runs all AMQP queues.

import Authorization
import Basics
import Bytes
import DataPath
import Environment
import MetadataService
import Monitoring

/// The parameters negotiated in the handshake.
struct ConnectionParameters: Sendable {
    var user: ShortString = ""
    var virtualHost: ShortString = "/"
    /// The user has full access wherever no explicit permissions are set.
    var isTrusted = false
    var maxFrameSize = 0
    var maxChannels = 0
    /// The client accepts basic.cancel from the broker.
    var supportsCancelNotify = false
    /// The client accepts connection.blocked.
    var supportsBlockedNotify = false
    /// The client expects basic.qos to apply to existing consumers, as kombu does with every broker except RabbitMQ.
    /// Celery raises the prefetch for each scheduled task.
    var appliesQosToExistingConsumers = false
    /// The client may set any `user-id` property.
    var isImpersonator = false
    /// The client only moves or inspects messages, so its requeues do not count as deliveries.
    var requeuesAsUndelivered = false
    /// Nil for an internal connection of the management API.
    var origin: ClientOrigin?
    /// Nil if the audit log already has the request that opened this connection.
    var audit: AmqpAudit?
}

/// Connection details for the management API.
struct ClientOrigin: Sendable {
    let peer: SocketAddress
    let local: SocketAddress
    let isEncrypted: Bool
    let mechanism: ShortString
    let heartbeatSeconds: Int
    let properties: FieldTable
    let connectedAt: Timestamp
    let traffic: SocketTraffic
}

/// Output from the engine to a session.
struct ClientOutput: Sendable {
    enum End: Sendable {
        /// The client closed the connection. The last of `chunks` is connection.close-ok.
        case closed
        case failed(AmqpError)
    }

    var chunks: [Outgoing] = []
    /// Replaces `chunks` on an internal connection.
    var replies: [InternalChannel.Reply] = []
    /// Bytes of completed commands.
    var handledBytes = 0
    var isBlocked = false
    /// The last two publishes went to different queues. The session then reads further ahead, to fill each queue's
    /// batch.
    var targetsMultipleQueues = false
    var end: End?
}

final class AmqpConnectionState {
    /// Unsent bytes at which leaders get no more credit.
    private static let creditPauseBytes = 256 << 10
    /// Command processing pauses at this many unsent bytes. Deliveries alone rarely reach the limit, so a client that
    /// writes before it reads does not deadlock.
    private var maxUnsentBytes: Int { max(40 << 20, 2 * engine.maxMessageBytes + (8 << 20)) }
    /// Parked bytes at which leaders get no more credit.
    private static let maxParkedBytes = 16 << 20
    /// Shorter frames are coalesced, because each chunk has about 150 bytes of overhead.
    private static let minChunkBytes = 4096
    private static let maxCachedPermissions = 1000

    private struct Permission: Hashable {
        let kind: Permissions.Kind
        let subject: Destination
        let method: AuditedMethod
    }

    let id: UInt64
    let parameters: ConnectionParameters
    /// Whether the connection belongs to an `InternalChannel` rather than a socket.
    private let isInternal: Bool
    let engine: AmqpEngine
    let virtualHost: VirtualHost
    var exclusiveQueues: [Uuid] = []
    private let onOutput: (ClientOutput) -> Void
    private(set) var channels: [UInt16: AmqpChannel] = [:]
    /// Commands that wait for memory, or for the client to read. The session bounds their bytes.
    private var backlog: Deque<Command> = []
    private var output: ClientOutput?
    /// Channels with confirms to send.
    private(set) var channelsWithConfirms: [AmqpChannel] = []
    /// Bytes for the client that the session has not reported as sent.
    private var unsentBytes = 0
    /// Bytes of deliveries that channels hold back because their global prefetch limit is reached.
    private var parkedBytes = 0
    /// Bytes of pending publishes. After the connection closes, they count against the engine's message memory.
    private var publishingBytes = 0
    /// The first target queue of each of the last two publishes.
    private var targets: (last: Uuid?, before: Uuid?)
    /// Delivered bytes not yet credited back to each leader.
    private var pendingCredit: [NodeId: Int] = [:]
    /// A cache of granted permissions, valid for one revision.
    private var permissionCache: (revision: Int, permissions: Set<Permission>) = (0, [])
    private(set) var isBlocked = false
    /// The temporary queue whose leader has blocked this connection's next publish.
    private var blockingQueue: QueueHandle?
    /// The part of `unsentBytes` that counts against the memory budget here, because no leader has counted it.
    private var uncreditedBytes = 0 {
        didSet { engine.node.memory.reserve(uncreditedBytes - oldValue, for: .deliveries) }
    }
    private var isPostponed = false
    /// The client has sent connection.close and is waiting for close-ok.
    private var isClosing = false
    /// The memory of the commands that were still waiting when the socket closed.
    private var drainingBytes: Int?
    private var hasEnded = false

    /// `onOutput` passes output to the session.
    init(id: UInt64, parameters: ConnectionParameters, engine: AmqpEngine, onOutput: @escaping (ClientOutput) -> Void) {
        self.id = id
        self.parameters = parameters
        self.engine = engine
        self.onOutput = onOutput
        isInternal = parameters.origin == nil
        virtualHost = engine.table.host(parameters.virtualHost)
    }

    /// Whether a direct reply-to message may be delivered. These bypass credit, so they are dropped while output is
    /// backed up.
    var canDeliverDirectReply: Bool { unsentBytes < maxUnsentBytes }
    var sortedChannels: [AmqpChannel] { channels.values.sorted { $0.number < $1.number } }

    /// Whether `queue` is an exclusive queue of this connection.
    func owns(_ queue: QueueDefinition) -> Bool {
        queue.temporaryHome?.node == engine.nodeId && queue.temporaryHome?.owner == id
    }

    /// Whether frames may still be sent on the channel.
    func canSendOn(_ channel: AmqpChannel) -> Bool {
        channels[channel.number] === channel && (channel.isOpen || channel.isSuspended || isClosing)
    }

    // MARK: Permissions

    /// Throws unless the user has the permission. Writes the decision to the audit log, unless it is a cached grant.
    func require(_ kind: Permissions.Kind, subject: Destination, for method: AuditedMethod) throws(AmqpError) {
        let granted = virtualHost.permissions[parameters.user]
        let isAudited = parameters.audit?.log.isConfigured ?? false
        if granted == nil, parameters.isTrusted, !isAudited { return }
        if permissionCache.revision != virtualHost.permissionsRevision
            || permissionCache.permissions.count > AmqpConnectionState.maxCachedPermissions
        {
            permissionCache = (virtualHost.permissionsRevision, [])
        }
        let permission = Permission(kind: kind, subject: subject, method: method)
        guard !permissionCache.permissions.contains(permission) else { return }
        let isAllowed = granted?.allows(kind, name: subject.permissionName) ?? parameters.isTrusted
        audit(
            permission, isAllowed: isAllowed,
            rule: granted == nil && isAllowed ? "default or super user" : "vhost permissions")
        guard isAllowed else {
            let title = if case .queue = subject { ResourceTitle.queue } else { ResourceTitle.exchange }
            throw AmqpError(
                .accessRefused,
                explanation:
                    """
                    \(kind) access to \(title(subject.permissionName, virtualHost.name)) refused for user \
                    '\(parameters.user)'
                    """
            )
        }
        if method.isPerMessage || !isAudited { permissionCache.permissions.insert(permission) }
    }

    /// Checks RabbitMQ topic permissions: throws unless the user may publish or bind with these routing keys on
    /// exchange `name`.
    func require(_ kind: Permissions.Kind, keys: [ShortString], of name: ShortString, for method: AuditedMethod)
        throws(AmqpError)
    {
        guard !virtualHost.topicPermissions.isEmpty,
            let granted = virtualHost.topicPermissions[[parameters.user, name]],
            let exchange = virtualHost.exchanges[name], exchange.kind == .topic,
            let key = keys.first(where: { !granted.allows(kind, name: $0) })
        else { return }
        audit(
            Permission(kind: kind, subject: .exchange(name), method: method), isAllowed: false,
            rule: "topic permissions")
        throw AmqpError(
            .accessRefused,
            explanation: "\(kind) access to topic '\(key)' in \(exchange.title) refused for user '\(parameters.user)'")
    }

    private func audit(_ permission: Permission, isAllowed: Bool, rule: String) {
        let name = permission.subject.permissionName
        let resource: AmqpAudit.Resource =
            if case .queue = permission.subject { .queue(name, in: virtualHost.name) } else {
                .exchange(name, in: virtualHost.name)
            }
        parameters.audit?.record(
            "\(permission.kind)".uppercased(), resource: resource, request: permission.method.rawValue,
            isAllowed: isAllowed, rule: rule)
    }

    /// Closes the connection if its virtual host was deleted or its user has lost access to it.
    func checkAdmission() {
        guard let error = Accounts(engine.context.replicas).admissionError(parameters) else { return }
        forceClose(error.explanation)
    }

    // MARK: Fencing

    /// Closes the connection with CONNECTION_FORCED (320), which makes client libraries reconnect.
    func forceClose(_ reason: String) { end(.failed(AmqpError(.connectionForced, explanation: reason))) }

    private var consumers: [Consumer] { channels.values.flatMap(\.consumers.values) }

    /// Whether the connection owns or consumes one of the queues.
    func uses(anyOf queues: Set<Uuid>) -> Bool {
        exclusiveQueues.contains(where: queues.contains) || consumers.contains { queues.contains($0.handle.queue.id) }
    }

    /// Whether a channel has an unacked or parked delivery from the queue at or after `offset`.
    func holdsMessage(of handle: QueueHandle, atOrAfter offset: Int64) -> Bool {
        channels.values.contains { channel in
            let deliveries = channel.unacked.values + channel.uncommittedAcknowledgements.flatMap(\.deliveries)
            return deliveries.contains { $0.handle === handle && $0.id >= offset }
                || channel.parkedDeliveries.contains { entry, consumer in
                    consumer.handle === handle && entry.id >= offset
                }
        }
    }

    /// Whether the connection has a queue or exclusive consumer that is lost when its broker is fenced.
    var hasExclusiveState: Bool {
        exclusiveQueues.contains { engine.table.queues[$0] != nil }
            || consumers.contains { consumer in
                let queue = consumer.handle.queue
                return consumer.options.isExclusive || queue.declaration.isAutoDelete
                    || queue.temporaryHome?.node == engine.nodeId
            }
    }

    // MARK: From the session

    func receive(_ commands: [Command]) {
        backlog.append(contentsOf: commands)
        processCommands()
    }

    func countSent(_ count: Int) {
        unsentBytes -= count
        if uncreditedBytes > 0 { uncreditedBytes = max(0, min(uncreditedBytes, unsentBytes - DeliveryCredit.step)) }
        processCommands()
        returnCredit(atLeast: DeliveryCredit.step)
    }

    /// The socket has closed. Commands that only wait for their turn are still handled, because a client may publish or
    /// acknowledge and then exit at once.
    func disconnect() {
        guard isPostponed, !backlog.isEmpty, drainingBytes == nil else { return end() }
        let bytes = backlog.reduce(0) { $0 + $1.byteCount }
        drainingBytes = bytes
        engine.messageMemory.used += bytes
        for consumer in consumers.sorted(by: { $0.options.id < $1.options.id }) { consumer.channel.remove(consumer) }
    }

    /// Closes the connection, requeues its unacked messages and deletes its exclusive queues.
    func end(_ reason: ClientOutput.End? = nil) {
        guard !hasEnded else { return }
        hasEnded = true
        uncreditedBytes = 0
        backlog = []
        engine.messageMemory.used += publishingBytes - (drainingBytes ?? 0)
        for channel in sortedChannels { remove(channel) }
        discardQueues {}
        returnCredit(atLeast: 1)
        engine.remove(self)
        if let reason { updateOutput { $0.end = reason } }
    }

    private func discardQueues(completion: @escaping () -> Void) {
        engine.writer.discard(
            exchange(&exclusiveQueues, with: []).compactMap { engine.table.queues[$0] }, completion: completion)
    }

    /// Sends close-ok once the connection's effects are visible to other clients, or waiting for that has timed out.
    private func close(_ method: ClientMethod) {
        isClosing = true
        gather(sortedChannels) { channel, done in
            channel.end(completion: done)
        } completion: { [self] _ in
            discardQueues { [self] in
                guard !hasEnded else { return }
                for channel in exchange(&channelsWithConfirms, with: []) { channel.sendConfirms() }
                end(.closed)
                send(Frame.method(method.responseId, on: 0))
            }
        }
    }

    // MARK: Commands

    private func processCommands() {
        while !isBlocked, !isPostponed, !isClosing, unsentBytes < maxUnsentBytes,
            let command = backlog.first
        {
            guard engine.work.isWithin(engine.commandSlice) else { return postpone() }
            engine.work.spend(1)
            if case .close = command.method.kind, channels.values.contains(where: \.isSuspended) { return }
            if let channel = channels[command.channel], channel.isSuspended {
                channel.backlog.append(command)
                backlog.removeFirst()
                continue
            }
            if command.content != nil, drainingBytes == nil || !engine.hasControllerSession, let alarm = engine.alarm {
                return block(alarm)
            }
            backlog.removeFirst()
            do throws(AmqpError) {
                if try handle(command) { countHandled(command.byteCount) }
            } catch {
                countHandled(command.byteCount)
                fail(channels[command.channel], error: error.at(command.method.id))
            }
        }
    }

    /// Returns whether a publish to `queues` may proceed. If not, the command is handled again later.
    func admit(_ command: Command, to queues: [QueueDefinition]) throws(AmqpError) -> Bool {
        if let full = queues.first(where: { $0.temporaryHome != nil && engine.queueHandle(of: $0).blocksPublishers }) {
            guard !isInternal else {
                throw AmqpError(
                    .preconditionFailed, explanation: "\(full.title) is full (martlet.amqp.queues.max.bytes)")
            }
            blockingQueue = engine.queueHandle(of: full)
            block("low on memory")
        } else if !engine.hasMemory(toPublishTo: queues) {
            isPostponed = true
            engine.after(MemoryBudget.retryDelay) { [self] in engine.postpone(self) }
        } else {
            return true
        }
        backlog.prepend(command)
        return false
    }

    var isBlockedByQueue: Bool { blockingQueue?.blocksPublishers ?? false }

    private func postpone() {
        guard !isPostponed else { return }
        isPostponed = true
        engine.postpone(self)
    }

    /// Continues after yielding the event loop.
    func proceed() {
        isPostponed = false
        processCommands()
        if drainingBytes != nil, !isPostponed { end() }
    }

    /// Resumes the commands that were queued behind a suspended method.
    func resume(_ commands: [Command]) {
        guard !hasEnded else { return }
        for command in commands.reversed() { backlog.prepend(command) }
        if !backlog.isEmpty { postpone() }
    }

    private func countHandled(_ byteCount: Int) { updateOutput { $0.handledBytes += byteCount } }

    func beginPublish(_ byteCount: Int, to queue: Uuid?) {
        publishingBytes += byteCount
        targets = (queue, targets.last)
    }

    func finishPublish(_ byteCount: Int) {
        publishingBytes -= byteCount
        if hasEnded { engine.messageMemory.used -= byteCount } else { countHandled(byteCount) }
    }

    /// Returns whether the command's memory can be released now.
    private func handle(_ command: Command) throws(AmqpError) -> Bool {
        let number = command.channel
        let method = command.method
        switch (method.kind, number) {
        case (.close, 0): close(method)
        case (.updateSecret, 0): send(Frame.method(method.responseId, on: 0))
        case (_, 0): throw AmqpError(.channelError, explanation: "unexpected method in connection state running")
        case (.openChannel, _): try open(number)
        // Some clients close a channel twice.
        case (.closeChannel, _) where channels[number] == nil: send(Frame.method(method.responseId, on: number))
        default:
            if let channel = channels[number] { return try channel.handle(command) }
            // Both sides may have closed the channel simultaneously.
            guard case .closeChannelOk = method.kind else {
                throw AmqpError(.channelError, explanation: "expected 'channel.open'")
            }
        }
        return true
    }

    private func open(_ number: UInt16) throws(AmqpError) {
        guard channels[number] == nil else { throw AmqpError(.channelError, explanation: "second 'channel.open' seen") }
        guard channels.count < parameters.maxChannels else {
            throw AmqpError(
                .notAllowed,
                explanation:
                    """
                    number of channels opened (\(channels.count)) has reached the negotiated channel_max \
                    (\(parameters.maxChannels))
                    """
            )
        }
        try engine.requireMemory(AmqpChannel.memoryBytes)
        engine.definitionMemory.used += AmqpChannel.memoryBytes
        channels[number] = AmqpChannel(number, client: self)
        if !isInternal { engine.count(.channelOpened) }
        send(Frame.method(.channelOpenOk, on: number) { $0.write(longString: []) })
    }

    /// Closes the channel for a soft error, and the connection for any other.
    func fail(_ channel: AmqpChannel?, error: AmqpError) {
        guard !error.isHard, let channel else { return end(.failed(error)) }
        channel.sendConfirms()
        channel.release()
        send(Frame.close(error, on: channel.number))
        sendInternalReply(.channelClosed(error))
    }

    /// Releases the channel and frees its number.
    func remove(_ channel: AmqpChannel) {
        guard channels[channel.number] === channel else { return }
        channel.sendConfirms()
        channels[channel.number] = nil
        engine.definitionMemory.used -= AmqpChannel.memoryBytes
        if !isInternal { engine.count(.channelClosed) }
        channel.release()
    }

    // MARK: Flow control

    /// Records a delivery whose bytes must be credited back to the leader.
    func addPendingCredit(_ memoryBytes: Int, to leader: NodeId) {
        pendingCredit[leader, default: 0] += memoryBytes
        if pendingCredit[leader, default: 0] >= DeliveryCredit.step { updateOutput { _ in } }
    }

    /// Accounts for a message that is sent without credit: a basic.get response or a return.
    func countUncredited(_ memoryBytes: Int) {
        if memoryBytes > 2 * DeliveryCredit.step, !isInternal, !hasEnded { uncreditedBytes += memoryBytes }
    }

    func countParked(_ memoryBytes: Int) {
        parkedBytes += memoryBytes
        updateOutput { _ in }
    }

    /// Returns credit to each leader that is owed at least `minimum` bytes, unless output is backed up.
    private func returnCredit(atLeast minimum: Int) {
        guard
            unsentBytes < AmqpConnectionState.creditPauseBytes && parkedBytes < AmqpConnectionState.maxParkedBytes
                || hasEnded
        else { return }
        for (leader, count) in pendingCredit.filter({ $0.value >= minimum }).sorted(by: { $0.key < $1.key }) {
            pendingCredit[leader] = nil
            engine.peerTransport.send(.credit(client: id, byteCount: count), to: leader)
        }
    }

    private func block(_ reason: ShortString) {
        isBlocked = true
        updateOutput { _ in }
        if parameters.supportsBlockedNotify {
            send(Frame.method(.connectionBlocked, on: 0) { $0.write(shortString: reason) })
        }
        engine.block(self)
    }

    func unblock() {
        blockingQueue = nil
        isBlocked = false
        updateOutput { _ in }
        if parameters.supportsBlockedNotify { send(Frame.method(.connectionUnblocked, on: 0)) }
        processCommands()
    }

    // MARK: To the session

    func send(_ frame: ByteSlice) { send([.bytes(frame)]) }

    /// Passes a typed reply to an `InternalChannel`. Does nothing on a network connection.
    func sendInternalReply(_ sendInternalReply: @autoclosure () -> InternalChannel.Reply) {
        if isInternal { updateOutput { $0.replies.append(sendInternalReply()) } }
    }

    /// Queues frames for the socket. Does nothing on an internal connection.
    func send(_ chunks: [Outgoing]) {
        guard !isInternal else { return }
        for chunk in chunks { unsentBytes += chunk.count }
        updateOutput { $0.chunks += chunks }
    }

    /// Modifies the pending output and schedules `flush`. An empty `body` only schedules the flush.
    private func updateOutput(_ body: (inout ClientOutput) -> Void) {
        if output == nil { engine.markDirty(self) }
        var changed = output.take() ?? ClientOutput()
        body(&changed)
        output = changed
    }

    func scheduleConfirms(_ channel: AmqpChannel) {
        channelsWithConfirms.append(channel)
        updateOutput { _ in }
    }

    func flush() {
        for channel in exchange(&channelsWithConfirms, with: []) { channel.sendConfirms() }
        returnCredit(atLeast: DeliveryCredit.step)
        guard var pending = output.take() else { return }
        pending.isBlocked = isBlocked
        pending.chunks = AmqpConnectionState.coalesced(pending.chunks)
        pending.targetsMultipleQueues = targets.last != targets.before
        onOutput(pending)
    }

    private static func coalesced(_ chunks: [Outgoing]) -> [Outgoing] {
        var coalesced: [Outgoing] = []
        var rest = chunks[...]
        while let first = rest.first {
            let short = rest.prefix { $0.count < minChunkBytes }
            rest = rest.dropFirst(max(short.count, 1))
            guard short.count > 1 else {
                coalesced.append(first)
                continue
            }
            var writer = ByteWriter(capacity: short.reduce(0) { $0 + $1.count })
            for case .bytes(let bytes) in short { writer.write(bytes) }
            coalesced.append(.bytes(writer.finishSlice()))
        }
        return coalesced
    }
}

extension Destination {
    fileprivate var permissionName: ShortString {
        switch self {
        case .exchange(""): "amq.default"
        case .exchange(let name), .queue(let name): name
        }
    }
}

extension Array {
    /// The elements starting at index `count` and wrapping around.
    func rotated(by count: Int) -> ArraySlice<Element> {
        isEmpty ? [] : self[(count % self.count)...] + self[..<(count % self.count)]
    }
}
