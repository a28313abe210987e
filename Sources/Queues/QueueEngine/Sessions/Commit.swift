// Carries out a commit. Once started, it needs no connection: it holds the acknowledged deliveries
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

package final class Commit {
    package enum Failure {
        /// Nothing was stored.
        case rolledBack(reason: String)
        /// Some of the messages may be stored.
        case incomplete(reason: String)
    }

    /// The deliveries of one channel that the transaction has settled.
    package struct Input {
        package let channel: SessionChannel
        package let settlements: [Settlement]

        package init(channel: SessionChannel, settlements: [Settlement]) {
            self.channel = channel
            self.settlements = settlements
        }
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
    package var willSettle: () -> Void = {}

    private let client: QueueSession
    private let engine: LoopEngine
    private let inputs: [Input]
    private let runCount: Int
    private let routedRun: (Int) throws(QueueError) -> RoutedRun
    private var runs: [RoutedRun] = []
    private var targets: [Uuid: Target] = [:]
    /// The bytes of the scheduled messages.
    private var delayedBytes: [DelayLog: Int] = [:]
    private var publishedCount = 0
    private var storedCount = 0
    private var worstOutcome = PublishOutcome.stored
    private var completion: ((Failure?) -> Void)?

    /// `routedRun` is called once for each index below `runCount`, in order.
    package init(
        for client: QueueSession, inputs: [Input], runCount: Int,
        routedRun: @escaping (Int) throws(QueueError) -> RoutedRun
    ) {
        self.client = client
        engine = client.engine
        self.inputs = inputs
        self.runCount = runCount
        self.routedRun = routedRun
    }

    /// After a failure, the inputs are unacked again. May call back synchronously.
    package func run(completion: @escaping (Failure?) -> Void) {
        self.completion = completion
        engine.acceptedWrites.add()
        if runCount == 0 { settleInputs() } else { route() }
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

    /// A session that is not blocked before it publishes meets flow control only at its commit.
    private var appliesFlowControl: Bool { client.options.flowControl == .byFrontend }

    private var hasOneMessage: Bool { runCount == 1 && runs[0].messages.count == 1 }

    private func awaitFlowControl(after delay: Duration = Commit.pollInterval, then next: @escaping () -> Void) {
        guard !client.hasEnded, !engine.node.isStopping else {
            return abandon(.rolledBack(reason: "the connection is closing"))
        }
        engine.after(delay, action: next)
    }

    private func route() {
        if appliesFlowControl, runs.isEmpty, engine.alarms.current != nil { return awaitFlowControl(then: route) }
        let slice = engine.work.slice()
        while runs.count < runCount {
            guard engine.work.isWithin(slice) else {
                engine.after(.milliseconds(1), action: route)
                return
            }
            do throws(QueueError) {
                let run = try routedRun(runs.count)
                runs.append(run)
                for message in run.messages { try addDemand(of: message, on: run.route) }
            } catch {
                return abandon(.rolledBack(reason: error.explanation))
            }
        }
        awaitSubscribers()
    }

    private func addDemand(of message: Message, on route: Route) throws(QueueError) {
        engine.work.spend(1 + route.queues.count / 4)
        for delay in route.delays {
            let day = DueDay(of: engine.delayed.dueTime(after: delay))
            let log = DelayLog(target: DelayTarget(exchange: delay.exchange.id), day: day)
            delayedBytes[log, default: 0] += message.recordBytes
        }
        for queue in route.queues {
            if let limit = engine.context.view.topic(queue.id)?.configuration.maxMessageBytes,
                !message.fitsBatch(of: limit, in: queue)
            {
                throw QueueError(
                    .preconditionFailed, explanation: "a message exceeds the max.message.bytes of \(queue.title)")
            }
            var demand = targets[queue.id]?.demand ?? QueueDemand()
            demand.count += 1
            demand.bodyBytes += message.body.count
            demand.recordBytes += message.recordBytes
            targets[queue.id] = (queue, demand)
        }
    }

    /// Waits while a temporary queue is out of memory, unless the commit frees the memory of one that is. That
    /// exception lets two relays feed each other, and ends before the queue would stall other subscribers.
    private func awaitSubscribers() {
        let blockingQueues = engine.shared.blockingQueues
        if appliesFlowControl, targets.keys.contains(where: { blockingQueues[$0] != nil }) {
            let deliveries = inputs.lazy.flatMap(\.settlements).flatMap(\.deliveries.elements)
            guard deliveries.contains(where: \.run.proxy.blocksPublishers),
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
        let isIndivisible = hasOneMessage && targets.count <= 1 && delayedBytes.isEmpty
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
        while publishedCount < runCount {
            let run = runs[publishedCount]
            let hasMemory = engine.hasMemory(toPublishTo: run.route.queues)
            guard hasMemory, engine.work.isWithin(slice) else {
                engine.after(hasMemory ? .milliseconds(1) : MemoryBudget.retryDelay, action: publish)
                return
            }
            publishedCount += 1
            if run.route.isEmpty {
                engine.handleUnroutable(run, in: client.options.virtualHost, onReturn: onReturn)
            }
            engine.publish(
                run.messages, by: run.route, hints: PublishHints(isInCommit: true), completion: countPublished)
        }
        engine.linger.flush()
    }

    private func countPublished(_ outcome: RunOutcome) {
        worstOutcome = max(worstOutcome, outcome.worst)
        storedCount += 1
        guard storedCount == runCount else { return }
        // The outcome can arrive in the middle of a queue's own work.
        engine.loop.runNext { [self] in
            guard !engine.isClosed else { return }
            switch worstOutcome {
            case .stored: settleInputs()
            case .rejected where hasOneMessage && targets.count == 1 && runs[0].route.delays.isEmpty:
                abandon(.rolledBack(reason: "\(runs[0].route.queues[0].title) is full"))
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

extension SessionChannel {
    /// Takes back the deliveries of a commit or a dead-letter move that has failed.
    package func restore(_ settlements: [Settlement]) {
        guard isOpen else {
            return settle(settlements.map { Settlement(deliveries: $0.deliveries, disposition: .requeued) })
        }
        for settlement in settlements { unacked.insert(contentsOf: settlement.deliveries) }
    }
}
