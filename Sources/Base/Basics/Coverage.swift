// Coverage marks name the rare branches of recovery and replication. `make search` lists the marks that no seed has
// reached, which shows what the generators leave out. Only debug builds contain them.

import Synchronization

@usableFromInline
package enum Coverage {
    private static let names = Mutex<Set<String>>([])

    /// The marks that this process has reached, sorted.
    package static var reached: [String] { names.withLock { $0.sorted() } }

    /// Marks a branch. `name` must be a string literal, because the search finds the marks in the source.
    @usableFromInline @_transparent
    package static func mark(_ name: StaticString, if condition: @autoclosure () -> Bool = true) {
        #if DEBUG
            if condition() { record(name) }
        #endif
    }

    @usableFromInline
    static func record(_ name: StaticString) { names.withLock { _ = $0.insert(name.description) } }
}
