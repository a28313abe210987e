// Compares the delay log's state machine with a reference list of its records.

import Basics
import Bytes
import DataPath
import DelayedDelivery
import Records
import Testing

/// An in-memory delay log with tiny windows.
private struct InMemoryDelayLog {
    static let targets = (0..<3).map { DelayTarget(Uuid(high: 7, low: 7), partition: $0) }

    var state = DelayLogState()
    var batches: [RecordBatch] = []
    /// The scan in progress, which has read the first `count` batches.
    var search: (wanted: [DelayTarget: DueRecordQuery], count: Int)?

    init() { state.budget = 20 }

    static func delayedBatch(_ dues: [Int64], for target: DelayTarget, producer: Int64 = -1, sequence: Int32 = -1)
        -> DelayedBatch
    {
        var builder = RecordBatchBuilder()
        builder.producerId = producer
        builder.baseSequence = sequence
        for due in dues {
            builder.append(timestamp: Timestamp(milliseconds: due), key: nil, value: ByteSlice([1, 2, 3]))
        }
        return DelayedBatch(builder.finishUncompressed(), for: target, metadataOffset: .zero, sentAt: .none)
    }

    func entries(of target: DelayTarget, in count: Int = .max) -> [DueEntry] {
        var found: [DueEntry] = []
        for batch in batches.prefix(count) {
            guard let note = DelayLogBatch.controlRecords(in: batch.bytes).first, note.target == target,
                case .delayHeader = note.content
            else {
                continue
            }
            DelayLogBatch.forEachEntry(of: batch) { entry, _ in found.append(entry) }
        }
        return found
    }

    mutating func write(_ note: DelayControlRecord) { batches.append(state.write([note], at: .none)) }

    /// Starts a scan, or finishes the one in progress.
    mutating func stepSearch() {
        guard let (begun, count) = search.take() else {
            search = (state.beginSearch(), batches.count)
            return
        }
        var wanted = begun
        for (target, one) in wanted {
            for entry in entries(of: target, in: count) where entry.key > one.after {
                wanted[target]?.found.offer(entry)
            }
        }
        state.finishSearch(wanted)
    }

    /// Simulates a leader change.
    mutating func reload() {
        state = InMemoryDelayLog().state
        search = nil
        for batch in batches { state.replay(DelayLogBatch.controlRecords(in: batch.bytes), of: batch.header) }
    }

    /// Returns the records of the next release.
    mutating func release(to target: DelayTarget, at now: Int64) -> [DueEntry] {
        state.finishRelease(of: target)
        state.setProducerId(5, of: target)
        guard
            let release = state.nextRelease(of: target, now: Timestamp(milliseconds: now), maxCount: 7, maxBytes: .max)
        else {
            return []
        }
        write(DelayControlRecord(target, content: .release(release)))
        let all = entries(of: target)
        return release.spans.flatMap { span in
            var room = span.size
            return all.drop { $0.key.offset < span.offset }.prefix { entry in
                room -= entry.size
                return room >= 0
            }
        }
    }
}

@Suite struct DelayLogStateTests {
    @Test(arguments: 1...40) func `each record that is not cancelled is released once, in order and not early`(
        seed: UInt64
    ) {
        var random = SeededRandom(seed: seed)
        var bench = InMemoryDelayLog()
        var now = Int64(1000)
        var released = [DelayTarget: [DueEntry]]()
        var cancelled = Set<Int64>()
        for round in 0..<1500 {
            let target = InMemoryDelayLog.targets[Int.random(in: 0..<3, using: &random)]
            now += round < 500 ? 1 : 5
            switch Int.random(in: 0..<(round < 500 ? 40 : 20), using: &random) {
            case 0..<6: bench.stepSearch()
            case 6..<20:
                let entries = bench.release(to: target, at: now)
                #expect(entries.allSatisfy { $0.key.due <= now })
                released[target, default: []] += entries
            case 20: bench.reload()
            case 21:
                let offsets = bench.state.pendingOffsets(
                    bench.entries(of: target).filter { _ in Bool.random(using: &random) }.suffix(5), of: target)
                cancelled.formUnion(offsets)
                bench.write(DelayControlRecord(target, content: .cancel(offsets)))
            case 22 where round % 10 == 0:
                cancelled.formUnion(bench.state.pendingOffsets(bench.entries(of: target), of: target))
                bench.write(DelayControlRecord(target, content: .cancelAll))
            case 23: bench.state.limitWindows()
            default:
                let dues = (0..<Int.random(in: 1...12, using: &random)).map { _ in
                    now + Int64.random(in: -30...200, using: &random)
                }
                bench.batches += [
                    bench.state.add(InMemoryDelayLog.delayedBatch(dues, for: target), isDueSoon: round % 7 > 0)
                ].compactMap(\.self)
            }
        }
        for target in InMemoryDelayLog.targets {
            let expected = bench.entries(of: target).filter { !cancelled.contains($0.key.offset) }.sorted {
                $0.key < $1.key
            }
            #expect(released[target] == expected)
        }
        #expect(bench.state.pendingCount == 0)
    }

    @Test func `a delayed batch is accepted only once, even across a leader change`() {
        var bench = InMemoryDelayLog()
        let parcels = (0..<20).map {
            InMemoryDelayLog.delayedBatch([10], for: InMemoryDelayLog.targets[0], producer: 3, sequence: $0)
        }
        bench.batches = parcels.compactMap { bench.state.add($0, isDueSoon: true) }
        bench.reload()
        #expect(bench.batches.count == 20 && parcels.allSatisfy { bench.state.add($0, isDueSoon: true) == nil })
        #expect(
            bench.state.add(
                InMemoryDelayLog.delayedBatch([10], for: InMemoryDelayLog.targets[1], producer: 3, sequence: 0),
                isDueSoon: true) != nil)
        let unnumbered = InMemoryDelayLog.delayedBatch([10], for: InMemoryDelayLog.targets[0])
        #expect((0..<2).allSatisfy { _ in bench.state.add(unnumbered, isDueSoon: true) != nil })
    }

    @Test func `memory use is bounded by the budget, not the record count`() {
        var bench = InMemoryDelayLog()
        for due in 0..<Int64(1000) {
            _ = bench.state.add(
                InMemoryDelayLog.delayedBatch([5000 - due], for: InMemoryDelayLog.targets[0]), isDueSoon: true)
        }
        #expect(
            bench.state.pendingCount == 1000
                && bench.state.targets[InMemoryDelayLog.targets[0]]?.window.count ?? .max <= 30)
    }

    @Test func `bookkeeping records round-trip, and truncated ones are rejected or harmless`() throws {
        var release = Release(producerId: 9, sequence: 4, firstDue: 77)
        for offset in [3, 4, 9] as [Int64] {
            release.add(
                DueEntry(key: DueKey(due: 80, offset: offset), position: Int32(clamping: offset * 10), size: 10))
        }
        #expect(release.spans.map(\.size) == [20, 10])
        var state = DelayLogState()
        let batch = state.add(
            InMemoryDelayLog.delayedBatch([6, 7], for: InMemoryDelayLog.targets[0], producer: 1, sequence: 3),
            isDueSoon: false)
        let notes = DelayLogBatch.controlRecords(in: batch?.bytes ?? .empty)
        let label = try #require(notes.first)
        for content in [label.content, .release(release), .arrived, .cancel([1, 5]), .cancelAll]
            as [DelayControlRecord.Content]
        {
            let note = DelayControlRecord(DelayTarget(exchange: Uuid(high: 1, low: 2)), content: content)
            #expect(DelayControlRecord(note.encoded) == note)
            for count in 0..<note.encoded.count { #expect(DelayControlRecord(note.encoded.prefix(count)) != note) }
        }
    }
}
