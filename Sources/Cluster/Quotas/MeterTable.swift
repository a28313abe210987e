// Meters by name. Their number is limited, since clients can make up names. The table removes meters that have the
// state of a new one, and if too many remain, those that were not used for the longest time, down to half of the limit.

package import Basics

package struct MeterTable<Key: Hashable & Sendable, Meter: QuotaMeter>: Sendable {
    private struct Entry {
        var meter = Meter()
        var limit: Double
        var lastUsed: Instant
    }

    private let maxCount: Int
    private var entries: [Key: Entry] = [:]
    /// The number of entries at which the table removes some.
    private var nextCount: Int

    /// The table removes nothing while it has fewer entries.
    private static var minCount: Int { 1000 }

    package init(max count: Int = 50_000) {
        maxCount = count
        nextCount = min(count, MeterTable.minCount)
    }

    package var count: Int { entries.count }

    package mutating func use<Result>(
        _ key: Key, limit: Double, at now: Instant, window: QuotaWindow, body: (inout Meter) -> Result
    ) -> Result {
        if entries.count >= nextCount, entries[key] == nil { forget(now, window: window) }
        func update(_ entry: inout Entry) -> Result {
            entry.limit = limit
            entry.lastUsed = now
            return body(&entry.meter)
        }
        return update(&entries[key, default: Entry(limit: limit, lastUsed: now)])
    }

    private mutating func forget(_ now: Instant, window: QuotaWindow) {
        entries = entries.filter { !$0.value.meter.isFresh(limit: $0.value.limit, at: now, window: window) }
        if entries.count > maxCount / 2 {
            let newest = entries.sorted { $0.value.lastUsed > $1.value.lastUsed }.prefix(maxCount / 2)
            entries = Dictionary(newest.map { ($0.key, $0.value) }) { first, _ in first }
        }
        nextCount = min(maxCount, max(MeterTable.minCount, entries.count * 2))
    }
}
