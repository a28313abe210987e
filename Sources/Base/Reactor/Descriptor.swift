// An owning file descriptor wrapper that closes the descriptor on deallocation.

import CLinux
import Synchronization

/// An open file descriptor. Thread-safe.
///
/// Invariant: this object owns the descriptor until `close`, `release` or deallocation.
package final class Descriptor: Sendable {
    private let number: Atomic<Int32>

    package init(_ number: Int32) { self.number = Atomic(number) }

    deinit { close() }

    /// The raw descriptor for system calls; -1 after `close`.
    package var raw: Int32 { number.load(ordering: .relaxed) }

    /// Transfers ownership of the raw descriptor to the caller, who must close it.
    package func release() -> Int32 { number.exchange(-1, ordering: .acquiringAndReleasing) }

    package func close() {
        let open = release()
        if open >= 0 { _ = martlet_close(open) }
    }
}
