import Basics
import Bytes
import CoordinatorKit
import KafkaProtocol
import Records
import ShareGroups
import Testing

/// Tests share states that are too large for one record: merging, snapshots, pruning and downgrades.
@Suite struct PackedStateTests {
    /// 32 ranges fit into a record in Kafka's format.
    private var settings: ShareStateSettings {
        var settings = ShareStateSettings()
        settings.maxRecordBytes = 6144
        return settings
    }

    private func oddOffsets(_ range: Range<Int64>) -> [ShareStateBatch] {
        range.filter { $0 % 2 == 1 }.map { ShareStateBatch($0...$0, .acknowledged) }
    }

    /// A state with a snapshot in several parts, and one update.
    private func packedState() -> Harness {
        var harness = Harness(settings, maxBatchBytes: settings.maxRecordBytes)
        harness.initialize(at: 0)
        harness.write(oddOffsets(0..<4000))
        harness.write(oddOffsets(4000..<4010))
        return harness
    }

    private func batches(_ states: [SharePartitionKey: StoredShareState]) -> [ShareStateBatch] {
        states[Harness.key].map { Array($0.state.allBatches) } ?? []
    }

    private func batches(replaying log: some Sequence<ShareStateRecord>) -> [ShareStateBatch] {
        var core = ShareStateCoordinator(settings)
        for record in log { core.replay(record, moment: Harness().moment) }
        return batches(core.states)
    }

    @Test(arguments: 0..<10) func `packed ranges match a list of individual offsets`(seed: Int) {
        var random = SeededRandom(seed: UInt64(seed))
        var packed = PackedRanges()
        var expected: [Int64: ShareStateBatch] = [:]
        for round in Int16(1)...12 {
            var changes: [ShareStateBatch] = []
            var next = Int64.random(in: 0...1500, using: &random)
            while next < 3000 {
                let length = Int64.random(in: 0...(round % 4 == 0 ? 600 : 2), using: &random)
                var batch = ShareStateBatch(next...next + length, next % 3 == 0 ? .archiving : .available, round)
                if next % 6 == 0 { batch.cause = .overflow }
                if next % 3 == 1 { batch.notBefore = Timestamp(milliseconds: .random(in: 0...1 << 41, using: &random)) }
                changes.append(batch)
                next = batch.last + .random(in: 1...5, using: &random)
            }
            let kept = Int64.random(in: 0...500, using: &random)..<Int64.random(in: 2500...3500, using: &random)
            packed.merge(changes)
            packed.remove(below: kept.lowerBound)
            packed.truncate(to: kept.upperBound)
            expected = expected.merging(byOffset(changes)) { $1 }.filter { kept.contains($0.key) }

            var copy = PackedRanges()
            var pageOffset: Int64? = 0
            while let offset = pageOffset {
                let page = packed.page(from: offset, maxBytes: 2000)
                copy.append(page: page.bytes)
                pageOffset = page.next
            }
            #expect(copy == packed && byOffset(copy.batches) == expected)
        }
    }

    private func byOffset(_ batches: some Sequence<ShareStateBatch>) -> [Int64: ShareStateBatch] {
        var states: [Int64: ShareStateBatch] = [:]
        for batch in batches {
            var state = batch
            state.first = 0
            state.last = 0
            for offset in batch.first...batch.last { states[offset] = state }
        }
        return states
    }

    @Test func `a damaged page yields only ascending ranges`() {
        let bytes = PackedRanges(oddOffsets(0..<260)).page(from: 0, maxBytes: .max).bytes.array
        for index in bytes.indices {
            var damaged = bytes
            for position in index..<min(bytes.count, index + 1 + index % 10) { damaged[position] = 0xff }
            var packed = PackedRanges()
            packed.append(page: ByteSlice(damaged))
            let found = Array(packed.batches)
            #expect(zip(found, found.dropFirst()).allSatisfy { $0.first <= $0.last && $0.last < $1.first })
        }
    }

    @Test func `records stay small, and a small change writes little`() {
        var harness = packedState()
        #expect(harness.log.last?.plain.value?.count ?? .max < 100)
        harness.write(oddOffsets(4010..<9000))
        #expect(harness.log.allSatisfy { $0.plain.value?.count ?? 0 < 2048 })
        #expect(batches(harness.reloaded().states) == oddOffsets(0..<9000))
    }

    @Test func `a large snapshot is encoded one small batch at a time`() {
        var harness = Harness()
        let ranges = oddOffsets(0..<300_000)
        harness.initialize(at: 0)
        harness.write(ranges)
        harness.now += 300_000
        _ = harness.runtime.tick(harness.moment)
        let snapshot = harness.runtime.takeBatches()
        // This write is applied before the snapshot's batches are encoded, and must not appear in them.
        harness.write(start: 1000)

        let byteCount = { (records: [PlainRecord]) in records.reduce(0) { $0 + ($1.value?.count ?? 0) } }
        #expect(byteCount(snapshot.flatMap(\.encodedRecords)) < 32 << 10)
        #expect(snapshot.allSatisfy { byteCount($0.records) <= 257 << 10 })
        let log = snapshot.flatMap(\.records).compactMap {
            try? ShareStateRecord(key: ByteSlice($0.key ?? []), value: $0.value.map { ByteSlice($0) })
        }
        #expect(batches(replaying: log) == ranges)
        #expect(batches(harness.states) == oddOffsets(1000..<300_000))
    }

    @Test func `an interrupted snapshot loses nothing`() {
        var harness = packedState()
        let start = harness.log.count
        harness.wait(.seconds(300))
        let snapshot = Array(harness.log.dropFirst(start - harness.start))
        #expect(snapshot.count > 2)
        for count in 0...snapshot.count {
            let interrupted = packedState().log + snapshot.prefix(count)
            #expect(batches(replaying: interrupted) == oddOffsets(0..<4010))
            #expect(batches(replaying: interrupted + snapshot) == oddOffsets(0..<4010))
        }
    }

    @Test func `pruning keeps all parts of a snapshot, also after a failover`() {
        var harness = packedState()
        let end = harness.log.count
        harness.wait(.seconds(700))
        #expect(harness.start == end && batches(harness.reloaded().states) == oddOffsets(0..<4010))
        var patient = settings
        patient.snapshotInterval = .seconds(10_000)
        var next = harness.reloaded(patient)
        harness.now += 301_000
        _ = next.tick(harness.moment)
        #expect(next.takeEffects() == [.prune(below: Offset(Int64(end)))])
    }

    @Test func `a snapshot ignores the parts of another state`() {
        let other = SharePartitionKey(groupId: "other", topicId: Harness.key.topicId, partition: 0)
        let log = packedState().log.map { record -> ShareStateRecord in
            if case .update(_, let value) = record { .update(other, value) } else { record }
        }
        #expect(batches(replaying: log).isEmpty)
    }

    @Test func `refused ranges are kept until they are stored`() {
        var refused = RefusedRanges()
        let time = Harness().moment.now
        let empty = ShareWrite(startOffset: 10, completeCount: 0, batches: [])
        refused.add(ShareWrite(startOffset: 0, completeCount: 0, batches: oddOffsets(0..<20_000)), at: time)
        var stored: [ShareStateBatch] = []
        for code in [ErrorCode.recordListTooLarge, .none, .notCoordinator, .none] {
            refused.finish(empty, isStored: true)
            #expect(refused.since == time)
            var write = empty
            refused.include(in: &write)
            if code == .recordListTooLarge {
                refused.add(write, at: time)
            } else {
                refused.finish(write, isStored: code == .none)
            }
            if code == .none { stored += write.batches }
        }
        #expect(refused.since == nil && stored == oddOffsets(10..<20_000))
    }

    @Test func `a truncation discards packed ranges`() {
        var harness = packedState()
        var checkpoint = ShareCheckpoint()
        checkpoint.revision = harness.revision + 1
        var change = ShareStateChange(stateEpoch: 1, leaderEpoch: 0, startOffset: 0, completeCount: 0, batches: [])
        change.checkpoint = checkpoint.encoded
        change.truncationOffset = 1001
        harness.perform { $0.write(change, key: Harness.key, topicExists: true, token: $1, moment: $2) }
        #expect(batches(harness.reloaded().states) == oddOffsets(0..<1001))
        #expect(harness.states[Harness.key]?.state.completeCount == 500)
    }

    @Test func `a state that shrinks returns to Kafka's format`() {
        var harness = packedState()
        for _ in 0..<2 { harness.write(start: 4000) }
        let state = harness.reloaded().states[Harness.key]?.state
        #expect(state?.packed == nil && state?.batches == oddOffsets(4000..<4010))
    }

    @Test func `ranges that an older coordinator did not see do not return`() {
        let log = packedState().log + [.update(Harness.key, ShareUpdateValue())]
        #expect(batches(replaying: log) == oddOffsets(0..<16) + oddOffsets(3999..<4000))
    }

    @Test func `ranges that an older leader did not see do not return`() {
        var harness = packedState()
        let reply = harness.read(leaderEpoch: 1)
        let subset = oddOffsets(0..<16) + oddOffsets(4009..<4010)
        if case .state(let state) = reply { #expect(state.batches == subset) } else { Issue.record("no state") }
        #expect(batches(harness.reloaded().states) == subset)
    }
}
