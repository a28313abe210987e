// A JMS consumer or queue browser. It has its own channel, with one engine consumer for each queue that it reads.
//
// The client does much of JMS itself. After a rollback or `recover` it redelivers from its own memory, so the messages
// stay unacked here until the client acknowledges them, gives up on them, or closes the consumer.
//
// A message that the application has does not count against the prefetch, or a long transaction would stall. The engine's
// prefetch is therefore raised by the number of such messages. With a prefetch of 0, it allows one message per pull.
//
// Owner: the connection's event loop.

import Basics
import Environment
import MetadataService
import OpenWire
import QueueEngine

final class JmsConsumer {
    private typealias Entry = DispatchedMessages.Entry

    /// How often a consumer checks whether its deleted queue exists again.
    private static let resubscribeInterval = Duration.milliseconds(250)
    /// Bounds `groups`. A group that is forgotten is announced as new again.
    private static let maxGroups = 4096

    let id: ConsumerId
    let isBrowser: Bool
    private let destination: JmsDestination
    private let subscriptionName: String?
    private let plan: SubscriptionPlan
    private let connection: JmsConnection
    private var channel: CallbackChannel?
    private var dispatched: DispatchedMessages
    private var prefetch: Int
    /// The engine's prefetch last set for each source.
    private var windows: [Prefetch] = []
    /// Identifies the pull in progress.
    private var pullNumber: Int64?
    private var pullTimer: TimerToken?
    /// When the last pull ends, or would have ended without a message.
    private var pullDeadline = Instant.distantFuture
    /// The hashes of the message groups that the consumer has been sent.
    private var groups: Set<UInt64> = []
    /// The sources whose browse has not ended.
    private var browsedCount: Int

    init(_ info: ConsumerInfo, plan: SubscriptionPlan, of connection: JmsConnection) {
        id = info.consumer
        isBrowser = info.isBrowser
        destination = info.destination
        subscriptionName = info.subscription
        self.plan = plan
        self.connection = connection
        dispatched = DispatchedMessages(sourceCount: plan.sources.count)
        // A browser takes nothing from other consumers, so it need not pull.
        prefetch = max(info.isBrowser ? 1 : 0, Int(info.prefetch))
        browsedCount = plan.sources.count
    }

    private var engine: LoopEngine { connection.engine }

    // MARK: Starting and closing

    func start(completion: @escaping JmsConnection.Completion) {
        connection.retryWhileLocked { [self] done in
            connection.queues.declare(plan.declarations) { [self] error in
                if error == nil { consume(completion: done) } else { done(error) }
            }
        } completion: { [self] error in
            guard let error else { return completion(nil) }
            let isInUse = error.isInUse || error.kind == .inUse
            let exception = subscriptionName.flatMap {
                isInUse ? JavaException.jms("the durable subscription '\($0)' is in use") : nil
            }
            deleteOwnQueue { completion(exception ?? JavaException(error)) }
        }
    }

    private func consume(completion: @escaping (QueueError?) -> Void) {
        let channel = connection.queues.openChannel()
        self.channel = channel
        channel.onEvent = { [self] in handle($0) }
        windows = plan.sources.indices.map(window)
        channel.send(.setPrefetch(windows[0], isShared: false))
        channel.call(plan.sources.map { .consume($0.subscription) }) { [self] error in
            if error != nil { self.channel = nil }
            completion(error)
        }
    }

    /// Returns the unfinished messages to their queues. Those that the application has not seen were only prefetched,
    /// and must not count as delivered: short-lived consumers would otherwise turn them into dead letters.
    func close(lastDelivered: Int64, completion: @escaping () -> Void) {
        stopPulling()
        guard let channel = channel.take() else { return deleteOwnQueue(completion: completion) }
        channel.send(.limitSeen(to: dispatched.lastSeenTag(lastDelivered: lastDelivered)))
        channel.close { [self] in deleteOwnQueue(completion: completion) }
    }

    private func deleteOwnQueue(completion: @escaping () -> Void) {
        guard let name = plan.ownQueue, connection.virtualHost.queues[name] != nil else { return completion() }
        connection.queues.declare([.deleteQueue(name, ifUnused: false, ifEmpty: false)]) { _ in completion() }
    }

    // MARK: Dispatching

    private func handle(_ event: SessionEvent) {
        switch event {
        case .delivered(let run, let firstTag, let consumer, let queue):
            guard let source = plan.sources.firstIndex(where: { $0.subscription.tag == consumer }) else { return }
            for (tag, entry) in zip(firstTag..., run.entries) {
                var message = JmsMessage(entry, of: queue.id, for: plan.sources[source].destination)
                message.id.brokerSequence = engine.nextSerial()
                message.brokerOutTime = engine.node.wallClock.milliseconds
                if !isBrowser { markGroup(of: &message) }
                dispatched.add(message, tag: tag, source: source)
                dispatch(message)
            }
        case .consumerEnded where isBrowser:
            browsedCount -= 1
            if browsedCount == 0 { dispatch(nil) }
        case .consumerEnded(let tag):
            if let source = plan.sources.firstIndex(where: { $0.subscription.tag == tag }) {
                handleDeletion(of: source)
            }
        case .channelFailed(let error): if channel != nil { connection.report(JavaException(error)) }
        case .responded, .directReply, .confirmed, .notStored, .returned, .blocked, .unblocked: break
        }
    }

    private func markGroup(of message: inout JmsMessage) {
        guard let group = message.group.map({ stableHash(Array($0.utf8)) }) else { return }
        if groups.count == JmsConsumer.maxGroups { groups = [] }
        message.isFirstOfGroup = groups.insert(group).inserted
        if message.groupSequence < 0 { groups.remove(group) }
    }

    /// As in ActiveMQ, the consumer of a deleted queue continues when the queue is created again. Nobody else would create
    /// the queue or binding of a subscriber.
    private func handleDeletion(of source: Int) {
        let deleted = plan.sources[source].destination
        let exception = JavaException.invalidDestination(
            "a queue of \(destination.url) was deleted while it had a consumer")
        if deleted.isTemporary {
            connection.report(exception)
        } else if deleted.isTopic || deleted.virtualTopic != nil {
            connection.fail(exception)
        } else {
            resubscribe(to: source)
        }
    }

    private func resubscribe(to source: Int) {
        guard let channel, channel.isOpen else { return }
        let subscription = plan.sources[source].subscription
        guard connection.virtualHost.queues[subscription.queue] != nil else {
            engine.after(JmsConsumer.resubscribeInterval) { [weak self] in self?.resubscribe(to: source) }
            return
        }
        channel.send(.setPrefetch(windows[source], isShared: false))
        channel.call([.consume(subscription)]) { [self] error in
            if let error, self.channel != nil { connection.fail(JavaException(error)) }
        }
    }

    private func dispatch(_ message: JmsMessage?) {
        connection.send(.dispatch(MessageDispatch(message, to: id, at: destination)))
        guard pullNumber != nil else { return }
        stopPulling()
        updateWindows()
    }

    func setPrefetch(_ count: Int32) {
        prefetch = max(isBrowser ? 1 : 0, Int(count))
        updateWindows()
    }

    private func window(of source: Int) -> Prefetch {
        let counts = dispatched.counts[source]
        guard prefetch == 0 else { return .limited(prefetch + counts.seen) }
        return pullNumber == nil ? .paused : .limited(counts.all + 1)
    }

    private func updateWindows() {
        for source in windows.indices where windows[source] != window(of: source) {
            windows[source] = window(of: source)
            channel?.send(.setConsumerPrefetch(windows[source], tag: plan.sources[source].subscription.tag))
        }
    }

    /// Dispatches one message, or none after `timeout`. A message that is ready is found even without a timeout.
    func pull(timeout: Int64) {
        let limit = Duration.milliseconds(max(0, min(timeout, Int64(Message.maxTtlMilliseconds))))
        pull(until: timeout == 0 ? .distantFuture : engine.loop.now + limit)
    }

    private func pull(until deadline: Instant) {
        guard prefetch == 0 else { return }
        stopPulling()
        pullDeadline = deadline
        let number = engine.nextSerial()
        pullNumber = number
        updateWindows()
        guard deadline != .distantFuture else { return }
        channel?.call(plan.sources.map { .drain(tag: $0.subscription.tag) }) { [self] _ in
            guard pullNumber == number else { return }
            pullTimer = engine.after(max(.zero, deadline - engine.loop.now)) { [self] in
                pullTimer = nil
                dispatch(nil)
            }
        }
    }

    func stopPulling() {
        pullNumber = nil
        if let timer = pullTimer.take() { engine.loop.cancel(timer) }
    }

    // MARK: Acknowledging

    /// Handles an acknowledgement outside a transaction. One that matches nothing is a remnant of a failover.
    func acknowledge(_ ack: MessageAck, completion: @escaping JmsConnection.Completion) {
        switch ack.kind {
        case _ where isBrowser: finish(dispatched.received(in: ack))
        case .delivered, .redelivered: markSeen(in: ack)
        case .standard, .individual, .unmatched: finish(acknowledged(by: ack) ?? [])
        case .poison, .expired: return giveUp(on: ack, completion: completion)
        case nil: return completion(.illegalState("unknown acknowledgement type \(ack.kindCode)"))
        }
        completion(nil)
    }

    func markSeen(in ack: MessageAck) { markSeen(dispatched.received(in: ack)) }

    private func markSeen(_ entries: [Entry]) {
        for entry in entries { dispatched.markSeen(entry) }
        updateWindows()
    }

    /// Returns nil if `ack` matches no messages. If it is ambiguous, the client and the broker disagree about which
    /// messages are unfinished, and a guess could lose one. A new connection makes both start over.
    func acknowledged(by ack: MessageAck) -> [DispatchedMessages.Entry]? {
        guard channel?.isOpen == true else { return nil }
        switch dispatched.match(ack) {
        case .matched(let entries): return entries
        case .unmatched: return nil
        case .ambiguous:
            connection.reconnect(
                because:
                    "cannot tell which messages an acknowledgement covers after a failover; they will be redelivered")
            return nil
        }
    }

    /// The windows shrink first, so that the acknowledgements do not make room for more messages than are wanted.
    private func finish(_ entries: [Entry], as disposition: Disposition = .acknowledged) {
        for entry in forget(entries) {
            channel?.send(.acknowledge(Acknowledgement(.run(first: entry.tag, count: 1), as: disposition)))
        }
    }

    /// Returns the entries that were still there.
    @discardableResult
    func forget(_ entries: [DispatchedMessages.Entry]) -> [DispatchedMessages.Entry] {
        defer { updateWindows() }
        return entries.filter { dispatched.remove($0) }
    }

    /// Takes the deliveries out of the channel for a commit, so that closing the consumer does not requeue them.
    func takeDeliveries(_ entries: [DispatchedMessages.Entry]) -> Commit.Input? {
        guard let channel = channel?.state else { return nil }
        return Commit.Input(channel: channel, settlements: [channel.takeDeliveries(tags: entries.map(\.tag))])
    }

    // MARK: Dead letters

    private func giveUp(on ack: MessageAck, completion: @escaping JmsConnection.Completion) {
        let failure = DeliveryFailure(ack)
        let entries = acknowledged(by: ack) ?? []
        func route(of entry: Entry) -> DeliveryFailure.Route {
            failure.route(from: queue(of: entry), isPersistent: entry.isPersistent)
        }
        finish(entries.filter { route(of: $0) == .none })
        finish(entries.filter { route(of: $0) == .deadLetterTopic }, as: .rejected)
        // The client discards a duplicate without returning from its `receive`, and does not pull again.
        if failure.isDuplicate, pullNumber == nil { pull(until: pullDeadline) }
        // Later commands wait, so that a client normally finds the dead letters when its next command completes.
        let resume = connection.suspend(completion)
        gather(entries.filter { route(of: $0) == .copy }) { entry, done in
            moveToDeadLetterQueue(entry, failure: failure, completion: done)
        } completion: { [engine] (errors: [JavaException?]) in
            guard !errors.isEmpty else { return resume(nil) }
            // The mover acknowledges the last message first.
            engine.loop.runNext { if !engine.isClosed { resume(errors.compactMap(\.self).first) } }
        }
    }

    /// Nil if it has been deleted.
    private func queue(of entry: Entry) -> QueueDefinition? {
        connection.virtualHost.queues[plan.sources[entry.source].subscription.queue]
    }

    /// Calls back early if the move is delayed. A later failure is then reported to the connection.
    private func moveToDeadLetterQueue(
        _ entry: Entry, failure: DeliveryFailure, completion: @escaping JmsConnection.Completion
    ) {
        guard let channel = channel?.state, let delivery = channel.takeDelivery(tag: entry.tag) else {
            return completion(nil)
        }
        dispatched.markPoison(entry)
        var waiter: JmsConnection.Completion? = completion
        let message = PoisonMessage(
            channel: channel, tag: entry.tag, delivery: delivery, destination: plan.sources[entry.source].destination,
            failure: failure
        ) { [weak self] in
            self?.updateWindows()
            waiter.take()?(nil)
        } completion: { [weak self] outcome in
            guard case .notMoved(let error) = outcome else {
                self?.forget([entry])
                waiter.take()?(nil)
                return
            }
            self?.updateWindows()
            if let waiter { waiter(error) } else if let error { self?.connection.report(error) }
        }
        engine.jms.poisonMessages.add(message)
    }
}
