// The reference model of `QueueModelScenario`: what its clients have sent and seen, and when. Times are the simulator's,
// in nanoseconds.
//
// Operations overlap, so no client sees the lists of ready, unacked and dead messages at one instant. The model
// therefore gives each message two periods: when it was certainly ready, and when it may have been. `QueueRules` demands
// service for the former, and justifies drops and rejections by the latter.

/// A stretch of time, which may not have ended.
final class Period {
    let start: Int64
    var end = Int64.max

    init(from start: Int64) { self.start = start }

    func overlaps(_ times: ClosedRange<Int64>) -> Bool { start <= times.upperBound && times.lowerBound <= end }
    func covers(_ times: ClosedRange<Int64>) -> Bool { start <= times.lowerBound && times.upperBound <= end }
}

final class ModelMessage {
    enum Outcome: Equatable {
        /// There is no response, or it does not say whether the message is stored.
        case unknown
        case confirmed(at: Int64)
        /// A publish was nacked. After a fault, it may be stored nevertheless.
        case nacked(at: Int64)
        /// The transaction has had no effect.
        case aborted(at: Int64, isFull: Bool)
    }

    enum Source { case publish, commit, kafka, kafkaTransaction }

    struct Delivery {
        let consumer: ModelConsumer
        /// The broker cannot have taken the message from the queue before this time.
        let earliest: Int64
        let receivedAt: Int64
        let sequence: Int
        var settlement: (kind: Settlement, at: Int64)?
    }

    enum Settlement {
        case ack, committedAck, reject, requeue
        /// An ack that can fail without a fault: a share consumer's, or one in a commit that has not ended.
        case uncertainAck
    }

    let name: String
    let queue: ModelQueue
    let size: Int
    let source: Source
    var priority: Int?
    var group: (id: String, isLast: Bool)?
    /// In nanoseconds.
    var delay: Int64 = 0
    /// The message's own TTL, in milliseconds.
    var ttl: Int?
    /// When the client asked to make the message visible, which for a transaction is its commit.
    var releasedAt: Int64?
    let sentAt: Int64
    var outcome = Outcome.unknown
    var deliveries: [Delivery] = []
    var deadAt: Int64?
    /// When a browser first showed it.
    var browsedAt: Int64?
    /// When the broker confirmed that it has stored an ack outside a transaction.
    var ackStoredAt: Int64?

    init(_ name: String, in queue: ModelQueue, size: Int, from source: Source, at now: Int64) {
        self.name = name
        self.queue = queue
        self.size = size
        self.source = source
        sentAt = now
        if source == .publish || source == .kafka { releasedAt = now }
    }

    /// The shorter of its own TTL and its queue's.
    var effectiveTtl: Int? { [ttl, queue.plan.ttl].compactMap(\.self).min() }

    var body: String { name + String(repeating: " ", count: size - name.utf8.count) }

    /// From when a confirmed message is in its queue. Kafka confirms a commit before it writes the markers.
    var readyAt: Int64? {
        guard case .confirmed(let time) = outcome else { return nil }
        return time + (delay > 0 ? delay + 2 * QueueHistory.latency : 0)
            + (source == .kafkaTransaction ? QueueHistory.latency : 0)
    }
}

final class ModelConsumer {
    enum Kind {
        case get
        /// 0 is unlimited.
        case subscription(prefetch: Int)
        /// Receives nothing, although the broker sends it messages.
        case notReading
        case shareGroup
    }

    let kind: Kind
    let period: Period
    /// When the broker confirmed the subscription.
    var subscribedAt: Int64?
    /// The periods in which the subscription had unused prefetch capacity.
    var waits: [Period] = []
    /// Whether the broker may have delivered messages that this consumer never received or settled.
    var mayHaveLostMessages = true
    fileprivate var unackedCount = 0
    fileprivate var deliveryTimes: [Int64] = []

    init(_ kind: Kind, at now: Int64) {
        self.kind = kind
        period = Period(from: now)
    }

    func updateWait(at now: Int64) {
        guard case .subscription(let prefetch) = kind else { return }
        let isWaiting = subscribedAt != nil && period.end == .max && (prefetch == 0 || unackedCount < prefetch)
        guard isWaiting != (waits.last?.end == .max) else { return }
        if isWaiting { waits.append(Period(from: now)) } else { waits.last?.end = now }
    }

    /// The longest wait without a delivery. A consumer that is working through a backlog is being served.
    func longestIdleWait(during times: ClosedRange<Int64>) -> Int64 {
        waits.filter { $0.overlaps(times) }.map { wait in
            let span = max(wait.start, times.lowerBound)...min(wait.end, times.upperBound)
            let points = [span.lowerBound] + deliveryTimes.filter { span.contains($0) } + [span.upperBound]
            return zip(points, points.dropFirst()).map { $1 - $0 }.max() ?? 0
        }.max() ?? 0
    }

    func end(at now: Int64) {
        period.end = min(period.end, now)
        updateWait(at: now)
    }
}

final class ModelQueue {
    enum Removal { case purge, deletion, deletionIfEmpty }

    let plan: PlannedQueue
    var messages: [ModelMessage] = []
    var consumers: [ModelConsumer] = []
    /// A policy's period lasts from its request until all brokers have its successor.
    var limits: [(limits: QueueLimits, period: Period)] = []
    var removals: [(kind: Removal, period: Period)] = []
    /// The responses that gave the number of ready messages, including empty gets and polls.
    var counts: [(count: Int, period: Period)] = []
    /// The names of the messages that each complete browse has shown.
    var browses: [(names: Set<String>, period: Period)] = []
    /// The queue is being deleted and declared again.
    var outages: [Period] = []
    var openGroups: [String] = []

    init(_ plan: PlannedQueue) {
        self.plan = plan
        limits = [(plan.limits ?? QueueLimits(), Period(from: 0))]
    }
}

final class QueueHistory {
    struct Request {
        let name: String
        let queue: ModelQueue?
        let period: Period
        /// The manual lets a get wait until consumers free delivery memory.
        let mayWaitForMemory: Bool
    }

    /// The longest time that a message or its effect takes between a client and a queue's leader, without a fault.
    static let latency = QueueCluster.second

    let simulator: Simulator
    let queues: [ModelQueue]
    private(set) var messages: [String: ModelMessage] = [:]
    /// Each fault lasts until the cluster has recovered from it.
    var faults: [Period] = []
    /// While a consumer does not read, a small memory budget may hold up the deliveries of all queues.
    var memoryShortages: [Period] = []
    private(set) var requests: [Request] = []
    private(set) var violations: [String] = []
    private var deliveryCount = 0

    init(_ plan: QueuePlan, simulator: Simulator) {
        self.simulator = simulator
        queues = plan.queues.map(ModelQueue.init)
    }

    var now: Int64 { simulator.now }

    func recordViolation(_ text: String) {
        simulator.addTrace("VIOLATION \(text)")
        violations.append(text)
    }

    func makeMessage(in queue: ModelQueue, size: Int, from source: ModelMessage.Source) -> ModelMessage {
        let message = ModelMessage("m\(messages.count)", in: queue, size: size, from: source, at: now)
        messages[message.name] = message
        queue.messages.append(message)
        simulator.addTrace("send \(message.name) to \(queue.plan.name): \(source), \(size) bytes")
        return message
    }

    func finish(_ messages: [ModelMessage], as outcome: ModelMessage.Outcome) {
        for message in messages { message.outcome = outcome }
        simulator.addTrace("\(messages.map(\.name)): \(outcome)")
    }

    /// The caller ends the period when the response arrives, or the connection ends.
    func beginRequest(_ name: String, to queue: ModelQueue?, mayWaitForMemory: Bool = false) -> Period {
        let request = Request(name: name, queue: queue, period: Period(from: now), mayWaitForMemory: mayWaitForMemory)
        requests.append(request)
        simulator.addTrace("request \(name) \(queue?.plan.name ?? "")")
        return request.period
    }

    func addConsumer(_ kind: ModelConsumer.Kind, to queue: ModelQueue) -> ModelConsumer {
        let consumer = ModelConsumer(kind, at: now)
        queue.consumers.append(consumer)
        simulator.addTrace("consumer \(queue.consumers.count) of \(queue.plan.name): \(kind)")
        return consumer
    }

    func deliver(_ body: String, to consumer: ModelConsumer) -> ModelMessage? {
        guard let message = find(body) else { return nil }
        deliveryCount += 1
        // A delivery can be in transit for the whole of a fault, as when its broker is frozen.
        let departure = faults.last.flatMap { $0.end >= now ? $0.start : nil } ?? now
        message.deliveries.append(
            ModelMessage.Delivery(
                consumer: consumer, earliest: max(consumer.period.start, departure - QueueHistory.latency),
                receivedAt: now,
                sequence: deliveryCount))
        consumer.unackedCount += 1
        consumer.deliveryTimes.append(now)
        consumer.updateWait(at: now)
        simulator.addTrace("\(message.name) is delivered to a \(consumer.kind)")
        return message
    }

    func settle(_ message: ModelMessage, as kind: ModelMessage.Settlement, by consumer: ModelConsumer) {
        guard let index = message.deliveries.lastIndex(where: { $0.consumer === consumer }) else { return }
        if message.deliveries[index].settlement == nil { consumer.unackedCount -= 1 }
        message.deliveries[index].settlement = (kind, now)
        consumer.updateWait(at: now)
        simulator.addTrace("\(kind) of \(message.name)")
    }

    func recordBrowsed(_ body: String) {
        guard let message = find(body), message.browsedAt == nil else { return }
        message.browsedAt = now
        simulator.addTrace("\(message.name) is browsed")
    }

    func recordDeadLetter(_ body: String) {
        guard let message = find(body), message.deadAt == nil else { return }
        message.deadAt = now
        simulator.addTrace("\(message.name) is dead")
    }

    private func find(_ body: String) -> ModelMessage? {
        let message = messages[body.messageName]
        if message == nil { recordViolation("'\(body.prefix(20))' was never sent") }
        return message
    }
}
