// Draws the keys, tombstones, timestamps and sizes of a run's records.

import Basics
import Bytes
import ClientCore
import Records

final class RecordSource {
    private let simulator: Simulator
    private let random: RandomStream
    private let keyCount: Int
    /// The key range moves on by one after this many records, so that a wrong value of an old key is not overwritten.
    private let recordsPerKey: Int
    private let tombstonePercent: Int
    private let backdatedPercent: Int
    /// How far all timestamps lie in the past, as when the records come from another system.
    private let lagMs: Int64
    private let padding: [RecordHeader]
    private let maxBurst: Int
    private var count = 0

    init(_ simulator: Simulator, random: RandomStream) {
        self.simulator = simulator
        self.random = random
        keyCount = random.pick([2, 6, 20])
        recordsPerKey = random.pick([20, 100, .max])
        tombstonePercent = random.pick([0, 10, 40])
        backdatedPercent = random.pick([0, 0, 20])
        // Only a log with many bytes gets recovery checkpoints.
        let isLarge = random.chance(10)
        padding = isLarge ? [RecordHeader(key: "padding", value: ByteSlice([UInt8](repeating: 1, count: 400)))] : []
        maxBurst = random.pick([1, 3, 5])
        lagMs = random.pick([0, 0, 8000, 16_000])
    }

    /// The number of records to send to one partition at once.
    func nextBurst() -> Int { random.number(in: 1...maxBurst) }

    /// Returns a record with `value`, or a tombstone.
    func next(_ value: String, for partition: TopicPartition) -> ProducerRecord {
        count += 1
        let key = "k\(count / recordsPerKey + random.number(in: 1...keyCount))"
        let age = lagMs + (random.chance(backdatedPercent) ? Int64(random.number(in: 1...40_000)) : 0)
        return ProducerRecord(
            partition: partition.partition, key: ByteSlice(key.utf8),
            value: random.chance(tombstonePercent) ? nil : ByteSlice(value.utf8), headers: padding,
            timestamp: Timestamp(milliseconds: VirtualClock(simulator: simulator).wallClock.milliseconds - age))
    }
}
