// Carries out an AMQP tx.commit or a JMS commit. Once started, it needs no connection: it holds the acknowledged deliveries
// itself, so a client that disconnects cannot return them to their queues while its messages are being stored.
//
//     route the messages → check their queues and delay logs → store the messages → store the acknowledgements
//
// A failure in the first two steps leaves nothing behind. The commit is not atomic if this broker dies, or if a queue
// fills up or fails after its check. The order of the steps then repeats the inputs instead of losing them.
//
// Owner: the connection's event loop.

import Basics
import Bytes
import ClusterImage
import Configuration
import DataPath
import DelayedDelivery
import Environment
import MetadataService
import ReplicaManagement

final class Commit {
    enum Failure {
        /// Nothing was stored.
        case rolledBack(reason: String)
        /// Some of the messages may be stored.
        case incomplete(reason: String)
    }

    /// The deliveries of one channel that the transaction has settled.
    struct Input {
        let channel: AmqpChannel
        let settlements: [Settlement]
    }

    private typealias Target = (queue: QueueDefinition, demand: QueueDemand)

    private struct DelayLog: Hashable {
        let target: DelayTarget
        let day: DueDay
    }

    private enum Capacity: Equatable {
        case available
        case diskFull
        case refused(reason: String)
    }

    private static let pollInterval = Duration.milliseconds(20)
    private static let diskPollInterval = Duration.milliseconds(250)

    /// Called for each mandatory message that no queue receives.
    var onReturn: (Message) -> Void = { _ in }
    /// Called when the messages are stored, before the inputs are settled.
    var willSettle: () -> Void = {}

    private let client: AmqpConnectionState
    private let engine: AmqpEngine
    private let inputs: [Input]
    private let messageCount: Int
    private let routedMessage: (Int) throws(AmqpError) -> RoutedMessage
    private var messages: [RoutedMessage] = []
    private var targets: [Uuid: Target] = [:]
    /// The bytes of the scheduled messages.
    private var delayedBytes: [DelayLog: Int] = [:]
    private var publishedCount = 0
    private var storedCount = 0
    private var worstOutcome = PublishOutcome.stored
    private var completion: ((Failure?) -> Void)?

    /// `routedMessage` is called once for each index below `messageCount`, in order.
    init(
        for client: AmqpConnectionState, inputs: [Input], messageCount: Int,
        routedMessage: @escaping (Int) throws(AmqpError) -> RoutedMessage
    ) {
        self.client = client
        engine = client.engine
        self.inputs = inputs
        self.messageCount = messageCount
        self.routedMessage = routedMessage
    }

    /// After a failure, the inputs are unacked again. May call back synchronously.
    func run(completion: @escaping (Failure?) -> Void) {
        self.completion = completion
        engine.acceptedWrites.add()
        if messageCount == 0 { settleInputs() } else { route() }
    }

    private func finish(_ failure: Failure?) {
        completion.take()?(failure)
        engine.acceptedWrites.remove()
    }

    private func abandon(_ failure: Failure) {
        for input in inputs { input.channel.restore(input.settlements) }
        finish(failure)
    }

    // MARK: Before the first write

    /// AMQP publishers are blocked before they publish, but a JMS transaction meets flow control only at its commit.
    private var appliesFlowControl: Bool { client.parameters.isJms }

    private func awaitFlowControl(after delay: Duration = Commit.pollInterval, then next: @escaping () -> Void) {
        guard !client.hasEnded, !engine.node.isStopping else {
            return abandon(.rolledBack(reason: "the connection is closing"))
        }
        engine.after(delay, action: next)
    }

    private func route() {
        if appliesFlowControl, messages.isEmpty, engine.alarms.current != nil { return awaitFlowControl(then: route) }
        let slice = engine.work.slice()
        while messages.count < messageCount {
            guard engine.work.isWithin(slice) else {
                engine.after(.milliseconds(1), action: route)
                return
            }
            do throws(AmqpError) {
                try add(routedMessage(messages.count))
            } catch {
                return abandon(.rolledBack(reason: error.explanation))
            }
        }
        awaitSubscribers()
    }

    private func add(_ routed: RoutedMessage) throws(AmqpError) {
        messages.append(routed)
        engine.work.spend(1 + routed.route.queues.count / 4)
        for delay in routed.route.delays {
            let day = DueDay(of: engine.delayed.dueTime(after: delay))
            let log = DelayLog(target: DelayTarget(exchange: delay.exchange.id), day: day)
            delayedBytes[log, default: 0] += routed.message.recordBytes
        }
        for queue in routed.route.queues {
            if let limit = engine.context.view.topic(queue.id)?.configuration.maxMessageBytes,
                !routed.message.fitsBatch(of: limit, in: queue)
            {
                throw AmqpError(
                    .preconditionFailed, explanation: "a message exceeds the max.message.bytes of \(queue.title)")
            }
            var demand = targets[queue.id]?.demand ?? QueueDemand()
            demand.count += 1
            demand.bodyBytes += routed.message.body.count
            demand.recordBytes += routed.message.recordBytes
            targets[queue.id] = (queue, demand)
        }
    }

    /// Waits while a temporary queue is out of memory, unless the commit frees the memory of one that is. That
    /// exception lets two relays feed each other, and ends before the queue would stall other subscribers.
    private func awaitSubscribers() {
        let blockingQueues = engine.shared.blockingQueues
        if appliesFlowControl, targets.keys.contains(where: { blockingQueues[$0] != nil }) {
            let deliveries = inputs.lazy.flatMap(\.settlements).flatMap(\.deliveries)
            guard deliveries.contains(where: \.value.proxy.blocksPublishers),
                !engine.shared.temporaryQueueMemory.isFarExceeded
            else {
                return awaitFlowControl(then: awaitSubscribers)
            }
        }
        awaitLeaders(until: engine.loop.now + QueueHandle.timeout)
    }

    private func awaitLeaders(until deadline: Instant) {
        guard let queue = targets.values.map(\.queue).filter(isUnavailable).min(by: { $0.id < $1.id }) else {
            return checkCapacity()
        }
        guard engine.loop.now < deadline else {
            return abandon(
                .rolledBack(reason: "\(queue.title) has no leader, or fewer in-sync replicas than min.insync.replicas"))
        }
        engine.after(Commit.pollInterval) { self.awaitLeaders(until: deadline) }
    }

    private func isUnavailable(_ queue: QueueDefinition) -> Bool {
        guard let topic = engine.context.view.topic(queue.id), let partition = topic.image.partitions[0] else {
            return false
        }
        return partition.leader == .none
            || partition.inSync.count < min(topic.configuration.minInSyncReplicas, partition.replicas.count)
    }

    private func checkCapacity() {
        // A single message with a single queue is stored or rejected as a whole.
        let destinationCount = targets.count + delayedBytes.count
        let isIndivisible = messageCount == 1 && destinationCount <= 1
        guard !isIndivisible, engine.node.blockedFeatures[.commitChecks] == nil else { return publish() }
        // A single queue that waits for disk space leaves nothing half done.
        let asked = targets.values.filter {
            $0.queue.settings.mayRejectPublishes || destinationCount > 1 && $0.queue.temporaryHome == nil
        }
        let deadline = engine.loop.now + QueueHandle.timeout
        let delayLogs = delayedBytes.keys.sorted { ($0.day, $0.target) < ($1.day, $1.target) }
        // Delay logs come first, because creating one takes long enough for a queue to fill up.
        gather(delayLogs) { log, done in
            checkCapacity(of: log, until: deadline, completion: done)
        } completion: { [self] (results: [Capacity]) in
            proceed(after: results) { [self] in
                gather(asked.sorted { $0.queue.id < $1.queue.id }, operation: checkCapacity) { [self] in
                    proceed(after: $0, with: publish)
                }
            }
        }
    }

    private func proceed(after results: [Capacity], with next: () -> Void) {
        for case .refused(let reason) in results { return abandon(.rolledBack(reason: reason)) }
        guard results.contains(.diskFull) else { return next() }
        awaitFlowControl(after: Commit.diskPollInterval, then: awaitSubscribers)
    }

    private func checkCapacity(of log: DelayLog, until deadline: Instant, completion: @escaping (Capacity) -> Void) {
        engine.delays.checkSpace(for: delayedBytes[log, default: 0], target: log.target, day: log.day) { [self] in
            guard !engine.isClosed else { return }
            switch $0 {
            case .available: completion(.available)
            case .diskFull: completion(.diskFull)
            case .refused(let reason): completion(.refused(reason: reason))
            case .unavailable where engine.loop.now < deadline:
                engine.after(Commit.pollInterval) {
                    self.checkCapacity(of: log, until: deadline, completion: completion)
                }
            case .unavailable:
                completion(.refused(reason: "\(log.day.topic), which stores scheduled messages, is unavailable"))
            }
        }
    }

    private func checkCapacity(of target: Target, completion: @escaping (Capacity) -> Void) {
        engine.proxy(of: target.queue).sendRequest(.checkCapacity(target.demand)) { reply in
            switch reply {
            case .responded(let response) where response.rejection == .diskFull: completion(.diskFull)
            case .responded(let response) where response.rejection != nil:
                completion(.refused(reason: "\(target.queue.title) is full"))
            case .responded, .queueDeleted: completion(.available)
            case .timedOut: completion(.refused(reason: "timed out waiting for the leader of \(target.queue.title)"))
            }
        }
    }

    // MARK: Writing

    /// Spreads a large transaction over several event-loop iterations.
    private func publish() {
        let slice = engine.work.slice()
        while publishedCount < messageCount {
            let routed = messages[publishedCount]
            let hasMemory = engine.hasMemory(toPublishTo: routed.route.queues)
            guard hasMemory, engine.work.isWithin(slice) else {
                engine.after(hasMemory ? .milliseconds(1) : MemoryBudget.retryDelay, action: publish)
                return
            }
            publishedCount += 1
            if routed.route.isEmpty {
                engine.handleUnroutable(routed, in: client.parameters.virtualHost, onReturn: onReturn)
            }
            engine.publish(
                routed.message, by: routed.route, hints: PublishHints(isInCommit: true), completion: countPublished)
        }
        engine.linger.flush()
    }

    private func countPublished(_ outcome: PublishOutcome) {
        worstOutcome = max(worstOutcome, outcome)
        storedCount += 1
        guard storedCount == messageCount else { return }
        // The outcome can arrive in the middle of a queue's own work.
        engine.loop.runNext { [self] in
            guard !engine.isClosed else { return }
            switch worstOutcome {
            case .stored: settleInputs()
            case .rejected where messageCount == 1 && targets.count == 1 && messages[0].route.delays.isEmpty:
                abandon(.rolledBack(reason: "\(messages[0].route.queues[0].title) is full"))
            case .rejected, .failed: abandon(.incomplete(reason: "a queue is full or unavailable"))
            }
        }
    }

    private func settleInputs() {
        willSettle()
        gather(inputs) { input, done in
            input.channel.settle(input.settlements)
            input.channel.flush(within: QueueHandle.timeout * 2, completion: done)
        } completion: { [self] (areInTime: [Bool]) in
            let reason = "timed out waiting for a queue's leader to store the acknowledgements"
            finish(areInTime.contains(false) ? .incomplete(reason: reason) : nil)
        }
    }
}

extension QueueSettings {
    var mayRejectPublishes: Bool { rejectsWhenFull || topic.rejectsOnOverflow && topic.hasLimit }
}

extension AmqpChannel {
    /// Takes back the deliveries of a commit or a dead-letter move that has failed.
    func restore(_ settlements: [Settlement]) {
        guard isOpen else {
            return settle(settlements.map { Settlement(deliveries: $0.deliveries, outcome: .requeued) })
        }
        for (tag, delivery) in settlements.map(\.deliveries).joined() { unacked[tag] = delivery }
    }
}
