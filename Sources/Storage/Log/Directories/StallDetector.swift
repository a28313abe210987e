// Detects a log directory whose disk hangs. The directory is stalled while a single write, a sync that a response waits
// for, or a probe has been in progress for the timeout. A slow disk that completes each of them in time is not stalled,
// and neither is one that takes long to sync a large segment in the background.
//
// The probe is a small synced write. It reveals a hung disk, and takes a dead one offline, even if the node is idle.
//
// A hung write may block any event loop, so the detector has no timer of its own and any thread can drive it.

import Basics
package import Environment
import Synchronization

/// Thread-safe. Runs at most one task on its pool.
package final class StallDetector: Sendable {
    /// How often `check` must be called.
    package static let checkInterval = Duration.seconds(1)
    private static let probeInterval = Duration.seconds(2)
    /// A responsive disk completes a probe within this time.
    private static let probeResponseTime = Duration.milliseconds(400)

    private struct State {
        var checkedAt: Instant
        /// How long the oldest operation has been in progress, at least.
        var waited = Duration.zero
        var probedAt: Instant?
        var isProbing = false
    }

    private let directory: LogDirectory
    private let timeout: Duration
    private let clock: any Clock
    private let pool: any Pool
    private let logger: Logger
    private let state: Mutex<State>

    /// `pool` must not delay a task behind others, which would count as a stall.
    package init(_ directory: LogDirectory, timeout: Duration, clock: any Clock, pool: any Pool, logger: Logger) {
        self.directory = directory
        self.timeout = timeout
        self.clock = clock
        self.pool = pool
        self.logger = logger
        state = Mutex(State(checkedAt: clock.now))
    }

    /// Whether the disk is stalled or has not answered the current probe, although the timeout may not have passed yet.
    package var isUnresponsive: Bool {
        let started = state.withLock { $0.isProbing ? $0.probedAt : nil }
        return directory.health.isStalled || started.map { clock.now - $0 >= StallDetector.probeResponseTime } ?? false
    }

    /// Starts a probe if one is due. Never blocks.
    package func probe() {
        let health = directory.health
        guard !health.isOffline else { return }
        let isDue = state.withLock { state in
            let now = clock.now
            if state.isProbing { return false }
            if let last = state.probedAt, now - last < StallDetector.probeInterval { return false }
            state.isProbing = true
            state.probedAt = now
            return true
        }
        guard isDue else { return }
        let token = health.pendingOperations.begin()
        pool.run { [self] in
            // Any error is a response. One that shows a dead disk has taken the directory offline.
            try? directory.probe()
            health.pendingOperations.end(token)
            state.withLock { $0.isProbing = false }
        }
    }

    /// Probes the disk, updates `DirectoryHealth.isStalled` and logs a change.
    package func check() {
        probe()
        let health = directory.health
        let (wasStalled, isStalled) = state.withLock { state in
            let now = clock.now
            if health.pendingOperations.hasOldOperations {
                // A longer interval means that the process may have been paused, which is not the disk's fault.
                state.waited += min(now - state.checkedAt, StallDetector.checkInterval * 3 / 2)
            } else {
                health.pendingOperations.startGeneration()
                state.waited = .zero
            }
            state.checkedAt = now
            let isStalled = state.waited >= timeout && !health.isOffline
            return (health.stalled.exchange(isStalled, ordering: .relaxed), isStalled)
        }
        let fields = [("folder", directory.path)]
        if isStalled, !wasStalled {
            Coverage.mark("disk: a directory stalls")
            logger.error(
                "log", message: "log directory is stalled: its disk is not responding; check the disk",
                fields: fields + [("timeout", "\(timeout.wholeMilliseconds) ms")], bypassRateLimit: true)
        } else if wasStalled, !isStalled, !health.isOffline {
            logger.info("log", message: "a stalled log directory is responding again", fields: fields)
        }
    }
}
