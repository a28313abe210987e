// Wrappers for pthreads with small stacks and for condition variables. No other file starts threads.

import CLinux
import Glibc

/// A running thread. `join` waits for its end.
///
/// Proof of `@unchecked Sendable`: the handle is set in `init` and never changed.
package final class Thread: @unchecked Sendable {
    private var handle: pthread_t = 0

    private final class Body {
        let run: @Sendable () -> Void
        init(_ run: @escaping @Sendable () -> Void) { self.run = run }
    }

    /// Starts a thread that runs `body`, with `stackSize` bytes of stack. Linux keeps 15 bytes of `name`.
    package init(name: String, stackSize: Int, body: @escaping @Sendable () -> Void) {
        // Safety: the attributes live during this call; the boxed body is released by the new thread, which is
        // certain to run because creation is checked.
        var attributes = pthread_attr_t()
        unsafe pthread_attr_init(&attributes)
        var result = unsafe pthread_attr_setstacksize(&attributes, stackSize)
        precondition(result == 0, "the stack is at least as large as the system's minimum")
        let boxed = unsafe Unmanaged.passRetained(Body(body)).toOpaque()
        result = unsafe pthread_create(
            &handle, &attributes,
            { argument in
                martlet_use_crash_stack()
                if let argument = unsafe argument {
                    unsafe Unmanaged<Body>.fromOpaque(argument).takeRetainedValue().run()
                }
                return nil
            }, boxed)
        precondition(result == 0, "the system can start a thread (error \(result))")
        unsafe pthread_attr_destroy(&attributes)
        unsafe martlet_name_thread(handle, name)
    }

    /// Waits for the end of the thread. May be called once, on another thread.
    package func join() { _ = pthread_join(handle, nil) }

    /// Lets the system prefer the other threads of the process to the calling one.
    package static func lowerPriority() { _ = setpriority(__priority_which_t(PRIO_PROCESS.rawValue), 0, 10) }

    /// Briefly yields the CPU so that a runnable thread need not wait for the next scheduler tick. Unlike
    /// `sched_yield`, this does not forfeit the caller's CPU share.
    package static func yieldProcessor() { usleep(1) }

    /// Lets the calling thread run soon after it wakes, where the kernel can do that. Its share of the processor stays
    /// the same.
    static func reduceWakeupLatency() { martlet_shorten_time_slice(500_000) }

    /// The id of the calling thread. No other running thread has the same.
    package static var currentIdentity: UInt { UInt(pthread_self()) }
}

/// A lock with a condition.
///
/// Proof of `@unchecked Sendable`: the two system objects are made for sharing; they stay at one address from init to
/// deinit, and nothing else is stored.
@safe
package final class ConditionLock: @unchecked Sendable {
    // Safety: both valid from init to deinit.
    private let lock: UnsafeMutablePointer<pthread_mutex_t>
    private let condition: UnsafeMutablePointer<pthread_cond_t>

    package init() {
        unsafe lock = .allocate(capacity: 1)
        unsafe condition = .allocate(capacity: 1)
        // Safety: both are allocated just above and initialised once; the attributes live during the calls.
        let mutexResult = unsafe pthread_mutex_init(lock, nil)
        var attributes = pthread_condattr_t()
        unsafe pthread_condattr_init(&attributes)
        unsafe pthread_condattr_setclock(&attributes, CLOCK_MONOTONIC)
        let conditionResult = unsafe pthread_cond_init(condition, &attributes)
        unsafe pthread_condattr_destroy(&attributes)
        precondition(mutexResult == 0 && conditionResult == 0, "a lock and a condition")
    }

    deinit {
        // Safety: the last reference ends here, so nobody waits.
        unsafe pthread_cond_destroy(condition)
        unsafe pthread_mutex_destroy(lock)
        unsafe condition.deallocate()
        unsafe lock.deallocate()
    }

    // Safety of the rest: both objects are valid from init to deinit.

    /// Runs `body` with the lock held.
    package func locked<Result>(_ body: () -> Result) -> Result {
        unsafe pthread_mutex_lock(lock)
        defer { unsafe pthread_mutex_unlock(lock) }
        return body()
    }

    /// Releases the lock until the thread is woken. Only inside `locked`. May return without a wake.
    package func wait() { unsafe pthread_cond_wait(condition, lock) }

    /// Releases the lock until the thread is woken, or until `nanoseconds` on the monotonic clock. Returns false if
    /// that time has passed.
    package func wait(untilNanoseconds nanoseconds: Int64) -> Bool {
        var time = timespec(
            tv_sec: Int(nanoseconds / 1_000_000_000), tv_nsec: Int(nanoseconds % 1_000_000_000))
        return unsafe pthread_cond_timedwait(condition, lock, &time) == 0
    }

    package func wakeOne() { unsafe pthread_cond_signal(condition) }
    package func wakeAll() { unsafe pthread_cond_broadcast(condition) }
}
