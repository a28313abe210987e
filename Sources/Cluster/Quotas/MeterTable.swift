// A bounded map of quota meters. The bound is needed because clients can choose arbitrary keys, such as client IDs.
// Eviction removes idle meters first, and then the least recently used ones until the table is at half its limit.

package import Basics

package struct MeterTable<Key: Hashable & Sendable, Meter: QuotaMeter>: Sendable {
    private struct Entry {
        var meter = Meter()
        var limit: Double
        var lastUsed: Instant
    }

    private let maxCount: Int
    private var entries: [Key: Entry] = [:]
    /// The size at which the next eviction runs.
    private var evictionThreshold: Int

    /// Nothing is evicted below this size.
    private static var minEvictionThreshold: Int { 1000 }

    package init(max count: Int = 50_000) {
        maxCount = count
        evictionThreshold = min(count, MeterTable.minEvictionThreshold)
    }

    package var count: Int { entries.count }

    package mutating func withMeter<Result>(
        _ key: Key, limit: Double, at now: Instant, window: QuotaWindow, body: (inout Meter) -> Result
    ) -> Result {
        if entries.count >= evictionThreshold, entries[key] == nil { evict(now, window: window) }
        func update(_ entry: inout Entry) -> Result {
            entry.limit = limit
            entry.lastUsed = now
            return body(&entry.meter)
        }
        return update(&entries[key, default: Entry(limit: limit, lastUsed: now)])
    }

    private mutating func evict(_ now: Instant, window: QuotaWindow) {
        entries = entries.filter { !$0.value.meter.isIdle(limit: $0.value.limit, at: now, window: window) }
        if entries.count > maxCount / 2 {
            let newest = entries.sorted { $0.value.lastUsed > $1.value.lastUsed }.prefix(maxCount / 2)
            entries = Dictionary(newest.map { ($0.key, $0.value) }) { first, _ in first }
        }
        evictionThreshold = min(maxCount, max(MeterTable.minEvictionThreshold, entries.count * 2))
    }
}
