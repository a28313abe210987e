// An open connection as the virtual host knows it: its commands in their order, its channels, and what its session shall send.
//
// Owner: the loop of the virtual host.

import Bytes

/// What a connection has agreed on in its handshake.
struct ClientTerms: Sendable {
    var user: Name = ""
    var frameMax = 0
    var channelsMax = 0
    /// The client understands a basic.cancel of the broker.
    var takesCancels = false
    /// It understands connection.blocked.
    var takesBlocks = false
}

/// What the virtual host hands a session.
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
    var end: End?
}

final class AmqpClient {
    /// Unsent bytes at which consumers get nothing more.
    private static let deliveredMax = 1 << 20
    /// Unsent bytes at which commands wait. Deliveries alone never reach it, so that a client which writes before it reads goes on.
    private static let unsentMax = deliveredMax + CommandAssembler.bodyMax + (2 << 20)
    /// Shorter frames are copied together, since each piece costs some 150 bytes of its own.
    private static let pieceMin = 1024

    let id: UInt64
    let terms: ClientTerms
    unowned let host: VirtualHost
    var exclusiveQueues: Set<Name> = []
    /// How often it has got room for deliveries again. Channels take turns in being first, or one could use up all of it.
    private var refillCount = 0
    private let hand: (ClientOutput) -> Void
    private var channels: [UInt16: AmqpChannel] = [:]
    /// Commands that wait for memory, or for the client to read. The session bounds their bytes.
    private var backlog: ArraySlice<Command> = []
    private var output: ClientOutput?
    /// Bytes for the client that the session has not reported as sent.
    private var unsentCount = 0
    private var isBlocked = false
    private var isPostponed = false
    private var hasEnded = false

    /// `hand` brings output to the session.
    init(id: UInt64, _ terms: ClientTerms, _ host: VirtualHost, hand: @escaping (ClientOutput) -> Void) {
        (self.id, self.terms, self.host, self.hand) = (id, terms, host, hand)
    }

    var takesDeliveries: Bool { unsentCount < AmqpClient.deliveredMax && !hasEnded }
    var takesReplies: Bool { unsentCount < AmqpClient.unsentMax }

    // MARK: From the session

    func receive(_ commands: [Command]) {
        backlog += commands
        work()
    }

    func countSent(_ count: Int) {
        let wasFull = !takesDeliveries
        unsentCount -= count
        // Commands first: deliveries must not keep a cancel waiting.
        work()
        guard wasFull else { return }
        refillCount += 1
        for number in channels.keys.sorted().rotated(by: refillCount) { channels[number]?.dispatch() }
    }

    /// The connection ends: its channels give back what they hold, and its exclusive queues go.
    func end(_ reason: ClientOutput.End? = nil) {
        guard !hasEnded else { return }
        (hasEnded, backlog) = (true, [])
        for (_, channel) in channels.sorted(by: { $0.key < $1.key }) { remove(channel) }
        for name in exclusiveQueues { if let queue = host.queues[name] { host.delete(queue) } }
        host.remove(self)
        if let reason { change { $0.end = reason } }
    }

    // MARK: Commands

    private func work() {
        let lastStep = host.routingSteps + VirtualHost.stepsPerTurn
        while !isBlocked, !isPostponed, unsentCount < AmqpClient.unsentMax, let command = backlog.first {
            guard host.routingSteps < lastStep else {
                isPostponed = true
                return host.postpone(self)
            }
            if command.content != nil, host.messageMemory.isExceeded { return block() }
            backlog.removeFirst()
            change { $0.handledCount += command.byteCount }
            do throws(AmqpError) {
                try handle(command)
            } catch {
                let error = error.at(command.method.id)
                guard !error.isHard, let channel = channels[command.channel] else { return end(.failed(error)) }
                channel.fail(error)
            }
            host.routeDeadLetters()
        }
        if backlog.isEmpty { backlog = [] }
    }

    /// Others have had their turn.
    func proceed() {
        isPostponed = false
        work()
    }

    private func handle(_ command: Command) throws(AmqpError) {
        let (number, method) = (command.channel, command.method)
        switch (method.kind, number) {
        case (.close, 0):
            end(.closed)
            send(Frame.method(method.responseId, on: 0))
        case (.updateSecret, 0): send(Frame.method(method.responseId, on: 0))
        case (_, 0): throw AmqpError(.channelError, "unexpected method in connection state running")
        case (.openChannel, _): try open(number)
        default:
            guard let channel = channels[number] else {
                // Both sides may have closed the channel at one time.
                if case .closeChannelOk = method.kind { return }
                throw AmqpError(.channelError, "expected 'channel.open'")
            }
            try channel.handle(command)
        }
    }

    private func open(_ number: UInt16) throws(AmqpError) {
        guard channels[number] == nil else { throw AmqpError(.channelError, "second 'channel.open' seen") }
        guard channels.count < terms.channelsMax else {
            throw AmqpError(
                .notAllowed,
                "number of channels opened (\(channels.count)) has reached the negotiated channel_max (\(terms.channelsMax))")
        }
        try host.definitionMemory.take(AmqpChannel.weight)
        channels[number] = AmqpChannel(number, self)
        send(Frame.method(MethodId(20, 11), on: number) { $0.write(long: []) })
    }

    /// The number of the channel is free again.
    func remove(_ channel: AmqpChannel) {
        channels[channel.number] = nil
        host.definitionMemory.used -= AmqpChannel.weight
        channel.release()
    }

    // MARK: Memory

    private func block() {
        isBlocked = true
        change { _ in }
        // Their commits would wait behind this publish, and that for the memory which they hold.
        for (_, channel) in channels.sorted(by: { $0.key < $1.key }) where !channel.uncommittedMessages.isEmpty {
            channel.fail(AmqpChannel.noRoomForTransaction.at(MethodId(60, 40)))
        }
        if terms.takesBlocks { send(Frame.method(MethodId(10, 60), on: 0) { $0.write(name: "low on memory") }) }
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

    func flush() {
        guard var due = output.take() else { return }
        (due.isBlocked, due.pieces) = (isBlocked, AmqpClient.joined(due.pieces))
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

extension Array {
    /// All elements, from the one at `count`, around the end, on.
    func rotated(by count: Int) -> ArraySlice<Element> {
        isEmpty ? [] : self[(count % self.count)...] + self[..<(count % self.count)]
    }
}
