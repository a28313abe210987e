// Counters with rates. They need no timer: the five-second window advances on the next use.

package import AmqpEncoding
import Basics

struct Meter {
    private static let windowNanoseconds: Int64 = 5_000_000_000

    private(set) var count = 0
    /// The current window's index. `startCounts` has the counts at the start of this window and the previous one.
    private var currentWindow: Int64 = 0
    private var startCounts = (present: 0, former: 0)

    mutating func add(_ added: Int, at now: Instant) {
        let window = now.nanoseconds / Meter.windowNanoseconds
        if window != currentWindow {
            startCounts = (count, window == currentWindow + 1 ? startCounts.present : count)
            currentWindow = window
        }
        count += added
    }

    /// The fields `NAME` and `NAME_details`, with the per-second rate over the last five to ten seconds.
    func fields(_ name: String, at now: Instant) -> FieldTable {
        var meter = self
        meter.add(0, at: now)
        let seconds = Double(Meter.windowNanoseconds + now.nanoseconds % Meter.windowNanoseconds) / 1e9
        return .metric(
            name, count: count, rate: (Double(count - meter.startCounts.former) / seconds * 10).rounded() / 10)
    }
}

/// A queue's message counters, recorded while this broker leads it.
package final class QueueTraffic {
    package static let metricNames = ["publish", "deliver", "get", "deliver_get", "redeliver", "ack"]

    var published = Meter()
    var delivered = Meter()
    /// The part of `delivered` that was requested with basic.get.
    var fetched = Meter()
    var redelivered = Meter()
    var acknowledged = Meter()
    /// Messages that were acknowledged or discarded.
    var finished = Meter()
    var deadLetterCount = 0
    /// `.distantFuture` until the first use.
    var lastUse = Instant.distantFuture

    package init() {}

    /// The metrics in `metricNames`.
    func messageStats(at now: Instant) -> FieldTable {
        let stats: FieldTable = [
            published.fields("publish", at: now), delivered.fields("deliver_get", at: now),
            fetched.fields("get", at: now), redelivered.fields("redeliver", at: now),
            acknowledged.fields("ack", at: now),
        ].reduce([:], +)
        let rate = stats.rate("deliver_get") - stats.rate("get")
        return stats + .metric("deliver", count: delivered.count - fetched.count, rate: (rate * 10).rounded() / 10)
    }
}

extension FieldTable {
    static func metric(_ name: String, count: Int, rate: Double) -> FieldTable {
        [ShortString(name.utf8): .long(count), ShortString("\(name)_details".utf8): .table(["rate": .double(rate)])]
    }

    package func count(_ name: String) -> Int { self[ShortString(name.utf8)]?.number ?? 0 }
    func rate(_ name: String) -> Double { self[ShortString("\(name)_details".utf8)]?.table?["rate"]?.double ?? 0 }

    /// Sums the counts and rates of the named metrics across tables.
    package static func sum(_ names: [String], of tables: [FieldTable]) -> FieldTable {
        names.reduce([:]) { all, name in
            let rate = tables.reduce(0) { $0 + $1.rate(name) }
            return all
                + .metric(name, count: tables.reduce(0) { $0 &+ $1.count(name) }, rate: (rate * 10).rounded() / 10)
        }
    }
}
