// Published messages that share a route, and the outcome of storing them.

package struct RoutedRun {
    /// Never empty.
    let messages: [Message]
    let isMandatory: Bool
    package let route: Route

    /// The memory charged while the messages await a commit.
    var memoryBytes: Int { messages.reduce(0) { $0 + $1.memoryBytes + route.destinationCount * 104 } }
}

/// The outcome of a publish, ordered from best to worst.
package enum PublishOutcome: Comparable, Sendable {
    case stored
    /// The queue is full.
    case rejected
    /// The message may or may not be stored.
    case failed
}

/// The outcome of each message in a run, by its index.
struct RunOutcome: Sendable {
    static let stored = RunOutcome()

    /// The messages that were not stored.
    private var failures: [Int: PublishOutcome] = [:]

    private init() {}

    init(_ outcome: PublishOutcome, for indices: Range<Int>) {
        guard outcome != .stored else { return }
        for index in indices { failures[index] = outcome }
    }

    var worst: PublishOutcome { failures.values.max() ?? .stored }

    subscript(index: Int) -> PublishOutcome { failures[index] ?? .stored }

    /// Keeps the worse outcome of each message.
    mutating func merge(_ other: RunOutcome) {
        if !other.failures.isEmpty { failures.merge(other.failures, uniquingKeysWith: max) }
    }
}
