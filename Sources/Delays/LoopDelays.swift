// What one event loop has of delayed records: the way to their waiting logs and to their targets, at this broker or another one. The loop of
// the queues has the waiting logs that the node leads, too.
//
// Owner: the loop.

package import Basics
import Channel
import ClusterImage
import Configuration
package import Environment
package import Metadata
package import Monitoring
package import Operations
import Peers
package import Records
import Replicas
import Replication
import WireProtocol

package final class LoopDelays {
    /// Routes due messages of the exchange with this id, which the metadata have below the offset. Sends them again only with the producer id
    /// and the sequence number of the batch.
    package typealias Router = (RecordBatch, Uuid, Offset, @escaping (DelayReply) -> Void) -> Void

    /// A target that waits for its replicas holds up the replies behind it for no longer.
    private static let releaseTimeoutMs: Int32 = 1000
    private static let storeBackoff = Backoff(from: .milliseconds(2), to: .milliseconds(250), growthPercent: 50)

    let context: LoopContext
    private let loops: PerLoop<LoopDelays>
    package private(set) lazy var producerIds = ProducerIds(context.node, on: context.loop)
    package var router: Router = { $3(.again) }
    /// Nil in all loops but that of the queues.
    private(set) var logs: WaitingLogs?
    var releasedCount = 0
    /// Topics that this loop has asked the controller for.
    private var creating: Set<DueDay> = []
    private(set) var isClosed = false

    package init(_ context: LoopContext, among loops: PerLoop<LoopDelays>) {
        (self.context, self.loops) = (context, loops)
        loops.set(self, in: context.loop)
        context.storeDelayed = { [unowned self] in store($0, within: $1, then: $2) }
        if context.loop.index == context.node.environment.loops.count - 1 { logs = WaitingLogs(self) }
    }

    /// The time by which records are due: a jump of the wall clock releases none early.
    var time: Timestamp { context.replicas.local.maintenance.time() }

    package var sample: DelaySample {
        var sample = logs?.sample ?? DelaySample()
        sample.releasedCount = releasedCount
        return sample
    }

    package func updateView() { logs?.updateView() }

    package func close() {
        isClosed = true
        logs?.close()
        router = { $3(.again) }
    }

    // MARK: Asking

    /// Tries until the parcel is committed, or the time is over.
    package func store(_ parcel: Parcel, within timeout: Duration, then: @escaping (Bool) -> Void) {
        store(parcel, until: context.loop.now + timeout, LoopDelays.storeBackoff, then)
    }

    private func store(_ parcel: Parcel, until deadline: Instant, _ backoff: Backoff, _ then: @escaping (Bool) -> Void) {
        let finish = { [self] (reply: DelayReply) in
            // A waiting log cannot tell whether it has a parcel without a producer id.
            let mayRepeat = reply == .again || (reply == .unknown && parcel.records.header.hasProducerId)
            var backoff = backoff
            let delay = backoff.next()
            guard mayRepeat, context.loop.now + delay < deadline, !context.node.isStopping else { return then(reply == .done) }
            _ = context.loop.schedule(at: context.loop.now + delay) { [self, backoff] in
                store(parcel, until: deadline, backoff, then)
            }
        }
        guard let place = place(of: parcel) else {
            create(parcel.day)
            return finish(.again)
        }
        ask(DelayRequest(parcel), of: place, within: min(deadline - context.loop.now, .seconds(5)), finish)
    }

    /// The waiting log of a parcel; nil while its day has no topic.
    private func place(of parcel: Parcel) -> DelayTarget? {
        guard let topic = context.view.topic(parcel.day.topic), case let count = topic.image.partitions.count, count > 0 else {
            return nil
        }
        let number = Int(parcel.target.id.low % 1_000_003) + Int(max(0, parcel.target.partition))
        return DelayTarget(topic.id, partition: Int32(clamping: number % count))
    }

    private func create(_ day: DueDay) {
        guard creating.insert(day).inserted else { return }
        let request = CoordinatorTopic.delayed(day.topic).creation(
            context.node.configuration, brokers: context.view.image.brokers.count)
        context.node.sendToController(request, timeout: .seconds(10), on: context.loop) { [self] result in
            if let topic = (try? result.get())?.topics.first, topic.errorCode != .none, topic.errorCode != .topicAlreadyExists {
                context.logger.warning(
                    "log", "cannot create the topic in which delayed records wait",
                    [("topic", day.topic), ("reason", topic.errorMessage ?? topic.errorCode.message)], atMostEvery: .seconds(10))
            }
            _ = context.loop.schedule(at: context.loop.now + .milliseconds(500)) { [self] in creating.remove(day) }
        }
    }

    /// One attempt to append due records to their target. Those of a deleted target count as done.
    package func release(_ batch: RecordBatch, to target: DelayTarget, knownAt: Offset, then: @escaping (DelayReply) -> Void) {
        guard context.view.endOffset >= knownAt, !isClosed else { return then(.again) }
        guard !target.isExchange else { return router(batch, target.id, knownAt, then) }
        guard context.view.image.topics[target.id] != nil else { return then(.done) }
        ask(DelayRequest(.release, target, batch), of: target, within: .seconds(5), then)
    }

    /// Asks the leader of a partition.
    func ask(_ request: DelayRequest, of place: DelayTarget, within timeout: Duration, _ then: @escaping (DelayReply) -> Void) {
        guard let leader = context.peers.leader(of: place.partition, in: place.id), !isClosed else { return then(.again) }
        // The `here` of `peers.ask` would need the request encoded, which copies its records.
        guard leader != context.node.nodeId else { return receive(request, within: timeout, then: then) }
        let message = WriteShareGroupStateRequest { $0.delays = request.encoded }
        context.peers.ask(leader, message, request.kind == .release ? .released : .delayed, timeout: timeout) { response in
            then(response.map { DelayReply(rawValue: $0.delays) ?? .again } ?? .unknown)
        }
    }

    // MARK: Responding

    package func receive(_ request: DelayRequest, within timeout: Duration, then: @escaping (DelayReply) -> Void) {
        guard request.kind != .release else { return append(request, then) }
        visitLogs(within: timeout, else: .unknown, then: then) { logs, reply in
            guard request.kind == .store else { return reply(logs[request.target]?.isRetired ?? false ? .done : .again) }
            guard let parcel = request.parcel, let log = logs.delays.place(of: parcel).flatMap({ logs[$0] }) else {
                return reply(.again)
            }
            log.take(parcel, then: reply)
        }
    }

    private func append(_ request: DelayRequest, _ then: @escaping (DelayReply) -> Void) {
        guard let topic = context.view.topic(request.target.id), let replica = topic.replicas[request.target.partition],
            let batch = request.records
        else { return then(.again) }
        let operation = AppendOperation(
            context, for: OwnCaller(context), count: 1, acks: -1, timeoutMs: LoopDelays.releaseTimeoutMs, allowsZstd: true,
            checkTransaction: { _, _, _, _ in preconditionFailure("no transaction has delayed records") }
        ) { operation in
            switch operation.parts[0].result {
            case .stored: then(.done)
            case .failed(.log(.queueIsFull)): then(.refused)
            default: then(.unknown)
            }
        }
        operation.append(due: batch.bytes, to: replica, of: topic)
    }

    /// Runs `body` in the loop of the queues, and `then` once in this one: with its result, or with `late` when the time is over.
    func visitLogs<Value: Sendable>(
        within timeout: Duration, else late: Value, then: @escaping (Value) -> Void,
        _ body: @escaping @Sendable (WaitingLogs, @escaping (Value) -> Void) -> Void
    ) {
        let loop = context.loop
        var waiter: ((Value) -> Void)? = then
        let timer = loop.schedule(at: loop.now + timeout) { waiter.take()?(late) }
        let finish = Confined(
            { (value: Value) in
                guard let then = waiter.take() else { return }
                loop.cancel(timer)
                then(value)
            }, to: loop)
        let owner = loops[context.node.environment.loops.count - 1]
        owner.confinement.post {
            guard let logs = owner.value.logs else { preconditionFailure("the last loop has the waiting logs") }
            body(logs) { value in finish.confinement.post { finish.value(value) } }
        }
    }
}
