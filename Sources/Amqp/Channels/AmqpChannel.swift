// A channel: handles its methods one after the other. While one waits for a leader or for the controller, the later ones of this channel wait,
// too. The extensions have what concerns definitions and messages.
//
// Owner: the loop of the queues.

import Basics
import Bytes
import Environment

final class AmqpChannel {
    static let weight = 640
    /// For how long the end of a channel waits for its messages and acknowledgements to be stored.
    private static let closeTime = Duration.seconds(10)

    /// What the client learns of its publishes.
    enum Mode {
        case plain
        /// Each gets an ack or a nack.
        case confirming
        /// Publishes and acknowledgements wait for a commit.
        case transactional
    }

    let number: UInt16
    let client: AmqpClient
    let host: AmqpHost
    let virtualHost: VirtualHost
    var mode = Mode.plain
    var confirms = Confirms()
    var pace = Pace()
    var published = Meter()
    var delivered = Meter()
    /// Publishes that do not have their fates, and who waits until there is none.
    var openCount = 0
    var onPublished: [() -> Void] = []
    var uncommittedMessages: [RoutedMessage] = []
    var uncommittedAcknowledgements: [(deliveries: [Delivery], outcome: Acknowledgement.Outcome)] = []
    var consumers: [Name: Consumer] = [:]
    /// The consumer of direct replies, and the address at which others reach it.
    var replies: (tag: Name, address: Name)?
    /// Deliveries that are not acknowledged, by their tags: `firstHeld <= tag <= lastTag`.
    var held: [UInt64: Delivery] = [:]
    var firstHeld: UInt64 = 1
    var lastTag: UInt64 = 0
    /// Deliveries that each later consumer may hold, and all consumers together; 0 for any number.
    var prefetch = (each: 0, all: 0)
    /// Deliveries that consumers hold, including those that a commit will acknowledge.
    var consumedCount = 0
    /// Messages for its consumers beyond `prefetch.all`: each leader knows only of its own queue.
    var parked: ArraySlice<(entry: QueuedMessage, consumer: Consumer)> = []
    /// Looks for deliveries that are held too long.
    var heldTimer: (token: TimerToken, time: Instant)?
    /// The queue that an empty name stands for.
    var lastQueue: Name?
    /// Changes of definitions that the present method has made.
    var commitCount = 0
    /// Commands behind one that waits.
    var backlog: [Command] = []
    private var waitCount = 0
    /// Tags of consumers whose queues have ended while a method waits. Its response comes first.
    var endedTags: [Name] = []
    /// The queues to which it has said something that has no answer.
    private var touched: [Uuid: QueueHandle] = [:]
    private var touchedMax = 1024
    /// False once either side has closed the channel. If the broker has, it drops all methods until the client agrees.
    private(set) var isOpen = true

    init(_ number: UInt16, _ client: AmqpClient) {
        (self.number, self.client, host, virtualHost) = (number, client, client.host, client.virtualHost)
    }

    var isWaiting: Bool { waitCount > 0 }

    /// Returns whether the command is done with its memory. Else it tells the client when it is.
    func handle(_ command: Command) throws(AmqpError) -> Bool {
        let method = command.method
        guard isOpen else {
            if case .closeChannel = method.kind { client.send(Frame.method(method.responseId, on: number)) }
            if case .closeChannelOk = method.kind { client.remove(self) }
            return true
        }
        commitCount = 0
        switch method.kind {
        case .publish(let publication): return try publish(publication, command)
        case .acknowledge(let acknowledgement): try acknowledge(acknowledgement)
        case .closeChannel: close(method)
        case .flow(let isActive):
            guard isActive else { throw AmqpError(.notImplemented, "active=false") }
            respond(to: method) { $0.write(bits: true) }
        case .declareExchange(let declaration): try declare(declaration, method)
        case .deleteExchange(let name, let ifUnused): try deleteExchange(name.withoutLineEnds, ifUnused: ifUnused, method)
        case .declareQueue(let declaration): try declare(declaration, method)
        case .purge(let name): try purge(name, method)
        case .deleteQueue(let name, let ifUnused, let ifEmpty): try deleteQueue(name, ifUnused: ifUnused, ifEmpty: ifEmpty, method)
        case .bind(let binding): try bind(checked(binding, isUnbind: false), method)
        case .unbind(let binding): try unbind(checked(binding, isUnbind: true), method)
        case .selectConfirms: try select(.confirming, method)
        case .selectTransactions: try select(.transactional, method)
        case .commit: try commit(method)
        case .rollback: try rollback(method)
        case .qos(let size, let count, let isGlobal): try setPrefetch(size: size, count: Int(count), isGlobal: isGlobal, method)
        case .consume(let subscription): try consume(subscription, method)
        case .cancel(let tag): cancel(tag, method)
        case .get(let name, let needsAcknowledgement): try get(from: name, needsAcknowledgement: needsAcknowledgement, method)
        case .recover(let requeues): try recover(requeues: requeues, method)
        case .ignored: break
        default: throw AmqpError(.commandInvalid, "unimplemented method")
        }
        return true
    }

    func respond(to method: ClientMethod, _ fields: (inout ByteWriter) -> Void = { _ in }) {
        if method.wantsResponse, isOpen { client.send(Frame.method(method.responseId, on: number, fields)) }
    }

    /// Sends a method with the content of `message`.
    func send(_ id: MethodId, _ message: Message, properties: ByteSlice? = nil, _ fields: (inout ByteWriter) -> Void) {
        client.send(Frame.method(id, on: number, fields))
        client.send(Frame.content(properties ?? message.properties, message.body, on: number, frameMax: client.terms.frameMax))
    }

    // MARK: Waiting

    /// Returns what goes on with `method` later. No other method of the channel begins before that has run; the channel may end meanwhile.
    func waiting<Value>(_ method: ClientMethod, _ then: @escaping (Value) throws(AmqpError) -> Void) -> (Value) -> Void {
        waitCount += 1
        return { [self] value in
            waitCount -= 1
            do throws(AmqpError) {
                try then(value)
            } catch {
                if isOpen { client.fail(self, error.at(method.id)) }
            }
            guard !isWaiting else { return }
            sendCancels()
            client.resume(exchange(&backlog, with: []))
        }
    }

    /// Asks the leader of a queue. `then` gets nil if the queue was deleted meanwhile.
    func ask(
        _ question: Question, of queue: QueueDefinition, _ method: ClientMethod, then: @escaping (Answer?) throws(AmqpError) -> Void
    ) {
        let finish = waiting(method) { (reply: QueueHandle.Reply) throws(AmqpError) in
            switch reply {
            case .answered(let answer): try then(answer)
            case .gone: try then(nil)
            case .timedOut:
                throw AmqpError(.resourceError, "\(queue.title) has no leader that answers: start its brokers, and try again")
            }
        }
        host.handle(of: queue).ask(question, then: finish)
    }

    func touch(_ handle: QueueHandle) {
        guard touched.updateValue(handle, forKey: handle.queue.id) == nil, touched.count > touchedMax else { return }
        touched = touched.filter { !$0.value.isGone }
        touchedMax = max(1024, 2 * touched.count)
    }

    /// `then` runs when the publishes so far have their fates and all else is stored, so that every other client sees it; it learns whether
    /// that has happened in time. It may run at once.
    func flush(within time: Duration, then: @escaping (Bool) -> Void) {
        let handles = exchange(&touched, with: [:]).sorted { $0.key < $1.key }.map(\.value).filter { !$0.isGone }
        var remaining = handles.count + (openCount > 0 ? 1 : 0)
        guard remaining > 0 else { return then(true) }
        let timer = host.after(time) {
            remaining = -1
            then(false)
        }
        let finish = { [host] in
            remaining -= 1
            guard remaining == 0 else { return }
            host.loop.cancel(timer)
            then(true)
        }
        if openCount > 0 {
            onPublished.append(finish)
            host.linger.finish()
        }
        for handle in handles { handle.ask(.flush, within: time + .seconds(1)) { _ in finish() } }
    }

    // MARK: End

    private func close(_ method: ClientMethod) {
        end(
            then: waiting(method) { [self] in
                client.remove(self)
                client.send(Frame.method(method.responseId, on: number))
            })
    }

    /// Ends the channel for its client. `then` runs when others see that.
    func end(then: @escaping (()) -> Void) {
        release()
        flush(within: AmqpChannel.closeTime) { _ in then(()) }
    }

    /// Others get what the channel holds.
    func release() {
        guard isOpen else { return }
        isOpen = false
        endReplies()
        forgetUncommitted()
        for consumer in consumers.values.sorted(by: { $0.terms.id < $1.terms.id }) { remove(consumer) }
        finish(takeHeld(upTo: lastTag), .requeued)
        if let timer = heldTimer.take() { host.loop.cancel(timer.token) }
    }
}
