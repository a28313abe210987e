// The production event loop: one thread that waits in epoll and runs callbacks serially.
//
// Each iteration waits for events and then handles, in order: ready sockets (including those of `DeferredPoller`),
// connections that exhausted their send budget, posted messages, and timers. Steps queued by `runNext` run after each
// batch of socket events or messages, and after each resumed send or timer. They never run before their caller has
// returned.
//
// Socket errors go to the affected connection; an unexpected epoll failure is fatal. After `stop`, the loop closes all
// event sources and discards timers and later messages.
//
// Invariant: only the loop's thread uses the state, except `mailbox`, `connectionCount`, `thread` and the constants.
// Timers have the resolution of epoll_pwait2: nanoseconds, or on older kernels milliseconds, rounded up.

package import Basics
package import Bytes
import CLinux
package import Environment
import Synchronization

/// The event loop of the real environment.
///
/// Proof of `@unchecked Sendable`: only the thread of `run` uses the mutable state, which `assertInside` checks in
/// every function but `post`. The rest is constant, atomic or guarded by the lock of the mailbox.
@safe
package final class RealLoop: EventLoop, @unchecked Sendable {
    /// The maximum number of steps run at once. The rest are deferred so that an endless chain cannot starve other
    /// events.
    private static let maxSteps = 1000

    /// An array of bare closures would allocate a wrapper for each.
    private struct Step {
        let run: () -> Void
    }

    package let index: Int
    package let buffers: BufferPool
    let calls: any SystemCalls
    /// The number of open connections, by which the listener chooses a loop. Any thread may read and change it.
    let connectionCount = Atomic<Int>(0)
    private let mailbox: Mailbox
    private let thread = Atomic<UInt>(0)
    private let clock = SystemClock()

    package private(set) var now: Instant
    /// The iteration counter, used to reset each connection's send budget.
    package private(set) var iteration: UInt64 = 0
    private var poller: Poller
    private let deferredPoller: DeferredPoller
    /// Receives and sends for many connections with one system call; nil if the kernel does not support it.
    private lazy var batch = calls.transferBatch()
    /// While this is true, connections queue their data, and the loop sends that of many with one system call.
    private(set) var isBatchingSends = false
    private var timers = TimerHeap()
    private var steps: [Step] = []
    private var runningMessages: [Mailbox.Message] = []
    /// Connections that resume sending in the next iteration, when this array is swapped with `resuming`.
    private var resumed: [SocketTransport] = []
    private var resuming: [SocketTransport] = []
    /// The connections that `DeferredPoller` has reported.
    private var readable: [SocketTransport] = []
    private var isStopping = false
    private var iterationObserver: ((Instant, Instant) -> Void)?
    /// Whether the current iteration has been reported to the observer.
    private var isIterationObserved = false
    /// The socket and time of the most recent small send, which indicates a latency-sensitive client.
    var lastShortSend = (socket: Int32(-1), at: Instant(nanoseconds: .min))
    var receiveBlock: ReceiveBlock
    let gatherScratch = GatherScratch()
    // Safety: MARTLET_READY_MAX entries, from init to deinit.
    private let ready: UnsafeMutablePointer<martlet_ready>

    package init(
        index: Int, calls: any SystemCalls = LinuxCalls(), maxIdleBytes: Int = 32 << 20
    ) throws(NetworkError) {
        mailbox = try Mailbox()
        self.index = index
        self.calls = calls
        buffers = BufferPool(maxIdleBytes: maxIdleBytes)
        poller = try Poller()
        deferredPoller = try DeferredPoller(in: &poller)
        receiveBlock = ReceiveBlock()
        now = clock.now
        unsafe ready = .allocate(capacity: Int(MARTLET_READY_MAX))
        let wakeSource = MailboxWakeSource(mailbox)
        _ = try poller.watch(mailbox.wakeDescriptor.raw, for: .reading, source: wakeSource)
    }

    deinit { unsafe ready.deallocate() }

    package func assertInside() { precondition(isInside, "called outside of the loop") }

    package var isInside: Bool { thread.load(ordering: .relaxed) == Thread.currentIdentity }

    /// The number of wakes by messages so far.
    package var wakeCount: Int { mailbox.wakes.load(ordering: .relaxed) }

    // MARK: EventLoop

    package func post(_ message: @escaping @Sendable () -> Void) { post(within: .zero, message) }

    package func post(within delay: Duration, _ message: @escaping @Sendable () -> Void) {
        mailbox.post(by: delay > .zero ? clock.now + delay : Instant(nanoseconds: .min), message: message)
    }

    package func schedule(at instant: Instant, action: @escaping () -> Void) -> TimerToken {
        assertInside()
        return timers.schedule(at: instant, action: action)
    }

    package func cancel(_ token: TimerToken) {
        assertInside()
        let dropped = timers.cancel(token)
        _ = dropped
    }

    package func runNext(_ action: @escaping () -> Void) {
        assertInside()
        steps.append(Step(run: action))
    }

    package func observeIterations(_ observer: @escaping (_ start: Instant, _ end: Instant) -> Void) {
        assertInside()
        iterationObserver = observer
    }

    // MARK: Running

    /// Runs the loop until `stop`, on the calling thread.
    package func run() {
        thread.store(Thread.currentIdentity, ordering: .relaxed)
        while !isStopping { runIteration() }
        end()
        thread.store(0, ordering: .relaxed)
    }

    /// Ends the loop after all messages that were posted before, and closes its connections. Any thread may call.
    package func stop() { post { self.isStopping = true } }

    private func runIteration() {
        iteration &+= 1
        let last = now
        isIterationObserved = false
        let count = unsafe poller.wait(pollTimeout(), ready: ready)
        now = clock.now
        // The loop did not block, so the previous iteration ended when this one began.
        if !isIterationObserved { iterationObserver?(last, now) }
        mailbox.markAwake()
        for index in 0..<count {
            // Safety: the poller filled `count` entries.
            let event = unsafe ready[index]
            guard let source = poller.source(event.token) else { continue }
            source.ready(Readiness(rawValue: event.events))
        }
        if deferredPoller.isDue { pollDeferred() }
        // After all events, so that the requests of several connections are written together, and their responses sent
        // together.
        runSteps()
        runResumed()
        runMessages()
        runTimers()
    }

    /// Reads the events of `DeferredPoller`, and repeats that after a pause as long as there are any.
    private func pollDeferred() {
        let count = unsafe deferredPoller.poller.wait(0, ready: ready)
        var others: [Int] = []
        for index in 0..<count {
            // Safety: the poller filled `count` entries.
            let event = unsafe ready[index]
            if event.events == MARTLET_READABLE,
                let transport = deferredPoller.poller.source(event.token) as? SocketTransport
            {
                readable.append(transport)
            } else {
                others.append(index)
            }
        }
        receiveBatched()
        for index in others {
            // Safety: as above.
            let event = unsafe ready[index]
            deferredPoller.poller.source(event.token)?.ready(Readiness(rawValue: event.events))
        }
        guard deferredPoller.eventsPolled(count, main: poller) else { return }
        _ = timers.schedule(at: now + DeferredPoller.pollInterval) {
            self.pollDeferred()
            self.runResumed()
        }
    }

    /// Receives for all `readable` connections with one system call, if the kernel supports it. Immediate responses are
    /// sent together, too.
    private func receiveBatched() {
        if readable.count > 1, let batch {
            batch.receive(for: readable)
            isBatchingSends = true
            for (index, transport) in readable.enumerated() { transport.received(index, of: batch) }
            isBatchingSends = false
        } else {
            for transport in readable { transport.ready(.reading) }
        }
        readable.removeAll(keepingCapacity: true)
    }

    /// The nanoseconds until the next timer or queued work; below 0 for none.
    private func pollTimeout() -> Int64 {
        guard resumed.isEmpty, steps.isEmpty, !deferredPoller.isDue, !isStopping else { return 0 }
        let next = timers.nextInstant()
        if let next, next <= now { return 0 }
        guard mailbox.prepareToWait(until: next ?? .distantFuture) else { return 0 }
        let end = clock.now
        isIterationObserved = true
        iterationObserver?(now, end)
        return next.map { max(0, ($0 - end).wholeNanoseconds) } ?? -1
    }

    private func runSteps() {
        guard !steps.isEmpty else { return }
        var done = 0
        while done < steps.count, done < RealLoop.maxSteps {
            let step = steps[done]
            done += 1
            step.run()
        }
        if done == steps.count { steps.removeAll(keepingCapacity: true) } else { steps.removeFirst(done) }
    }

    private func runResumed() {
        runSteps()
        guard !resumed.isEmpty else { return }
        swap(&resumed, &resuming)
        let batchedCount = sendBatched()
        for (index, transport) in resuming.enumerated() {
            transport.continueSending(after: index < batchedCount ? batch?.sent(index) ?? 0 : 0)
            runSteps()
        }
        resuming.removeAll(keepingCapacity: true)
    }

    /// Sends for all connections that have exactly one queued chunk, in one system call. Moves them to the front of
    /// `resuming` and returns their count.
    private func sendBatched() -> Int {
        let count = min(resuming.partition { $0.singleChunk == nil }, TransferBatch.maxSockets)
        guard count > 1, let batch else { return 0 }
        batch.send(for: resuming.prefix(count))
        // Before the callbacks, which may send more.
        for index in 0..<count { resuming[index].didSendBatched(batch.sent(index)) }
        return count
    }

    private func runMessages() {
        mailbox.drain(into: &runningMessages)
        guard !runningMessages.isEmpty else { return }
        for message in runningMessages { message.run() }
        runSteps()
        runningMessages.removeAll(keepingCapacity: runningMessages.capacity <= 4096)
    }

    private func runTimers() {
        let last = timers.sequence
        while let action = timers.takeDue(at: now, scheduledUpTo: last) {
            action()
            runSteps()
        }
    }

    private func end() {
        for source in poller.sources + deferredPoller.poller.sources {
            source.loopDidStop()
            runSteps()
        }
        mailbox.close()
        while !steps.isEmpty { runSteps() }
        // Released after the loop's own fields are set, since the release of these objects may call the loop.
        let dropped = (resumed, timers, poller.unwatchAll(), deferredPoller.poller.unwatchAll())
        resumed = []
        timers = TimerHeap()
        iterationObserver = nil
        _ = dropped
    }
}

/// A descriptor that an event loop watches.
struct Watch {
    fileprivate let descriptor: Int32
    /// Events may wait, and are read with those of others.
    let isDeferred: Bool
    fileprivate let token: Poller.Token
}

// Functions for the sources of the loop.
extension RealLoop {
    func watch(
        _ descriptor: Int32, for readiness: Readiness, isDeferred: Bool = false, source: any EventSource
    ) throws(NetworkError) -> Watch {
        assertInside()
        let token =
            isDeferred
            ? try deferredPoller.poller.watch(descriptor, for: readiness, source: source)
            : try poller.watch(descriptor, for: readiness, source: source)
        return Watch(descriptor: descriptor, isDeferred: isDeferred, token: token)
    }

    func change(_ watch: Watch, to readiness: Readiness) {
        if watch.isDeferred {
            deferredPoller.poller.change(watch.descriptor, to: readiness, token: watch.token)
        } else {
            poller.change(watch.descriptor, to: readiness, token: watch.token)
        }
    }

    func unwatch(_ watch: Watch) {
        let dropped =
            watch.isDeferred
            ? deferredPoller.poller.unwatch(watch.descriptor, token: watch.token)
            : poller.unwatch(watch.descriptor, token: watch.token)
        _ = dropped
    }

    /// Calls `continueSending` in the next iteration, or after the next poll of `DeferredPoller`.
    func resumeInNextIteration(_ transport: SocketTransport) { resumed.append(transport) }
}

/// The event source for the mailbox's eventfd. It only clears the wakeup; messages run later in the iteration.
private final class MailboxWakeSource: EventSource {
    private let mailbox: Mailbox

    init(_ mailbox: Mailbox) { self.mailbox = mailbox }

    func ready(_ readiness: Readiness) { mailbox.clearWake() }
    func loopDidStop() {}
}
