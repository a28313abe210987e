// The decisions of a waiting log, against a plain list of its records.

import Basics
import Bytes
import Delays
import Operations
import Records
import Testing

/// A waiting log in memory, whose windows are tiny.
private struct Bench {
    static let targets = (0..<3).map { DelayTarget(Uuid(high: 7, low: 7), partition: $0) }

    var state = WaitingState()
    var batches: [RecordBatch] = []
    /// The search under way, which has read the first `count` batches.
    var search: (wanted: [DelayTarget: Wanted], count: Int)?

    init() { state.budget = 20 }

    static func parcel(_ dues: [Int64], for target: DelayTarget, producer: Int64 = -1, sequence: Int32 = -1) -> Parcel {
        var builder = RecordBatchBuilder()
        (builder.producerId, builder.baseSequence) = (producer, sequence)
        for due in dues { builder.append(timestamp: Timestamp(milliseconds: due), key: nil, value: ByteSlice([1, 2, 3])) }
        return Parcel(builder.finishPlain(), for: target, knownAt: .zero, sentAt: .none)
    }

    func entries(of target: DelayTarget, in count: Int = .max) -> [DueEntry] {
        var found: [DueEntry] = []
        for batch in batches.prefix(count) {
            guard let note = WaitingBatch.notes(in: batch.bytes).first, note.target == target, case .label = note.content else {
                continue
            }
            WaitingBatch.forEachEntry(of: batch) { entry, _ in found.append(entry) }
        }
        return found
    }

    mutating func write(_ note: WaitingNote) { batches.append(state.write([note], at: .none)) }

    /// Begins a search, or ends the one under way.
    mutating func stepSearch() {
        guard let (begun, count) = search.take() else { return search = (state.beginSearch(), batches.count) }
        var wanted = begun
        for (target, one) in wanted {
            for entry in entries(of: target, in: count) where entry.key > one.after { wanted[target]?.found.offer(entry) }
        }
        state.finishSearch(wanted)
    }

    /// Another leader.
    mutating func reload() {
        (state, search) = (Bench().state, nil)
        for batch in batches { state.replay(WaitingBatch.notes(in: batch.bytes), of: batch.header) }
    }

    /// Returns the records of the next release.
    mutating func release(to target: DelayTarget, at now: Int64) -> [DueEntry] {
        state.finishRelease(of: target)
        state.setProducerId(5, of: target)
        guard let release = state.nextRelease(of: target, now: Timestamp(milliseconds: now), countMax: 7, bytesMax: .max) else {
            return []
        }
        write(WaitingNote(target, .release(release)))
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

@Suite struct WaitingStateTests {
    @Test(arguments: 1...40) func `each record that is not cancelled is released once, in order and not early`(seed: UInt64) {
        var (random, bench, now) = (SeededRandom(seed: seed), Bench(), Int64(1000))
        var (released, cancelled) = ([DelayTarget: [DueEntry]](), Set<Int64>())
        for round in 0..<1500 {
            let target = Bench.targets[Int.random(in: 0..<3, using: &random)]
            now += round < 500 ? 1 : 5
            switch Int.random(in: 0..<(round < 500 ? 40 : 20), using: &random) {
            case 0..<6: bench.stepSearch()
            case 6..<20:
                let entries = bench.release(to: target, at: now)
                #expect(entries.allSatisfy { $0.key.due <= now })
                released[target, default: []] += entries
            case 20: bench.reload()
            case 21:
                let offsets = bench.state.waiting(
                    bench.entries(of: target).filter { _ in Bool.random(using: &random) }.suffix(5), of: target)
                cancelled.formUnion(offsets)
                bench.write(WaitingNote(target, .cancel(offsets)))
            case 22 where round % 10 == 0:
                cancelled.formUnion(bench.state.waiting(bench.entries(of: target), of: target))
                bench.write(WaitingNote(target, .cancelAll))
            case 23: bench.state.limitWindows()
            default:
                let dues = (0..<Int.random(in: 1...12, using: &random)).map { _ in now + Int64.random(in: -30...200, using: &random)
                }
                bench.batches += [bench.state.take(Bench.parcel(dues, for: target), isNear: round % 7 > 0)].compactMap(\.self)
            }
        }
        for target in Bench.targets {
            let expected = bench.entries(of: target).filter { !cancelled.contains($0.key.offset) }.sorted { $0.key < $1.key }
            #expect(released[target] == expected)
        }
        #expect(bench.state.waitingCount == 0)
    }

    @Test func `a parcel is taken once, also by the next leader`() {
        var bench = Bench()
        let parcels = (0..<20).map { Bench.parcel([10], for: Bench.targets[0], producer: 3, sequence: $0) }
        bench.batches = parcels.compactMap { bench.state.take($0, isNear: true) }
        bench.reload()
        #expect(bench.batches.count == 20 && parcels.allSatisfy { bench.state.take($0, isNear: true) == nil })
        #expect(bench.state.take(Bench.parcel([10], for: Bench.targets[1], producer: 3, sequence: 0), isNear: true) != nil)
        let unnumbered = Bench.parcel([10], for: Bench.targets[0])
        #expect((0..<2).allSatisfy { _ in bench.state.take(unnumbered, isNear: true) != nil })
    }

    @Test func `memory follows the budget, and not the records`() {
        var bench = Bench()
        for due in 0..<Int64(1000) { _ = bench.state.take(Bench.parcel([5000 - due], for: Bench.targets[0]), isNear: true) }
        #expect(bench.state.waitingCount == 1000 && bench.state.targets[Bench.targets[0]]?.window.count ?? .max <= 30)
    }

    @Test func `notes come back as they were written, and a part of one is none or harmless`() throws {
        var release = Release(producerId: 9, sequence: 4, firstDue: 77)
        for offset in [3, 4, 9] as [Int64] {
            release.add(DueEntry(key: DueKey(due: 80, offset: offset), position: Int32(clamping: offset * 10), size: 10))
        }
        #expect(release.spans.map(\.size) == [20, 10])
        var state = WaitingState()
        let batch = state.take(Bench.parcel([6, 7], for: Bench.targets[0], producer: 1, sequence: 3), isNear: false)
        let notes = WaitingBatch.notes(in: batch?.bytes ?? .empty)
        let label = try #require(notes.first)
        for content in [label.content, .release(release), .arrived, .cancel([1, 5]), .cancelAll] as [WaitingNote.Content] {
            let note = WaitingNote(DelayTarget(exchange: Uuid(high: 1, low: 2)), content)
            #expect(WaitingNote(note.encoded) == note)
            for count in 0..<note.encoded.count { #expect(WaitingNote(note.encoded.prefix(count)) != note) }
        }
    }
}
