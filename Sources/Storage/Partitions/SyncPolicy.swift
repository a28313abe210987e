// When a replica syncs its records to disk, in addition to replication.

/// From the topic keys `durability`, `flush.messages` and `flush.ms`.
package struct SyncPolicy: Hashable, Sendable {
    /// When this number of records is unsynced, an append is acknowledged and committed only after a sync. With 1 a
    /// power failure loses no record that was acknowledged or read. Appends that wait share a sync.
    package var maxRecords: Int64
    /// Records are synced when they reach this age. No request waits for it.
    package var maxAge: Duration?

    package init(maxRecords: Int64 = .max, maxAge: Duration? = nil) {
        self.maxRecords = maxRecords
        self.maxAge = maxAge
    }

    /// Whether every record is synced before it counts.
    package var isStrict: Bool { maxRecords <= 1 }
}
