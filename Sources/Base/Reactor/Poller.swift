// The watched descriptors of an event loop: epoll, level-triggered. Used only on the loop's thread.
//
// Each source has a slot. The token in the kernel is generation << 32 | slot. If a source was removed, a later event in
// the same batch has an old generation and is ignored. The poller holds a strong reference to each source until it is
// removed.

import CLinux
import Environment
import Glibc

/// The events of a descriptor.
package struct Readiness: OptionSet, Sendable {
    package let rawValue: UInt32

    package init(rawValue: UInt32) { self.rawValue = rawValue }

    static let reading = Readiness(rawValue: MARTLET_READABLE)
    static let writing = Readiness(rawValue: MARTLET_WRITABLE)
    /// Always reported.
    static let failure = Readiness(rawValue: MARTLET_FAILED)
    static let hangUp = Readiness(rawValue: MARTLET_HUNG_UP)
}

/// The receiver of the events of a descriptor.
protocol EventSource: AnyObject {
    func ready(_ readiness: Readiness)
    /// The loop has ended: the source must close its descriptor.
    func loopDidStop()
}

struct Poller: ~Copyable {
    /// Identifies a source.
    typealias Token = UInt64

    private struct Slot {
        var source: (any EventSource)?
        var generation: UInt32 = 1
    }

    private let epoll: Descriptor
    private var slots: [Slot] = []
    private var freeSlots: [UInt32] = []

    init() throws(NetworkError) {
        let descriptor = martlet_epoll_create()
        guard descriptor >= 0 else { throw NetworkError(errno: -descriptor, operation: "epoll_create1") }
        epoll = Descriptor(descriptor)
    }

    /// Watches `descriptor` for `source`. `failure` and `hangUp` are always reported.
    mutating func watch(
        _ descriptor: Int32, for readiness: Readiness, source: any EventSource
    ) throws(NetworkError) -> Token {
        let slot = freeSlots.popLast() ?? UInt32(clamping: slots.count)
        if Int(slot) == slots.count { slots.append(Slot()) }
        let token = UInt64(slots[Int(slot)].generation) << 32 | UInt64(slot)
        let result = martlet_epoll_add(epoll.raw, descriptor, readiness.rawValue, token)
        guard result >= 0 else {
            freeSlots.append(slot)
            throw NetworkError(errno: -result, operation: "epoll_ctl")
        }
        slots[Int(slot)].source = source
        return token
    }

    func change(_ descriptor: Int32, to readiness: Readiness, token: Token) {
        let result = martlet_epoll_change(epoll.raw, descriptor, readiness.rawValue, token)
        precondition(result == 0, "a watched descriptor is open (error \(-result))")
    }

    /// Removes a source, before its descriptor is closed. Returns the reference, which the caller drops.
    mutating func unwatch(_ descriptor: Int32, token: Token) -> (any EventSource)? {
        let result = martlet_epoll_remove(epoll.raw, descriptor)
        precondition(result == 0, "a watched descriptor is open (error \(-result))")
        let slot = Int(UInt32(truncatingIfNeeded: token))
        let source = slots[slot].source
        slots[slot].source = nil
        slots[slot].generation &+= 1
        freeSlots.append(UInt32(clamping: slot))
        return source
    }

    /// Removes and returns all sources, at the end of the loop.
    mutating func unwatchAll() -> [any EventSource] {
        let left = sources
        slots = []
        freeSlots = []
        return left
    }

    /// Readable while a watched descriptor is ready.
    var descriptor: Int32 { epoll.raw }

    func source(_ token: Token) -> (any EventSource)? {
        let slot = slots[Int(UInt32(truncatingIfNeeded: token))]
        return slot.generation == UInt32(clamping: token >> 32) ? slot.source : nil
    }

    var sources: [any EventSource] { slots.compactMap(\.source) }

    /// Waits up to `nanoseconds` (below 0: forever). Returns the number of entries that were written to `ready`.
    func wait(_ nanoseconds: Int64, ready: UnsafeMutablePointer<martlet_ready>) -> Int {
        // Safety: the caller allocated `ready` with the capacity that this call requires.
        let count = unsafe martlet_epoll_wait(epoll.raw, ready, nanoseconds)
        precondition(count >= 0 || count == -EINTR, "epoll_wait (error \(-count))")
        return max(0, Int(count))
    }
}
