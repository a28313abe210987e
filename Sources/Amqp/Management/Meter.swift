// Counts with their rates. No timer runs for them: a step of five seconds ends with the first use after it.

import Basics

struct Meter {
    private static let step: Int64 = 5_000_000_000

    private(set) var count = 0
    /// The number of the present step, and the counts at its beginning and at that of the step before.
    private var present: Int64 = 0
    private var before = (present: 0, former: 0)

    mutating func add(_ added: Int, at now: Instant) {
        if case let step = now.nanoseconds / Meter.step, step != present {
            (before, present) = ((count, step == present + 1 ? before.present : count), step)
        }
        count += added
    }

    /// The fields `NAME` and `NAME_details` with what has come each second, in the last five to ten.
    func fields(_ name: String, at now: Instant) -> FieldTable {
        var meter = self
        meter.add(0, at: now)
        let seconds = Double(Meter.step + now.nanoseconds % Meter.step) / 1e9
        return .measure(name, count, rate: (Double(count - meter.before.former) / seconds * 10).rounded() / 10)
    }
}

/// What has happened in a queue since this broker leads it.
final class QueueTraffic {
    var published = Meter()
    var delivered = Meter()
    var redelivered = Meter()
    var acknowledged = Meter()
    /// Messages that are gone for any reason.
    var finished = Meter()
    var deadLetterCount = 0
    var lastUse = Instant.distantFuture
}

extension FieldTable {
    static func measure(_ name: String, _ count: Int, rate: Double) -> FieldTable {
        [Name(name.utf8): .long(count), Name("\(name)_details".utf8): .table(["rate": .double(rate)])]
    }

    func count(_ name: String) -> Int { self[Name(name.utf8)]?.number ?? 0 }
    func rate(_ name: String) -> Double { self[Name("\(name)_details".utf8)]?.table?["rate"]?.double ?? 0 }

    /// The sums of measures in several tables.
    static func sum(_ names: [String], of tables: [FieldTable]) -> FieldTable {
        names.reduce([:]) { all, name in
            let rate = tables.reduce(0) { $0 + $1.rate(name) }
            return all + .measure(name, tables.reduce(0) { $0 &+ $1.count(name) }, rate: (rate * 10).rounded() / 10)
        }
    }
}
