// File descriptors as objects, which are closed with the last reference at the latest.

import CLinux
import Synchronization

/// An open descriptor. Any thread may use it.
///
/// Invariant: the number belongs to this object until `close`, `release` or the end of the object.
package final class Descriptor: Sendable {
    private let number: Atomic<Int32>

    package init(_ number: Int32) { self.number = Atomic(number) }

    deinit { close() }

    /// The number for system calls; -1 after `close`.
    package var raw: Int32 { number.load(ordering: .relaxed) }

    /// Returns the number. The caller must close it.
    package func release() -> Int32 { number.exchange(-1, ordering: .acquiringAndReleasing) }

    package func close() {
        let open = release()
        if open >= 0 { _ = martlet_close(open) }
    }
}
