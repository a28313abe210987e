// An open connection as `AmqpHost` knows it: its commands in their order, its channels, and what its session shall send.
//
// Owner: the loop of the queues.

import Authorization
import Basics
import Bytes
import Environment
import Monitoring
import Operations

/// What a connection has agreed on in its handshake.
struct ClientTerms: Sendable {
    var user: Name = ""
    var virtualHost: Name = "/"
    /// The user may do everything where it has no rights of its own.
    var isTrusted = false
    var frameMax = 0
    var channelsMax = 0
    /// The client understands a basic.cancel of the broker.
    var takesCancels = false
    /// It understands connection.blocked.
    var takesBlocks = false
    /// It expects that a prefetch counts for the consumers which its channel has already, as kombu does at every broker but RabbitMQ. Celery
    /// raises it for each job that waits for its time.
    var changesPrefetch = false
    /// Its messages may name any user.
    var isImpersonator = false
    /// It only carries messages to another queue, or to a person who looks at them: what it gives back was not delivered.
    var isCarrier = false
    /// Nil for an errand of the management API.
    var origin: ClientOrigin?
    /// Nil if the audit log already has the request that opened this connection.
    var audit: AmqpAudit?
}

/// What the management API shows of a connection.
struct ClientOrigin: Sendable {
    let peer: SocketAddress
    let own: SocketAddress
    let isEncrypted: Bool
    let mechanism: Name
    let heartbeatSeconds: Int
    let properties: FieldTable
    let time: Timestamp
}

/// What the host hands a session.
struct ClientOutput: Sendable {
    enum End: Sendable {
        /// The client has closed the connection, and `pieces` end with the response.
        case closed
        case failed(AmqpError)
    }

    var pieces: [Outgoing] = []
    /// Bytes of the commands that are done.
    var handledCount = 0
    var isBlocked = false
    /// The publishes go to several queues in turn.
    var isSpread = false
    var end: End?
}

final class AmqpClient {
    /// Unsent bytes at which leaders get no more credit.
    private static let deliveredMax = 256 << 10
    /// Unsent bytes at which commands wait. Deliveries alone hardly reach it, so that a client which writes before it reads goes on.
    private static let unsentMax = 2 * CommandAssembler.bodyMax + (8 << 20)
    /// Leaders get credit in steps of this size.
    private static let creditStep = 64 << 10
    /// Shorter frames are copied together, since each piece costs some 150 bytes of its own.
    private static let pieceMin = 4096
    private static let allowedMax = 1000

    private struct Permission: Hashable {
        let kind: Rights.Kind
        let subject: Destination
        let method: AuditedMethod
    }

    let id: UInt64
    let terms: ClientTerms
    let host: AmqpHost
    let virtualHost: VirtualHost
    var exclusiveQueues: [Uuid] = []
    private let hand: (ClientOutput) -> Void
    private var channels: [UInt16: AmqpChannel] = [:]
    /// Commands that wait for memory, or for the client to read. The session bounds their bytes.
    private var backlog: ArraySlice<Command> = []
    private var output: ClientOutput?
    /// Channels with confirms to send.
    private var confirming: [AmqpChannel] = []
    /// Bytes for the client that the session has not reported as sent.
    private var unsentCount = 0
    /// The weight of the messages that its channels have parked.
    private var parkedWeight = 0
    /// Bytes of its publishes that do not have their fates. After its end they count in the memory of the host.
    private var publishingCount = 0
    /// A queue of each of the last two publishes.
    private var targets: (last: Uuid?, before: Uuid?)
    /// The weight of deliveries for which each leader has got no credit back.
    private var owed: [NodeId: Int] = [:]
    /// What the rights of the user allow, as of a revision of them.
    private var allowed: (revision: Int, permissions: Set<Permission>) = (0, [])
    private(set) var isBlocked = false
    private var isPostponed = false
    /// The client has closed the connection, and waits for the response.
    private var isClosing = false
    private var hasEnded = false

    /// `hand` brings output to the session.
    init(id: UInt64, _ terms: ClientTerms, _ host: AmqpHost, hand: @escaping (ClientOutput) -> Void) {
        (self.id, self.terms, self.host, self.hand, virtualHost) = (id, terms, host, hand, host.table.host(terms.virtualHost))
    }

    var takesReplies: Bool { unsentCount < AmqpClient.unsentMax }
    var sortedChannels: [AmqpChannel] { channels.values.sorted { $0.number < $1.number } }

    func owns(_ queue: QueueDefinition) -> Bool { queue.home?.node == host.nodeId && queue.home?.owner == id }

    /// Whether the client still takes frames of the channel.
    func has(_ channel: AmqpChannel) -> Bool {
        channels[channel.number] === channel && (channel.isOpen || channel.isWaiting || isClosing)
    }

    // MARK: Rights

    /// Throws unless the user has the permission, and writes the decision to the audit log.
    func require(_ kind: Rights.Kind, _ subject: Destination, for method: AuditedMethod) throws(AmqpError) {
        let rights = virtualHost.rights[terms.user]
        let isAudited = terms.audit?.log.isConfigured ?? false
        if rights == nil, terms.isTrusted, !isAudited { return }
        if allowed.revision != virtualHost.rightsRevision || allowed.permissions.count > AmqpClient.allowedMax {
            allowed = (virtualHost.rightsRevision, [])
        }
        let permission = Permission(kind: kind, subject: subject, method: method)
        guard !allowed.permissions.contains(permission) else { return }
        let isAllowed = rights?.allows(kind, subject.nameForRights) ?? terms.isTrusted
        audit(permission, isAllowed: isAllowed, rule: rights == nil && isAllowed ? "default or super user" : "vhost permissions")
        guard isAllowed else {
            let title = if case .queue = subject { Title.queue } else { Title.exchange }
            throw AmqpError(
                .accessRefused,
                "\(kind) access to \(title(subject.nameForRights, virtualHost.name)) refused for user '\(terms.user)'")
        }
        if method.isPerMessage || !isAudited { allowed.permissions.insert(permission) }
    }

    /// Throws unless the user may publish or bind with these keys.
    func require(_ kind: Rights.Kind, keys: [Name], of name: Name, for method: AuditedMethod) throws(AmqpError) {
        guard !virtualHost.topicRights.isEmpty, let rights = virtualHost.topicRights[[terms.user, name]],
            let exchange = virtualHost.exchanges[name], exchange.kind == .topic,
            let key = keys.first(where: { !rights.allows(kind, $0) })
        else { return }
        audit(Permission(kind: kind, subject: .exchange(name), method: method), isAllowed: false, rule: "topic permissions")
        throw AmqpError(.accessRefused, "\(kind) access to topic '\(key)' in \(exchange.title) refused for user '\(terms.user)'")
    }

    private func audit(_ permission: Permission, isAllowed: Bool, rule: String) {
        let name = permission.subject.nameForRights
        let resource: AmqpAudit.Resource =
            if case .queue = permission.subject { .queue(name, in: virtualHost.name) } else {
                .exchange(name, in: virtualHost.name)
            }
        terms.audit?.record(
            "\(permission.kind)".uppercased(), resource, request: permission.method.rawValue, isAllowed: isAllowed, rule: rule)
    }

    /// Ends the connection if its virtual host is gone, or all rights of its user there.
    func checkAdmission() {
        guard let error = Accounts(host.context.replicas).admissionError(terms) else { return }
        forceClose(error.explanation)
    }

    // MARK: Fencing

    /// Closes the connection with 320, after which client libraries reconnect.
    func forceClose(_ reason: String) { end(.failed(AmqpError(.connectionForced, reason))) }

    private var consumers: [Consumer] { channels.values.flatMap(\.consumers.values) }

    /// Whether the connection owns or consumes one of the queues.
    func uses(anyOf queues: Set<Uuid>) -> Bool {
        exclusiveQueues.contains(where: queues.contains) || consumers.contains { queues.contains($0.handle.queue.id) }
    }

    func holdsMessage(of handle: QueueHandle, from offset: Int64) -> Bool {
        channels.values.contains { channel in
            let deliveries = channel.held.values + channel.uncommittedAcknowledgements.flatMap(\.deliveries)
            return deliveries.contains { $0.handle === handle && $0.id >= offset }
                || channel.parked.contains { entry, consumer in consumer.handle === handle && entry.id >= offset }
        }
    }

    /// Whether the connection has a queue or a lock that ends when its broker is fenced.
    var hasExclusiveState: Bool {
        exclusiveQueues.contains { host.table.queues[$0] != nil }
            || consumers.contains { consumer in
                let queue = consumer.handle.queue
                return consumer.terms.isExclusive || queue.declaration.isAutoDelete || queue.home?.node == host.nodeId
            }
    }

    // MARK: From the session

    func receive(_ commands: [Command]) {
        backlog += commands
        work()
    }

    func countSent(_ count: Int) {
        unsentCount -= count
        work()
        giveCredit(from: AmqpClient.creditStep)
    }

    /// The connection ends: its channels give back what they hold, and its exclusive queues go.
    func end(_ reason: ClientOutput.End? = nil) {
        guard !hasEnded else { return }
        (hasEnded, backlog) = (true, [])
        host.messageMemory.used += publishingCount
        for channel in sortedChannels { remove(channel) }
        discardQueues {}
        giveCredit(from: 1)
        host.remove(self)
        if let reason { change { $0.end = reason } }
    }

    private func discardQueues(then: @escaping () -> Void) {
        host.writer.discard(exchange(&exclusiveQueues, with: []).compactMap { host.table.queues[$0] }, then: then)
    }

    /// Responds when others see all that the client has done.
    private func close(_ method: ClientMethod) {
        isClosing = true
        var remaining = channels.count + 1
        let finish = { [self] in
            remaining -= 1
            guard remaining == 0 else { return }
            discardQueues { [self] in
                guard !hasEnded else { return }
                for channel in exchange(&confirming, with: []) { channel.sendConfirms() }
                end(.closed)
                send(Frame.method(method.responseId, on: 0))
            }
        }
        for channel in sortedChannels { channel.end(then: finish) }
        finish()
    }

    // MARK: Commands

    private func work() {
        let lastStep = host.routingSteps + AmqpHost.stepsPerTurn
        while !isBlocked, !isPostponed, !isClosing, unsentCount < AmqpClient.unsentMax, let command = backlog.first {
            guard host.routingSteps < lastStep else { return postpone() }
            if case .close = command.method.kind, channels.values.contains(where: \.isWaiting) { return }
            if let channel = channels[command.channel], channel.isWaiting {
                channel.backlog.append(backlog.removeFirst())
                continue
            }
            if command.content != nil, let alarm = host.alarm { return block(alarm) }
            backlog.removeFirst()
            do throws(AmqpError) {
                if try handle(command) { countHandled(command.byteCount) }
            } catch {
                countHandled(command.byteCount)
                fail(channels[command.channel], error.at(command.method.id))
            }
        }
        if backlog.isEmpty { backlog = [] }
    }

    private func postpone() {
        guard !isPostponed else { return }
        isPostponed = true
        host.postpone(self)
    }

    /// Others have had their turn.
    func proceed() {
        isPostponed = false
        work()
    }

    /// A channel waits no more. `commands` have waited with it.
    func resume(_ commands: [Command]) {
        guard !hasEnded else { return }
        backlog.insert(contentsOf: commands, at: backlog.startIndex)
        if !backlog.isEmpty { postpone() }
    }

    private func countHandled(_ byteCount: Int) { change { $0.handledCount += byteCount } }

    func beginPublish(_ byteCount: Int, to queue: Uuid?) {
        publishingCount += byteCount
        targets = (queue, targets.last)
    }

    func finishPublish(_ byteCount: Int) {
        publishingCount -= byteCount
        if hasEnded { host.messageMemory.used -= byteCount } else { countHandled(byteCount) }
    }

    /// Returns whether the command is done with its memory.
    private func handle(_ command: Command) throws(AmqpError) -> Bool {
        let (number, method) = (command.channel, command.method)
        switch (method.kind, number) {
        case (.close, 0): close(method)
        case (.updateSecret, 0): send(Frame.method(method.responseId, on: 0))
        case (_, 0): throw AmqpError(.channelError, "unexpected method in connection state running")
        case (.openChannel, _): try open(number)
        default:
            if let channel = channels[number] { return try channel.handle(command) }
            // Both sides may have closed the channel at one time.
            guard case .closeChannelOk = method.kind else { throw AmqpError(.channelError, "expected 'channel.open'") }
        }
        return true
    }

    private func open(_ number: UInt16) throws(AmqpError) {
        guard channels[number] == nil else { throw AmqpError(.channelError, "second 'channel.open' seen") }
        guard channels.count < terms.channelsMax else {
            throw AmqpError(
                .notAllowed,
                "number of channels opened (\(channels.count)) has reached the negotiated channel_max (\(terms.channelsMax))")
        }
        try host.requireRoom(AmqpChannel.weight)
        host.definitionMemory.used += AmqpChannel.weight
        channels[number] = AmqpChannel(number, self)
        if terms.origin != nil { host.count(.channelOpened) }
        send(Frame.method(MethodId(20, 11), on: number) { $0.write(long: []) })
    }

    /// Closes the channel for a soft error, and the connection for any other.
    func fail(_ channel: AmqpChannel?, _ error: AmqpError) {
        guard !error.isHard, let channel else { return end(.failed(error)) }
        channel.sendConfirms()
        channel.release()
        send(Frame.close(error, on: channel.number))
    }

    /// The number of the channel is free again.
    func remove(_ channel: AmqpChannel) {
        guard channels[channel.number] === channel else { return }
        channel.sendConfirms()
        channels[channel.number] = nil
        host.definitionMemory.used -= AmqpChannel.weight
        if terms.origin != nil { host.count(.channelClosed) }
        channel.release()
    }

    // MARK: Room

    /// A leader has sent a delivery.
    func owe(_ weight: Int, to leader: NodeId) {
        owed[leader, default: 0] += weight
        if owed[leader, default: 0] >= AmqpClient.creditStep { change { _ in } }
    }

    func countParked(_ weight: Int) {
        parkedWeight += weight
        change { _ in }
    }

    private func giveCredit(from least: Int) {
        guard unsentCount < AmqpClient.deliveredMax && parkedWeight < CommandAssembler.bodyMax || hasEnded else { return }
        for (leader, count) in owed.filter({ $0.value >= least }).sorted(by: { $0.key < $1.key }) {
            owed[leader] = nil
            host.mailroom.send(.credit(client: id, byteCount: count), to: leader)
        }
    }

    private func block(_ reason: Name) {
        isBlocked = true
        change { _ in }
        // Their commits would wait behind this publish, and that for the memory which they hold.
        for channel in sortedChannels where !channel.uncommittedMessages.isEmpty && host.messageMemory.isExceeded {
            fail(channel, AmqpChannel.noRoomForTransaction.at(MethodId(60, 40)))
        }
        if terms.takesBlocks { send(Frame.method(MethodId(10, 60), on: 0) { $0.write(name: reason) }) }
        host.block(self)
    }

    func unblock() {
        isBlocked = false
        change { _ in }
        if terms.takesBlocks { send(Frame.method(MethodId(10, 61), on: 0)) }
        work()
    }

    // MARK: To the session

    func send(_ frame: ByteSlice) { send([.bytes(frame)]) }

    func send(_ pieces: [Outgoing]) {
        for piece in pieces { unsentCount += piece.count }
        change { $0.pieces += pieces }
    }

    private func change(_ body: (inout ClientOutput) -> Void) {
        if output == nil { host.markDirty(self) }
        var changed = output.take() ?? ClientOutput()
        body(&changed)
        output = changed
    }

    func confirmSoon(_ channel: AmqpChannel) {
        confirming.append(channel)
        change { _ in }
    }

    func flush() {
        for channel in exchange(&confirming, with: []) { channel.sendConfirms() }
        giveCredit(from: AmqpClient.creditStep)
        guard var due = output.take() else { return }
        (due.isBlocked, due.pieces) = (isBlocked, AmqpClient.joined(due.pieces))
        due.isSpread = targets.last != targets.before
        hand(due)
    }

    private static func joined(_ pieces: [Outgoing]) -> [Outgoing] {
        var (joined, rest) = ([Outgoing](), pieces[...])
        while let first = rest.first {
            let short = rest.prefix { $0.count < pieceMin }
            rest = rest.dropFirst(max(short.count, 1))
            guard short.count > 1 else {
                joined.append(first)
                continue
            }
            var writer = ByteWriter(capacity: short.reduce(0) { $0 + $1.count })
            for case .bytes(let bytes) in short { writer.write(bytes) }
            joined.append(.bytes(writer.finishSlice()))
        }
        return joined
    }
}

extension Destination {
    fileprivate var nameForRights: Name {
        switch self {
        case .exchange(""): "amq.default"
        case .exchange(let name), .queue(let name): name
        }
    }
}

extension Array {
    /// All elements, from the one at `count`, around the end, on.
    func rotated(by count: Int) -> ArraySlice<Element> {
        isEmpty ? [] : self[(count % self.count)...] + self[..<(count % self.count)]
    }
}
