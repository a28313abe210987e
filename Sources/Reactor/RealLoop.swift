// The event loop: one thread that waits for sockets, messages and timers, and runs their callbacks one after the other.
//
// Order of a turn: wait; ready sockets, with those of `DeferredPoller`; connections that have used up their share of sending;
// messages; timers. After each callback the steps of `runNext` run, before anything else. They are queued, not nested, so that no
// step runs before its caller has returned.
//
// Invariant: only the loop's thread uses the state, except `mailbox`, `connectionCount`, `thread` and the constants. Timers have
// the resolution of epoll_pwait2: nanoseconds, or on older kernels milliseconds, rounded up.

package import Basics
package import Bytes
import CLinux
package import Environment
import Synchronization

/// The event loop of the real environment.
///
/// Proof of `@unchecked Sendable`: only the thread of `run` uses the mutable state, which `assertInside` checks in every function
/// but `post`. The rest is constant, atomic or guarded by the lock of the mailbox.
@safe
package final class RealLoop: EventLoop, @unchecked Sendable {
    /// The greatest number of steps after one callback. Further steps run in the next turn, so that an endless chain does not block
    /// other events.
    private static let stepsMax = 1000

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
    /// The number of the turn. A connection has a share of sending per turn.
    package private(set) var turn: UInt64 = 0
    private var poller: Poller
    private let deferredPoller: DeferredPoller
    /// Receives and sends for many connections with one system call; nil if the kernel does not support it.
    private lazy var batch = calls.transferBatch()
    /// While this is true, connections queue their data, and the loop sends that of many with one system call.
    private(set) var gathersSends = false
    private var timers = TimerHeap()
    private var steps: [Step] = []
    private var runningMessages: [Mailbox.Message] = []
    /// Connections that continue to send in the next turn. Swapped with `resuming` there.
    private var resumed: [SocketTransport] = []
    private var resuming: [SocketTransport] = []
    /// The connections that `DeferredPoller` has reported.
    private var readable: [SocketTransport] = []
    private var isEnding = false
    private var turnObserver: ((Instant, Instant) -> Void)?
    /// The observer knows the length of the present turn.
    private var isTurnObserved = false
    /// The connection that has sent little at last, and when: its client waits for small responses.
    var lastShortSend = (socket: Int32(-1), at: Instant(nanoseconds: .min))
    var receiving: ReceiveBlock
    let gathering = GatherScratch()
    // Safety: MARTLET_READY_MAX entries, from init to deinit.
    private let ready: UnsafeMutablePointer<martlet_ready>

    package init(
        index: Int, calls: any SystemCalls = LinuxCalls(), idleBytesMax: Int = 32 << 20
    ) throws(NetworkError) {
        mailbox = try Mailbox()
        self.index = index
        self.calls = calls
        buffers = BufferPool(idleBytesMax: idleBytesMax)
        poller = try Poller()
        deferredPoller = try DeferredPoller(in: &poller)
        receiving = ReceiveBlock()
        now = clock.now
        unsafe ready = .allocate(capacity: Int(MARTLET_READY_MAX))
        let doorbell = Doorbell(mailbox)
        _ = try poller.watch(mailbox.wakeDescriptor.raw, for: .reading, doorbell)
    }

    deinit { unsafe ready.deallocate() }

    package func assertInside() { precondition(isInside, "called outside of the loop") }

    package var isInside: Bool { thread.load(ordering: .relaxed) == Thread.currentIdentity }

    /// The number of wakes by messages so far.
    package var wakeCount: Int { mailbox.wakes.load(ordering: .relaxed) }

    // MARK: EventLoop

    package func post(_ message: @escaping @Sendable () -> Void) { post(within: .zero, message) }

    package func post(within delay: Duration, _ message: @escaping @Sendable () -> Void) {
        mailbox.post(by: delay > .zero ? clock.now + delay : Instant(nanoseconds: .min), message)
    }

    package func schedule(at instant: Instant, _ action: @escaping () -> Void) -> TimerToken {
        assertInside()
        return timers.schedule(at: instant, action)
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

    package func observeTurns(_ observer: @escaping (_ start: Instant, _ end: Instant) -> Void) {
        assertInside()
        turnObserver = observer
    }

    // MARK: Running

    /// Runs the loop until `stop`, on the calling thread.
    package func run() {
        thread.store(Thread.currentIdentity, ordering: .relaxed)
        while !isEnding { runTurn() }
        end()
        thread.store(0, ordering: .relaxed)
    }

    /// Ends the loop after all messages that were posted before, and closes its connections. Any thread may call.
    package func stop() { post { self.isEnding = true } }

    private func runTurn() {
        turn &+= 1
        let last = now
        isTurnObserved = false
        let count = unsafe poller.wait(waitingTime(), ready)
        now = clock.now
        // The loop did not wait, so the last turn ended when this one began.
        if !isTurnObserved { turnObserver?(last, now) }
        mailbox.wake()
        for index in 0..<count {
            // Safety: the poller filled `count` entries.
            let event = unsafe ready[index]
            guard let source = poller.source(event.token) else { continue }
            source.ready(Readiness(rawValue: event.events))
        }
        if deferredPoller.isDue { pollDeferred() }
        // After all events, so that the requests of several connections are written together, and their responses sent together.
        runSteps()
        runResumed()
        runMessages()
        runTimers()
    }

    /// Reads the events of `DeferredPoller`, and repeats that after a pause as long as there are any.
    private func pollDeferred() {
        let count = unsafe deferredPoller.poller.wait(0, ready)
        var others: [Int] = []
        for index in 0..<count {
            // Safety: the poller filled `count` entries.
            let event = unsafe ready[index]
            if event.events == MARTLET_READABLE, let transport = deferredPoller.poller.source(event.token) as? SocketTransport {
                readable.append(transport)
            } else {
                others.append(index)
            }
        }
        receiveTogether()
        for index in others {
            // Safety: as above.
            let event = unsafe ready[index]
            deferredPoller.poller.source(event.token)?.ready(Readiness(rawValue: event.events))
        }
        guard deferredPoller.eventsPolled(count, poller) else { return }
        _ = timers.schedule(at: now + DeferredPoller.pause) {
            self.pollDeferred()
            self.runResumed()
        }
    }

    /// Receives for all `readable` connections with one system call, if the kernel supports it. Immediate responses are sent
    /// together, too.
    private func receiveTogether() {
        if readable.count > 1, let batch {
            batch.receive(for: readable)
            gathersSends = true
            for (index, transport) in readable.enumerated() { transport.received(index, of: batch) }
            gathersSends = false
        } else {
            for transport in readable { transport.ready(.reading) }
        }
        readable.removeAll(keepingCapacity: true)
    }

    /// The nanoseconds until the next timer or queued work; below 0 for none.
    private func waitingTime() -> Int64 {
        guard resumed.isEmpty, steps.isEmpty, !deferredPoller.isDue, !isEnding else { return 0 }
        let next = timers.nextInstant()
        if let next, next <= now { return 0 }
        guard mailbox.prepareToWait(until: next ?? .distantFuture) else { return 0 }
        let end = clock.now
        isTurnObserved = true
        turnObserver?(now, end)
        return next.map { max(0, ($0 - end).wholeNanoseconds) } ?? -1
    }

    private func runSteps() {
        guard !steps.isEmpty else { return }
        var done = 0
        while done < steps.count, done < RealLoop.stepsMax {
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
        let togetherCount = sendTogether()
        for (index, transport) in resuming.enumerated() {
            transport.continueSending(after: index < togetherCount ? batch?.sent(index) ?? 0 : 0)
            runSteps()
        }
        resuming.removeAll(keepingCapacity: true)
    }

    /// Sends for all connections with a single piece, with one system call. Moves them to the front of `resuming`, and returns
    /// their number.
    private func sendTogether() -> Int {
        let count = min(resuming.partition { $0.only == nil }, TransferBatch.socketsMax)
        guard count > 1, let batch else { return 0 }
        batch.send(for: resuming.prefix(count))
        // Before the callbacks, which may send more.
        for index in 0..<count { resuming[index].sentTogether(batch.sent(index)) }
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
            source.loopEnds()
            runSteps()
        }
        mailbox.close()
        while !steps.isEmpty { runSteps() }
        // Released after the loop's own fields are set, since the release of these objects may call the loop.
        let dropped = (resumed, timers, poller.forgetAll(), deferredPoller.poller.forgetAll())
        resumed = []
        timers = TimerHeap()
        turnObserver = nil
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
        _ descriptor: Int32, for readiness: Readiness, isDeferred: Bool = false, _ source: any EventSource
    ) throws(NetworkError) -> Watch {
        assertInside()
        let token =
            isDeferred
            ? try deferredPoller.poller.watch(descriptor, for: readiness, source)
            : try poller.watch(descriptor, for: readiness, source)
        return Watch(descriptor: descriptor, isDeferred: isDeferred, token: token)
    }

    func change(_ watch: Watch, to readiness: Readiness) {
        if watch.isDeferred {
            deferredPoller.poller.change(watch.descriptor, to: readiness, watch.token)
        } else {
            poller.change(watch.descriptor, to: readiness, watch.token)
        }
    }

    func forget(_ watch: Watch) {
        let dropped =
            watch.isDeferred
            ? deferredPoller.poller.forget(watch.descriptor, watch.token) : poller.forget(watch.descriptor, watch.token)
        _ = dropped
    }

    /// Calls `continueSending` in the next turn, or after the next read of `DeferredPoller`.
    func resumeInNextTurn(_ transport: SocketTransport) { resumed.append(transport) }
}

/// The mailbox's descriptor. The event only clears it; the messages run later in the turn.
private final class Doorbell: EventSource {
    private let mailbox: Mailbox

    init(_ mailbox: Mailbox) { self.mailbox = mailbox }

    func ready(_ readiness: Readiness) { mailbox.clearWake() }
    func loopEnds() {}
}
