// The event loops, thread pool, clock and random source of a simulated process.

import Basics
import Bytes
import Environment

/// Whether a simulated process lives; events of a dead one do not run.
///
/// Proof of `@unchecked Sendable`: as for `Simulator`.
final class ProcessLifetime: @unchecked Sendable {
    var isAlive = true
    let name: String
    /// Where it runs, for the network.
    let machine: String
    /// The IP address that servers see for its connections. By default, all processes share one.
    var address: String?
    /// The maximum queueing delay of a pool job in microseconds, or nil for the simulator's default.
    var maxPoolDelay: Int?
    /// The whole process is paused until this time, as on a thrashing machine.
    var stalledUntil: Int64 = 0
    /// Pauses only the event loops; pool jobs continue.
    var loopsStalledUntil: Int64 = 0
    /// The same for one of its loops.
    var stalledLoop = (index: 0, until: Int64(0))
    /// Network traffic to and from the process is held until this time.
    var silentUntil: Int64 = 0
    /// How many of its connections the simulated network has broken.
    var brokenConnections = 0
    /// The machine's wall clock offset, in milliseconds.
    var wallClockJump: Int64 = 0
    /// The machine's monotonic clock at the start of the simulation, in nanoseconds.
    var uptime: Int64 = 0

    init(_ name: String, on machine: String? = nil) {
        self.name = name
        self.machine = machine ?? name
    }
}

/// An event loop whose callbacks are simulator events.
///
/// Proof of `@unchecked Sendable`: as for `Simulator`.
final class VirtualLoop: EventLoop, @unchecked Sendable {
    let index: Int
    let buffers = BufferPool(maxIdleBytes: 1 << 20)
    let simulator: Simulator
    let lifetime: ProcessLifetime
    /// The loop is blocked on a hung disk until this time.
    var blockedUntil: Int64 = 0
    private var nextToken: UInt64 = 1
    private var timers: Set<UInt64> = []
    /// Messages are delivered in the order of the posts.
    private var lastPost: Int64 = 0

    init(index: Int, simulator: Simulator, lifetime: ProcessLifetime) {
        self.index = index
        self.simulator = simulator
        self.lifetime = lifetime
    }

    var now: Instant { Instant(nanoseconds: simulator.now + lifetime.uptime) }
    var isInside: Bool { simulator.running === self }

    func assertInside() { precondition(isInside, "called outside of the loop") }

    /// Runs `action` inside the loop after `delay`, if the process still lives then.
    func enter(after delay: Int64, isTimer: Bool = false, action: @escaping () -> Void) {
        simulator.after(delay) {
            guard self.lifetime.isAlive else { return }
            let stalled = self.stalled
            if stalled <= 0, self.held.isEmpty { return self.run(action) }
            self.held.append((isTimer, action))
            if self.held.count == 1 { self.simulator.after(stalled, action: self.release) }
        }
    }

    /// Events that arrived during a pause, in arrival order.
    private var held: [(isTimer: Bool, action: () -> Void)] = []

    /// The remaining pause, in nanoseconds.
    private var stalled: Int64 {
        let own = lifetime.stalledLoop.index == index ? lifetime.stalledLoop.until : 0
        return max(lifetime.stalledUntil, lifetime.loopsStalledUntil, own, blockedUntil) - simulator.now
    }

    /// A loop that wakes takes its messages first, then the timers that are due, as the real one does.
    private func release() {
        guard lifetime.isAlive else { return }
        if stalled > 0 { return simulator.after(stalled, action: release) }
        let due = held.filter { !$0.isTimer } + held.filter { $0.isTimer }
        held = []
        for (index, entry) in due.enumerated() where lifetime.isAlive {
            guard blockedUntil <= simulator.now else {
                held = Array(due[index...])
                return simulator.after(stalled, action: release)
            }
            run(entry.action)
        }
    }

    private func run(_ action: () -> Void) {
        let before = simulator.running
        simulator.running = self
        action()
        simulator.running = before
    }

    func post(_ message: @escaping @Sendable () -> Void) {
        if let duration = simulator.jobDuration, duration > 0 {
            // Keep a slow job's posts in order, independently of other senders' posts.
            simulator.jobDuration = duration + 1000
            return enter(after: duration, action: message)
        }
        lastPost = max(lastPost, simulator.now + simulator.delay(upTo: 50))
        enter(after: lastPost - simulator.now, action: message)
    }

    func schedule(at instant: Instant, action: @escaping () -> Void) -> TimerToken {
        let token = nextToken
        nextToken += 1
        timers.insert(token)
        let delay = instant == .distantFuture ? Int64.max / 4 : max(instant, now).nanoseconds - now.nanoseconds
        enter(after: delay, isTimer: true) {
            guard self.timers.remove(token) != nil else { return }
            action()
        }
        return TimerToken(rawValue: token)
    }

    func cancel(_ token: TimerToken) { timers.remove(token.rawValue) }

    private var lastStep: Int64 = 0
    let interleavesSteps = true

    func runNext(_ action: @escaping () -> Void) {
        lastStep = max(lastStep, simulator.now + simulator.delay(upTo: 5))
        enter(after: lastStep - simulator.now, action: action)
    }
}

/// A pool whose jobs run after a while, in any order.
struct VirtualPool: Pool {
    let simulator: Simulator
    let lifetime: ProcessLifetime
    var disk: VirtualDisk?
    /// The directory on `disk` that all jobs of this pool wait for, if any.
    var directory: String?

    func blocking(on path: String) -> any Pool {
        VirtualPool(simulator: simulator, lifetime: lifetime, disk: disk, directory: path)
    }

    func run(_ work: @escaping @Sendable () -> Void) {
        begin(
            after: simulator.delay(upTo: lifetime.maxPoolDelay ?? simulator.maxPoolDelay)
                + (simulator.jobDuration ?? 0), work: work)
    }

    /// Postpones the job while the process is paused or `directory` hangs.
    private func begin(after delay: Int64, work: @escaping @Sendable () -> Void) {
        simulator.after(delay) {
            guard lifetime.isAlive else { return }
            let hang = directory.flatMap { disk?.faults.remainingHang(of: $0) } ?? 0
            let stalled = max(lifetime.stalledUntil - simulator.now, hang)
            if stalled > 0 { return begin(after: stalled, work: work) }
            simulator.jobDuration = 0
            work()
            simulator.jobDuration = nil
        }
    }
}

struct VirtualClock: Clock {
    let simulator: Simulator
    var lifetime: ProcessLifetime?

    var now: Instant { Instant(nanoseconds: simulator.now + (lifetime?.uptime ?? 0)) }
    /// 2026-01-01, what has passed since, and how far the clock has jumped.
    var wallClock: Timestamp {
        let jump = simulator.wallClockJump + (lifetime?.wallClockJump ?? 0)
        return Timestamp(milliseconds: 1_767_225_600_000 + simulator.now / 1_000_000 + jump)
    }
}

struct VirtualRandom: RandomSource {
    let simulator: Simulator

    func next() -> UInt64 { simulator.next() }
}
