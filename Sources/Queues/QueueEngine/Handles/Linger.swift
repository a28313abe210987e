// Briefly delays fast publishers' messages so that they share batches, like Kafka's `linger.ms`. A batch costs a write,
// a sync and event-loop iterations, several times the cost of a message, and a publisher that alternates between many
// queues would otherwise need one per message. Lingering messages are flushed together, in rounds.
//
// Lingering is off unless `martlet.amqp.linger.ms` is set.
//
// Rule: a channel lingers only while it keeps 90% of its publish rate (see `AdaptiveLinger`).
//
// Owner: the engine's event loop.

import Synchronization
import Basics
import Configuration
import Environment
import MetadataService

final class Linger {
    private unowned let engine: LoopEngine
    private let maxTime: Duration
    /// The queues with messages in this round.
    private var handles: [QueueHandle] = []
    private var count = 0
    private var memoryBytes = 0
    private var start = Instant.distantFuture
    private var timer: TimerToken?

    init(_ engine: LoopEngine) {
        self.engine = engine
        maxTime = .milliseconds(engine.node.configuration[BrokerKeys.amqpLingerMs])
    }

    var isEnabled: Bool { maxTime > .zero }

    /// When a message last started lingering, on any loop.
    var lastLingerTime: Instant { Instant(nanoseconds: engine.shared.lastLingerNanoseconds.load(ordering: .relaxed)) }

    /// A round lasts 3 ms plus 0.25 ms per additional queue, because each queue needs its own batch, up to `maxTime`.
    /// The other event loops are assumed to have as many queues, since a publisher's messages are spread over them.
    private var deadline: Instant {
        start + min(maxTime, .microseconds(3000 + 250 * (handles.count - 1) * engine.loopCount))
    }
    private var isFull: Bool { count >= 16 + 4 * handles.count || memoryBytes >= QueueAppender.maxBatchBytes }

    /// Adds messages to the current round.
    func add(_ messages: [Message], of handle: QueueHandle) {
        engine.shared.lastLingerNanoseconds.store(engine.loop.now.nanoseconds, ordering: .relaxed)
        if handles.isEmpty { start = engine.loop.now }
        if !handle.isLingering { handles.append(handle) }
        handle.isLingering = true
        count += messages.count
        memoryBytes += messages.reduce(0) { $0 + $1.memoryBytes }
        if isFull { flush() } else if timer == nil { scheduleFlush() }
    }

    private func scheduleFlush() {
        guard engine.loop.now < deadline else { return flush() }
        timer = engine.after(deadline - engine.loop.now) { [self] in scheduleFlush() }
    }

    /// Ends the round and flushes its queues.
    func flush() {
        if let timer = timer.take() { engine.loop.cancel(timer) }
        count = 0
        memoryBytes = 0
        for handle in exchange(&handles, with: []) {
            handle.isLingering = false
            handle.flushWithoutLinger()
        }
    }
}
