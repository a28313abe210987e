import Basics
import Coordination
import Records
import Shares
import Testing

/// A window with a clock that the test moves.
final class WindowHarness {
    var window: SharePartition
    var now = Instant(nanoseconds: 1_000_000_000)
    /// Record batches of ten, from offset 0 on.
    var batches = (0..<100).map { ShareLogBatch(first: $0 * 10, last: $0 * 10 + 9) }

    init(_ change: (inout ShareSettings) -> Void = { _ in }) {
        var settings = ShareSettings()
        change(&settings)
        window = SharePartition(startOffset: 0, stateEpoch: 1, settings)
        store()
    }

    var moment: Moment { Moment(now: now, wallClock: Timestamp(milliseconds: 1_000_000 + now.nanoseconds / 1_000_000)) }

    /// Gives `holder` records, and returns them as `first-last x count`.
    func fetch(_ holder: Int32, max count: Int = 500, batchSize: Int = .max, isExact: Bool = false) -> [String] {
        take(holder, max: count, batchSize: batchSize, isExact: isExact).map { "\($0.first)-\($0.last) x\($0.deliveryCount)" }
    }

    func take(_ holder: Int32, max count: Int = 500, batchSize: Int = .max, isExact: Bool = false) -> [ShareAcquiredRange] {
        let limits = ShareAcquireLimits(recordsMax: count, batchSize: batchSize, isExact: isExact)
        var selection = ShareSelection(limits, window.settings)
        var next = window.startOffset
        while !selection.isComplete, let (first, last) = window.deliverable(from: next) {
            let end = last ?? first + Int64(count) - 1
            let rest = batches.drop { $0.last < first }
            // A log gives at least one batch, however far it is.
            let found = Array(rest.prefix(max(1, rest.prefix { $0.first <= end }.count)))
            guard let behind = found.last?.last else { break }
            window.acquire(found, from: first, for: holder, &selection, moment)
            next = behind + 1
        }
        return selection.acquired
    }

    func acknowledge(_ said: [ShareAcknowledgement], _ holder: Int32) throws(ShareAcknowledgeError) -> Bool {
        try window.acknowledge(said, by: [holder], mayWrite: false, moment) == .later
    }

    func say(_ type: AcknowledgeType, _ range: ClosedRange<Int64>, _ holder: Int32) throws(ShareAcknowledgeError) {
        let said = ShareAcknowledgement(first: range.lowerBound, last: range.upperBound, type)
        _ = try acknowledge([said], holder)
    }

    /// Writes what there is to write, and returns it.
    @discardableResult
    func store(isStored: Bool = true) -> ShareWrite? {
        guard let write = window.beginWrite(moment) else { return nil }
        _ = window.finishWrite(isStored: isStored, moment)
        return write
    }

    func pass(_ duration: Duration) {
        now = now + duration
        _ = window.expire(moment)
    }

    func state(_ offset: Int64) -> ShareRecordState? { window.state(of: offset)?.state }
}

@Suite struct SharePartitionTests {
    @Test func `acknowledgements begin their write, unless another one is in flight`() throws {
        let harness = WindowHarness()
        #expect(harness.fetch(1, max: 20) == ["0-19 x1"])
        func say(_ type: AcknowledgeType, _ first: Int64, _ last: Int64) throws -> NeededWrite {
            let said = ShareAcknowledgement(first: first, last: last, type)
            return try harness.window.acknowledge([said], by: [1], mayWrite: true, harness.moment)
        }
        #expect(try say(.renew, 0, 19) == .none)
        #expect(try say(.accept, 0, 9) == .begun(ShareWrite(startOffset: 10, completeCount: 0, batches: [])))
        #expect(try say(.accept, 10, 19) == .later)
        _ = harness.window.finishWrite(isStored: true, harness.moment)
        #expect(harness.window.startOffset == 10 && harness.store()?.startOffset == 20)
    }

    @Test func `accepted records leave the window when that is stored`() throws {
        let harness = WindowHarness()
        #expect(harness.fetch(1, max: 20) == ["0-19 x1"])
        #expect(harness.fetch(2, max: 10) == ["20-29 x1"])
        try harness.say(.accept, 0...19, 1)
        #expect(harness.window.startOffset == 0 && harness.state(0) == .acquired)
        let write = harness.store()
        #expect(write == ShareWrite(startOffset: 20, completeCount: 0, batches: []))
        #expect(harness.window.startOffset == 20 && harness.state(0) == nil)
    }

    @Test func `released records come again with a higher count, and are given up at the limit`() throws {
        let harness = WindowHarness { $0.deliveryCountLimit = 2 }
        _ = harness.fetch(1, max: 10)
        try harness.say(.release, 0...9, 1)
        #expect(harness.store()?.batches == [ShareStateBatch(first: 0, last: 9, state: .available, deliveryCount: 1)])
        #expect(harness.fetch(2, max: 10) == ["0-9 x2"])
        try harness.say(.release, 0...9, 2)
        harness.store()
        #expect(harness.window.startOffset == 10)
    }

    @Test func `a part of a batch can have another fate than the rest`() throws {
        let harness = WindowHarness()
        _ = harness.fetch(1, max: 10)
        let said = [
            ShareAcknowledgement(first: 0, last: 1, .accept), ShareAcknowledgement(first: 2, last: 2, .release),
            ShareAcknowledgement(first: 3, last: 3, .reject), ShareAcknowledgement(first: 4, last: 4, .gap),
        ]
        #expect(try harness.acknowledge(said, 1))
        let write = harness.store()
        #expect(write?.startOffset == 2 && write?.completeCount == 2)
        #expect([2, 3, 4, 5].map { harness.state($0) } == [.available, .archived, .archived, .acquired])
        #expect(harness.fetch(2, max: 1, isExact: true) == ["2-2 x2"])
    }

    @Test func `of several acknowledgements all hold, or none`() throws {
        let harness = WindowHarness()
        _ = harness.fetch(1, max: 10)
        _ = harness.fetch(2, max: 10)
        let said = [ShareAcknowledgement(first: 0, last: 4, .accept), ShareAcknowledgement(first: 10, last: 10, .accept)]
        #expect(throws: ShareAcknowledgeError.notHeld(10)) { _ = try harness.acknowledge(said, 1) }
        #expect(harness.store() == nil && harness.state(0) == .acquired)
        #expect(throws: ShareAcknowledgeError.notDelivered(20)) { try harness.say(.accept, 10...20, 2) }
        try harness.say(.accept, 0...4, 1)
        #expect(throws: ShareAcknowledgeError.notHeld(4)) { try harness.say(.release, 4...4, 1) }
    }

    @Test func `nobody is told off for records that are done`() throws {
        let harness = WindowHarness()
        _ = harness.fetch(1, max: 20)
        try harness.say(.accept, 0...9, 1)
        harness.store()
        try harness.say(.accept, 0...9, 1)
        #expect(harness.window.startOffset == 10 && harness.store() == nil)
        try harness.say(.accept, 5...14, 1)
        harness.store()
        #expect(harness.window.startOffset == 15)
    }

    @Test func `members keep their records when an acknowledgement cannot be stored`() throws {
        let harness = WindowHarness()
        _ = harness.fetch(1, max: 10)
        try harness.say(.accept, 0...9, 1)
        harness.store(isStored: false)
        #expect(harness.state(0) == .acquired && harness.window.startOffset == 0)
        try harness.say(.accept, 0...9, 1)
        harness.store()
        #expect(harness.window.startOffset == 10)
    }

    @Test func `a lock that ends while its acknowledgement fails gives the record to others`() throws {
        let harness = WindowHarness()
        _ = harness.fetch(1, max: 10)
        try harness.say(.accept, 0...9, 1)
        _ = harness.window.beginWrite(harness.moment)
        harness.pass(.seconds(31))
        #expect(harness.state(0) == .acquired)
        let returned = harness.window.finishWrite(isStored: false, harness.moment)
        #expect(returned.isDeliverable)
        #expect(harness.fetch(2, max: 10) == ["0-9 x2"])
    }

    @Test func `locks end in time, and a renewal makes them longer`() throws {
        let harness = WindowHarness()
        _ = harness.fetch(1, max: 20)
        #expect(harness.window.nextDeadline == harness.now + .seconds(30))
        harness.pass(.seconds(20))
        try harness.say(.renew, 0...9, 1)
        #expect(harness.store() == nil)
        harness.pass(.seconds(15))
        #expect(harness.state(9) == .acquired && harness.state(10) == .available)
        #expect(throws: ShareAcknowledgeError.notHeld(10)) { try harness.say(.accept, 10...19, 1) }
        harness.window.settings.allowsRenewal = false
        #expect(throws: ShareAcknowledgeError.renewalIsOff) { try harness.say(.renew, 0...9, 1) }
    }

    @Test func `records of a connection that ends are free at once, and the count stays`() throws {
        let harness = WindowHarness()
        _ = harness.fetch(1, max: 10)
        _ = harness.fetch(2, max: 10)
        let returned = harness.window.release(1, harness.moment)
        #expect(returned.lostCount == 10 && returned.isDeliverable)
        #expect(harness.fetch(3, max: 10) == ["0-9 x2"] && harness.state(10) == .acquired)
    }

    @Test func `a member gets whole batches, or the exact number`() {
        let harness = WindowHarness()
        #expect(harness.fetch(1, max: 5) == ["0-9 x1"])
        #expect(harness.fetch(2, max: 3, isExact: true) == ["10-12 x1"])
        #expect(harness.fetch(3, max: 10, isExact: true) == ["13-22 x1"])
        #expect(harness.fetch(4, max: 40, batchSize: 12) == ["23-39 x1", "40-59 x1", "60-69 x1"])
    }

    @Test func `a full window gives only what came back`() throws {
        let harness = WindowHarness { $0.windowMax = 20 }
        #expect(harness.fetch(1, max: 100) == ["0-19 x1"])
        #expect(harness.fetch(2) == [])
        try harness.say(.release, 5...5, 1)
        harness.store()
        #expect(harness.fetch(2) == ["5-5 x2"])
        try harness.say(.accept, 10...19, 1)
        harness.store()
        // The first record is not done, and holds nobody up.
        #expect(harness.fetch(3, max: 10) == ["20-29 x1"])
    }

    @Test func `offsets without records are passed over`() {
        let harness = WindowHarness()
        harness.batches.removeSubrange(1...2)
        harness.batches[1].isVoid = true
        #expect(harness.fetch(1, max: 60) == ["0-9 x1", "40-89 x1"])
        #expect([10, 29, 39].map { harness.state($0) } == [.archived, .archived, .archived])
    }

    @Test func `records that retention deletes are done, but not those without their dead letters`() throws {
        let harness = WindowHarness { $0.hasDeadLetters = true }
        _ = harness.fetch(1, max: 20)
        try harness.say(.reject, 3...3, 1)
        harness.store()
        harness.window.updateLogStart(15)
        harness.store()
        #expect(harness.window.startOffset == 3 && harness.state(4) == .archived && harness.state(15) == .acquired)
        try harness.say(.accept, 10...19, 1)
        let letters = try #require(harness.window.nextDeadLetters(max: 10))
        #expect(letters.range == 3...3 && letters.cause == .rejected)
        _ = harness.window.finishDeadLetters(letters.range, harness.moment)
        harness.store()
        #expect(harness.window.startOffset == 20)
    }

    @Test func `a record that is tried too often becomes a dead letter`() throws {
        let harness = WindowHarness {
            $0.hasDeadLetters = true
            $0.deliveryCountLimit = 2
        }
        for holder in Int32(1)...2 {
            _ = harness.fetch(holder, max: 10)
            _ = harness.window.release(holder, harness.moment)
            #expect(harness.window.nextDeadLetters(max: 10) == nil)
            harness.store()
        }
        let letters = try #require(harness.window.nextDeadLetters(max: 4))
        #expect(letters.range == 0...3 && letters.deliveryCount == 2 && letters.cause == .tooManyDeliveries)
        #expect(harness.fetch(3, max: 10) == ["10-19 x1"])
    }

    @Test func `records that failed often come in smaller parts, and at last alone`() {
        let harness = WindowHarness()
        var parts: [String] = []
        for holder in Int32(1)...5 {
            parts += harness.fetch(holder, max: 10)
            _ = harness.window.release(holder, harness.moment)
            harness.store()
        }
        #expect(parts == ["0-9 x1", "0-9 x2", "0-9 x3", "0-4 x4", "0-0 x5"])
        #expect(harness.window.startOffset == 1)
    }

    @Test func `records that were delivered together are halved once for each failure`() throws {
        let harness = WindowHarness()
        harness.batches = [ShareLogBatch(first: 0, last: 63), ShareLogBatch(first: 64, last: 73)]
        for holder in Int32(1)...3 {
            #expect(harness.fetch(holder, max: 64) == ["0-63 x\(holder)"])
            try harness.say(.release, 0...63, holder)
            harness.store()
        }
        let stored = ShareState(
            stateEpoch: 1, startOffset: 0, batches: [ShareStateBatch(first: 0, last: 63, state: .available, deliveryCount: 3)])
        for isNewLeader in [false, true] {
            if isNewLeader { harness.window = SharePartition(stored, startOffset: 0, ShareSettings(), harness.moment) }
            #expect((4...6).map { harness.fetch($0) } == [["0-31 x4"], ["32-63 x4"], ["64-73 x1"]])
        }
    }

    @Test func `a job whose acceptance cannot be stored is not given up`() throws {
        let harness = WindowHarness {
            $0.deliveryCountLimit = 2
            $0.hasDeadLetters = true
        }
        for holder in Int32(1)...10 {
            #expect(harness.fetch(holder, max: 10) == ["0-9 x\(holder)"])
            try harness.say(.accept, 0...9, holder)
            harness.store(isStored: false)
            harness.pass(.seconds(31))
            harness.store()
        }
        // A worker that fails counts, also after one that did not.
        #expect(harness.fetch(11, max: 10) == ["0-9 x11"])
        harness.pass(.seconds(31))
        harness.store()
        #expect(harness.fetch(12, max: 10) == ["0-9 x12"])
        harness.pass(.seconds(31))
        harness.store()
        #expect(harness.window.nextDeadLetters(max: 100) != nil)
    }

    @Test func `dead letters make room for members that wait`() throws {
        let harness = WindowHarness {
            $0.windowMax = 10
            $0.hasDeadLetters = true
        }
        _ = harness.fetch(1, max: 10)
        try harness.say(.reject, 0...9, 1)
        harness.store()
        #expect(harness.fetch(1) == [])
        let returned = harness.window.finishDeadLetters(0...4, harness.moment)
        #expect(returned.isDeliverable)
        #expect(harness.fetch(1, max: 5) == ["10-19 x1"])
    }

    @Test func `a batch is delivered in parts if the window has no place for all of it`() throws {
        let harness = WindowHarness { $0.unfinishedMax = 15 }
        #expect(harness.fetch(1) == ["0-14 x1"] && harness.fetch(2) == [])
        try harness.say(.accept, 0...7, 1)
        harness.store()
        #expect(harness.fetch(2) == ["15-22 x1"])
    }

    @Test func `markers behind the last record are passed over`() throws {
        let harness = WindowHarness()
        _ = harness.fetch(1, max: 10)
        try harness.say(.accept, 0...9, 1)
        harness.store()
        let marker = ShareLogBatch(first: 10, last: 10, isVoid: true)
        let records = ShareLogBatch(first: 11, last: 20)
        let hasPassed = [harness.window.passVoids([marker, records]), harness.window.passVoids([records])]
        harness.store()
        #expect(hasPassed == [true, false] && harness.window.startOffset == 11)
    }

    /// A later leader may decide that the group begins elsewhere.
    @Test func `nobody gets a record before the start is stored`() {
        let harness = WindowHarness()
        harness.window = SharePartition(startOffset: 5, stateEpoch: 1, ShareSettings())
        #expect(harness.fetch(1) == [] && harness.window.choose(max: 1) == [])
        #expect(harness.store(isStored: false)?.startOffset == 5)
        #expect(harness.fetch(1) == [])
        #expect(harness.store()?.startOffset == 5)
        #expect(harness.fetch(1, max: 5) == ["5-9 x1"])
    }

    @Test func `a window does not go on with the state of a later group`() {
        let harness = WindowHarness()
        #expect(harness.window.continues(ShareState(stateEpoch: 1, startOffset: 0)))
        #expect(!harness.window.continues(ShareState(stateEpoch: 1, startOffset: nil)))
        #expect(!harness.window.continues(ShareState(stateEpoch: 2, startOffset: 0)))
    }

    @Test func `a record that compaction has removed keeps its count, or the stored state would hold`() throws {
        let harness = WindowHarness()
        _ = harness.fetch(1, max: 20)
        try harness.say(.release, 10...19, 1)
        harness.store()
        harness.batches.remove(at: 1)
        #expect(harness.fetch(2, max: 10) == ["20-29 x1"])
        #expect(harness.store()?.batches == [ShareStateBatch(first: 10, last: 19, state: .archived, deliveryCount: 1)])
    }

    @Test(arguments: [false, true]) func `a record that ends every process costs no other one`(hasPriorities: Bool) throws {
        let harness = WindowHarness { $0.hasPriorities = hasPriorities }
        if hasPriorities {
            harness.window.add((0..<500).map { RecordTraits(offset: $0, priority: UInt8($0 % 7)) }, through: 499)
        }
        harness.batches.removeSubrange(50...)
        var done: Set<Int64> = []
        for holder in Int32(1)...2000 where harness.window.startOffset < 500 {
            let taken: [ShareAcquiredRange]
            if hasPriorities {
                let chosen = harness.window.choose(max: 500)
                taken = harness.window.acquire(chosen, missing: [], for: holder, harness.moment)
            } else {
                taken = harness.take(holder)
            }
            if taken.contains(where: { $0.first <= 123 && 123 <= $0.last }) {
                _ = harness.window.release(holder, harness.moment)
            } else {
                _ = try harness.acknowledge(taken.map { ShareAcknowledgement(first: $0.first, last: $0.last, .accept) }, holder)
                for range in taken { done.formUnion(range.first...range.last) }
            }
            harness.store()
        }
        #expect(harness.window.startOffset == 500 && done == Set(0..<500).subtracting([123]))
    }

    @Test func `a new leader continues where the stored state ends`() {
        let stored = ShareState(
            stateEpoch: 3, startOffset: 5,
            batches: [
                ShareStateBatch(first: 7, last: 8, state: .acknowledged, deliveryCount: 1),
                ShareStateBatch(first: 12, last: 12, state: .available, deliveryCount: 2),
            ])
        let harness = WindowHarness()
        harness.window = SharePartition(stored, startOffset: 5, ShareSettings(), harness.moment)
        #expect(harness.window.endOffset == 13 && harness.window.stateEpoch == 3 && harness.store() == nil)
        #expect(harness.fetch(1, max: 10) == ["5-6 x1", "9-11 x1", "12-12 x3", "13-19 x1"])
    }
}
