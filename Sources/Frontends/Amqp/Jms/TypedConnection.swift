// An AMQP connection that a JMS connection drives with values and callbacks. Permissions, limits, alarms, audit entries
// and failover therefore work as for AMQP clients, and exist only once.
//
// Owner: the connection's event loop.

import Basics
import Environment

final class TypedConnection {
    /// The memory charged for each command until it is handled, which bounds the number of pending commands.
    static let commandBytes = 128

    let state: AmqpConnectionState
    /// Called with each command's memory size in bytes.
    var onHold: (Int) -> Void = { _ in }
    /// Called after the channels have handled their replies.
    var onOutput: (ClientOutput) -> Void = { _ in }
    private var channels: [UInt16: TypedChannel] = [:]
    private var lastNumber: UInt16 = 0
    /// The channel for declarations. An error closes it, so it is reopened on demand.
    private var control: TypedChannel?

    init(id: UInt64, parameters: ConnectionParameters, engine: AmqpEngine) {
        var parameters = parameters
        parameters.hasTypedOutput = true
        parameters.supportsCancelNotify = true
        parameters.isJms = true
        parameters.maxChannels = Int(UInt16.max)
        parameters.maxFrameSize = Frame.maxSize
        weak var connection: TypedConnection?
        state = AmqpConnectionState(id: id, parameters: parameters, engine: engine) { output in
            // Defer, because the engine emits output while it is finishing a step.
            engine.loop.runNext { connection?.handle(output) }
        }
        connection = self
        engine.add(state)
    }

    var channelCount: Int { channels.count }

    /// Channel numbers are reused as late as possible, so that a closed channel's replies cannot reach its successor.
    func openChannel() -> TypedChannel {
        precondition(channels.count < UInt16.max, "the caller must limit the number of channels")
        repeat { lastNumber &+= 1 } while lastNumber == 0 || channels[lastNumber] != nil
        let channel = TypedChannel(lastNumber, of: self)
        channels[lastNumber] = channel
        channel.send(.openChannel)
        return channel
    }

    /// Runs declarations in order, up to the first error.
    func declare(_ methods: [ClientMethod.Kind], completion: @escaping (AmqpError?) -> Void) {
        if control?.isOpen != true { control = openChannel() }
        control?.call(methods, completion: completion)
    }

    func submit(_ kind: ClientMethod.Kind, content: Message? = nil, on channel: UInt16) {
        let byteCount = TypedConnection.commandBytes + (content?.memoryBytes ?? 0)
        onHold(byteCount)
        let method = ClientMethod(.unspecified, kind: kind)
        state.receive([
            Command(channel: channel, method: method, content: content.map { .message($0) }, byteCount: byteCount)
        ])
    }

    func remove(_ channel: TypedChannel) { channels[channel.number] = nil }

    /// The channels' pending callbacks are dropped.
    func disconnect() {
        onHold = { _ in }
        onOutput = { _ in }
        for channel in exchange(&channels, with: [:]).values { channel.dropCallbacks() }
        control = nil
        state.disconnect()
    }

    private func handle(_ output: ClientOutput) {
        guard !state.engine.isClosed else { return }
        for (number, reply) in output.replies { channels[number]?.handle(reply) }
        onOutput(output)
    }
}

/// A channel of a `TypedConnection`. An error closes it, and fails everything that is pending on it.
final class TypedChannel {
    let number: UInt16
    /// Receives deliveries, fetched messages, cancellations and the error that closes the channel.
    var onReply: (TypedReply) -> Void = { _ in }
    private let connection: TypedConnection
    /// One entry for each method that awaits its response. Only the last of a `call` has the completion.
    private var calls: Deque<((AmqpError?) -> Void)?> = []
    private var confirms = SortedDictionary<UInt64, (Bool) -> Void>()
    private var lastPublishTag: UInt64 = 0
    private var closingError: AmqpError?

    fileprivate init(_ number: UInt16, of connection: TypedConnection) {
        self.number = number
        self.connection = connection
    }

    var isOpen: Bool { closingError == nil }

    /// Sends a method that has no response.
    func send(_ method: ClientMethod.Kind, content: Message? = nil) {
        if isOpen { connection.submit(method, content: content, on: number) }
    }

    /// Sends methods that each have a response. May call back synchronously.
    func call(_ methods: [ClientMethod.Kind], completion: @escaping (AmqpError?) -> Void) {
        guard isOpen, !methods.isEmpty else { return completion(closingError) }
        calls.append(contentsOf: methods.dropLast().map { _ in nil } + [completion])
        for method in methods { send(method) }
    }

    /// The channel must be open, and in confirm mode. `completion` receives whether the message is stored.
    func publish(_ message: Message, as publication: Publication, completion: @escaping (Bool) -> Void) {
        lastPublishTag += 1
        confirms[lastPublishTag] = completion
        send(.publish(publication), content: message)
    }

    /// Requeues the unacked messages, and calls back once the acknowledgements are stored.
    func close(completion: @escaping () -> Void) {
        onReply = { _ in }
        call([.closeChannel]) { [self] error in
            if error == nil { finish(TypedChannel.closed) }
            completion()
        }
    }

    fileprivate func handle(_ reply: TypedReply) {
        switch reply {
        case .completed: calls.popFirst()??(nil)
        case .confirmed(let tag, let isStored, let isMultiple):
            guard isMultiple else { return confirms.removeValue(forKey: tag)?(isStored) ?? () }
            for (_, completion) in confirms.remove(through: tag) { completion(isStored) }
        case .channelClosed(let error):
            send(.closeChannelOk)
            let onReply = onReply
            finish(error)
            onReply(reply)
        case .delivered, .fetched, .consumerCanceled, .notStored, .returned: onReply(reply)
        }
    }

    private func finish(_ error: AmqpError) {
        let (calls, confirms) = (calls, confirms)
        closingError = error
        dropCallbacks()
        connection.remove(self)
        for completion in calls { completion?(error) }
        for (_, completion) in confirms { completion(false) }
    }

    fileprivate func dropCallbacks() {
        closingError = closingError ?? TypedChannel.closed
        onReply = { _ in }
        calls = []
        confirms = SortedDictionary()
    }

    private static let closed = AmqpError(.channelError, explanation: "the channel is closed")
}
