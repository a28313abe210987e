// Lets a fast stream of publishes share batches. A batch costs its write, its sync and the turns of the loop, several times what a message
// costs; and a stream that goes to many queues would have one for each message. So its messages wait for each other, in rounds.
//
// Rule: only the messages of a channel wait that keeps nine tenths of its rate meanwhile (`Pace`).
//
// Owner: the loop of the queues.

import Basics
import Configuration
import Environment
import Metadata

final class Linger {
    private unowned let host: AmqpHost
    private let timeMax: Duration
    /// The queues with messages in this round.
    private var handles: [QueueHandle] = []
    private var count = 0
    private var weight = 0
    private var start = Instant.distantFuture
    private var timer: TimerToken?
    /// When a message last began to wait.
    private(set) var lastWait = Instant(nanoseconds: 0)

    init(_ host: AmqpHost) {
        (self.host, timeMax) = (host, .milliseconds(host.node.configuration.int("martlet.amqp.linger.ms")))
    }

    /// A round is longer for each of its queues, since each needs a batch of its own.
    private var end: Instant { start + min(timeMax, .microseconds(2750 + 250 * handles.count)) }
    private var isFull: Bool { count >= 16 + 4 * handles.count || weight >= QueueAppender.batchWeight }

    /// `handle` has got a message that may wait.
    func add(_ message: Message, of handle: QueueHandle) {
        lastWait = host.loop.now
        if handles.isEmpty { start = lastWait }
        if !exchange(&handle.isLingering, with: true) { handles.append(handle) }
        (count, weight) = (count + 1, weight + message.weight)
        if isFull { finish() } else if timer == nil { watch() }
    }

    private func watch() {
        guard host.loop.now < end else { return finish() }
        timer = host.after(end - host.loop.now) { [self] in watch() }
    }

    /// Ends the round: its messages leave.
    func finish() {
        if let timer = timer.take() { host.loop.cancel(timer) }
        (count, weight) = (0, 0)
        for handle in exchange(&handles, with: []) {
            handle.isLingering = false
            handle.hurry()
        }
    }
}
