// The progress of a selector through a queue. All consumers of a queue that have the same selector share one cursor,
// so the queue is scanned once for each distinct selector. Each browser has a cursor of its own.

import AmqpEncoding
import Basics
import Bytes
import Records
import Selectors

/// A message's place in the delivery order: highest priority level first, then lowest ID.
struct QueuePosition: Comparable {
    /// The estimated memory of one entry in a `PositionSet`.
    static let memoryBytes = 32

    let level: Int
    let id: Int64

    static func < (left: QueuePosition, right: QueuePosition) -> Bool {
        (right.level, left.id) < (left.level, right.id)
    }
}

typealias PositionSet = SortedDictionary<QueuePosition, Void>

final class SelectorCursor {
    /// Consumers with equal keys share a cursor.
    struct Key: Hashable {
        /// Bytes, because `String` treats differently normalized texts as equal.
        private let selector: [UInt8]?
        private let usesGroups: Bool

        init(_ options: ConsumerOptions) {
            selector = options.selector.map { Array($0.text.utf8) }
            usesGroups = options.usesGroups
        }
    }

    /// Nil selects all messages.
    let selector: Selector?
    let usesGroups: Bool
    var consumerCount = 0
    /// Every matching ready message below this ID is in `candidates` or in the backlog of a `GroupClaim`.
    var next: Int64 = 0
    /// Messages that may be ready and may match. Both conditions are checked when a message reaches the front.
    var candidates = PositionSet()
    /// The scan work that the cursor may still do in the queue's iteration `iteration`.
    var allowance = 0
    var iteration = -1

    init(_ options: ConsumerOptions) {
        selector = options.selector
        usesGroups = options.usesGroups
    }

    var memoryBytes: Int { 256 + (selector?.memoryEstimate ?? 0) + candidates.count * QueuePosition.memoryBytes }
}

extension Selector {
    /// The estimated memory of the text and its compiled form.
    var memoryEstimate: Int { 256 + 3 * text.utf8.count + 64 * nodeCount }

    /// The evaluation steps that count as one unit of `scanCost`.
    private static let stepsPerScanUnit = 256

    /// Deducts the evaluation's work from `allowance`.
    func selects(
        _ record: Record, conventions: any QueueConventions, allowance: inout Int, subject: () -> SelectorSubject
    ) -> Bool {
        var steps = 0
        defer { allowance -= steps / Selector.stepsPerScanUnit }
        return evaluate(record, partition: 0, steps: &steps) { conventions.derivedValue(of: $0, in: subject) }
            == .selected
    }

    func selects(_ entry: QueuedMessage, in queue: ShortString, conventions: any QueueConventions, allowance: inout Int)
        -> Bool
    {
        var steps = 0
        defer { allowance -= steps / Selector.stepsPerScanUnit }
        return evaluate(amqpProperties: entry.message.properties.encoded, steps: &steps) { field in
            conventions.derivedValue(of: field) { .queued(entry, in: queue) }
        } == .selected
    }
}

/// The work of scanning one message, in units of one small message. `Selector.selects` charges for the evaluation.
func scanCost(bodyBytes: Int) -> Int { 1 + bodyBytes / 1024 }
