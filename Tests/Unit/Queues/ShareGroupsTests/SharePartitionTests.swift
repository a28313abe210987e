import Basics
import CoordinatorKit
import Records
import ShareGroups
import Testing

/// A share partition with a manual clock.
final class SharePartitionHarness {
    var window: SharePartition
    var now = Instant(nanoseconds: 1_000_000_000)
    /// The log's record batches, with ten records each, starting at offset 0.
    var batches = (0..<100).map { ShareLogBatch(first: $0 * 10, last: $0 * 10 + 9) }

    init(_ change: (inout ShareSettings) -> Void = { _ in }) {
        var settings = ShareSettings()
        change(&settings)
        window = SharePartition(startOffset: 0, stateEpoch: 1, settings: settings)
        store()
    }

    var moment: Moment { Moment(now: now, wallClock: Timestamp(milliseconds: 1_000_000 + now.nanoseconds / 1_000_000)) }

    /// Acquires records for `holder` and returns them as `first-last x count`.
    func fetch(_ holder: Int32, max count: Int = 500, batchSize: Int = .max, isExact: Bool = false) -> [String] {
        acquire(holder, max: count, batchSize: batchSize, isExact: isExact).map {
            "\($0.first)-\($0.last) x\($0.deliveryCount)"
        }
    }

    func acquire(_ holder: Int32, max count: Int = 500, batchSize: Int = .max, isExact: Bool = false)
        -> [ShareAcquiredRange]
    {
        let limits = ShareAcquireLimits(maxRecords: count, batchSize: batchSize, isExact: isExact)
        var selection = ShareSelection(limits, settings: window.settings)
        var next = window.startOffset
        while !selection.isComplete, let (first, last) = window.deliverable(from: next) {
            let end = last ?? first + Int64(count) - 1
            let rest = batches.drop { $0.last < first }
            // A log read returns at least one batch, however far ahead it is.
            let found = Array(rest.prefix(max(1, rest.prefix { $0.first <= end }.count)))
            guard let lastOffset = found.last?.last else { break }
            window.acquire(found, from: first, for: holder, selection: &selection, moment: moment)
            next = lastOffset + 1
        }
        return selection.acquired
    }

    func acknowledge(_ acknowledgements: [ShareAcknowledgement], _ holder: Int32) throws(ShareAcknowledgeError) -> Bool
    {
        try window.acknowledge(acknowledgements, by: [holder], mayWrite: false, moment: moment) == .later
    }

    func ack(_ type: AcknowledgeType, _ range: ClosedRange<Int64>, _ holder: Int32) throws(ShareAcknowledgeError) {
        let acknowledgements = ShareAcknowledgement(first: range.lowerBound, last: range.upperBound, type: type)
        _ = try acknowledge([acknowledgements], holder)
    }

    /// Persists and returns the pending state changes.
    @discardableResult
    func store(isStored: Bool = true) -> ShareWrite? {
        guard let write = window.beginWrite(moment) else { return nil }
        _ = window.finishWrite(isStored: isStored, moment: moment)
        return write
    }

    func advance(_ duration: Duration) {
        now = now + duration
        _ = window.expire(moment)
    }

    func state(_ offset: Int64) -> ShareRecordState? { window.state(of: offset)?.state }
}

/// Tests how a share partition acquires, acknowledges, redelivers and dead-letters records.
@Suite struct SharePartitionTests {
    @Test func `an acknowledgement starts a state write unless one is already in flight`() throws {
        let harness = SharePartitionHarness()
        #expect(harness.fetch(1, max: 20) == ["0-19 x1"])
        func ack(_ type: AcknowledgeType, _ first: Int64, _ last: Int64) throws -> NeededWrite {
            let acknowledgements = ShareAcknowledgement(first: first, last: last, type: type)
            return try harness.window.acknowledge([acknowledgements], by: [1], mayWrite: true, moment: harness.moment)
        }
        #expect(try ack(.renew, 0, 19) == .none)
        #expect(try ack(.accept, 0, 9) == .begun(ShareWrite(startOffset: 10, completeCount: 0, batches: [])))
        #expect(try ack(.accept, 10, 19) == .later)
        _ = harness.window.finishWrite(isStored: true, moment: harness.moment)
        #expect(harness.window.startOffset == 10 && harness.store()?.startOffset == 20)
    }

    @Test func `accepted records leave the window once the acknowledgement is persisted`() throws {
        let harness = SharePartitionHarness()
        #expect(harness.fetch(1, max: 20) == ["0-19 x1"])
        #expect(harness.fetch(2, max: 10) == ["20-29 x1"])
        try harness.ack(.accept, 0...19, 1)
        #expect(harness.window.startOffset == 0 && harness.state(0) == .acquired)
        let write = harness.store()
        #expect(write == ShareWrite(startOffset: 20, completeCount: 0, batches: []))
        #expect(harness.window.startOffset == 20 && harness.state(0) == nil)
    }

    @Test func `released records are redelivered with a higher count up to the delivery limit`() throws {
        let harness = SharePartitionHarness { $0.deliveryCountLimit = 2 }
        _ = harness.fetch(1, max: 10)
        try harness.ack(.release, 0...9, 1)
        #expect(harness.store()?.batches == [ShareStateBatch(first: 0, last: 9, state: .available, deliveryCount: 1)])
        #expect(harness.fetch(2, max: 10) == ["0-9 x2"])
        try harness.ack(.release, 0...9, 2)
        harness.store()
        #expect(harness.window.startOffset == 10)
    }

    @Test func `records in one batch can be acknowledged differently`() throws {
        let harness = SharePartitionHarness()
        _ = harness.fetch(1, max: 10)
        let acknowledgements = [
            ShareAcknowledgement(first: 0, last: 1, type: .accept),
            ShareAcknowledgement(first: 2, last: 2, type: .release),
            ShareAcknowledgement(first: 3, last: 3, type: .reject), ShareAcknowledgement(first: 4, last: 4, type: .gap),
        ]
        #expect(try harness.acknowledge(acknowledgements, 1))
        let write = harness.store()
        #expect(write?.startOffset == 2 && write?.completeCount == 2)
        #expect([2, 3, 4, 5].map { harness.state($0) } == [.available, .archived, .archived, .acquired])
        #expect(harness.fetch(2, max: 1, isExact: true) == ["2-2 x2"])
    }

    @Test func `acknowledgements in one request apply atomically`() throws {
        let harness = SharePartitionHarness()
        _ = harness.fetch(1, max: 10)
        _ = harness.fetch(2, max: 10)
        let acknowledgements = [
            ShareAcknowledgement(first: 0, last: 4, type: .accept),
            ShareAcknowledgement(first: 10, last: 10, type: .accept),
        ]
        #expect(throws: ShareAcknowledgeError.notHeld(10)) { _ = try harness.acknowledge(acknowledgements, 1) }
        #expect(harness.store() == nil && harness.state(0) == .acquired)
        #expect(throws: ShareAcknowledgeError.notDelivered(20)) { try harness.ack(.accept, 10...20, 2) }
        try harness.ack(.accept, 0...4, 1)
        #expect(throws: ShareAcknowledgeError.notHeld(4)) { try harness.ack(.release, 4...4, 1) }
    }

    @Test func `acknowledging completed records is not an error`() throws {
        let harness = SharePartitionHarness()
        _ = harness.fetch(1, max: 20)
        try harness.ack(.accept, 0...9, 1)
        harness.store()
        try harness.ack(.accept, 0...9, 1)
        #expect(harness.window.startOffset == 10 && harness.store() == nil)
        try harness.ack(.accept, 5...14, 1)
        harness.store()
        #expect(harness.window.startOffset == 15)
    }

    @Test func `members keep their records when an acknowledgement cannot be stored`() throws {
        let harness = SharePartitionHarness()
        _ = harness.fetch(1, max: 10)
        try harness.ack(.accept, 0...9, 1)
        harness.store(isStored: false)
        #expect(harness.state(0) == .acquired && harness.window.startOffset == 0)
        try harness.ack(.accept, 0...9, 1)
        harness.store()
        #expect(harness.window.startOffset == 10)
    }

    @Test func `a lock that expires during a failed acknowledgement releases the record`() throws {
        let harness = SharePartitionHarness()
        _ = harness.fetch(1, max: 10)
        try harness.ack(.accept, 0...9, 1)
        _ = harness.window.beginWrite(harness.moment)
        harness.advance(.seconds(31))
        #expect(harness.state(0) == .acquired)
        let result = harness.window.finishWrite(isStored: false, moment: harness.moment)
        #expect(result.isDeliverable)
        #expect(harness.fetch(2, max: 10) == ["0-9 x2"])
    }

    @Test func `locks expire on time and can be renewed`() throws {
        let harness = SharePartitionHarness()
        _ = harness.fetch(1, max: 20)
        #expect(harness.window.nextDeadline == harness.now + .seconds(30))
        harness.advance(.seconds(20))
        try harness.ack(.renew, 0...9, 1)
        #expect(harness.store() == nil)
        harness.advance(.seconds(15))
        #expect(harness.state(9) == .acquired && harness.state(10) == .available)
        #expect(throws: ShareAcknowledgeError.notHeld(10)) { try harness.ack(.accept, 10...19, 1) }
        harness.window.settings.allowsRenewal = false
        #expect(throws: ShareAcknowledgeError.renewalDisabled) { try harness.ack(.renew, 0...9, 1) }
    }

    @Test func `a disconnect releases records immediately and keeps their delivery count`() throws {
        let harness = SharePartitionHarness()
        _ = harness.fetch(1, max: 10)
        _ = harness.fetch(2, max: 10)
        let result = harness.window.release(1, moment: harness.moment)
        #expect(result.revokedCount == 10 && result.isDeliverable)
        #expect(harness.fetch(3, max: 10) == ["0-9 x2"] && harness.state(10) == .acquired)
    }

    @Test func `a member acquires whole batches unless it requests an exact record count`() {
        let harness = SharePartitionHarness()
        #expect(harness.fetch(1, max: 5) == ["0-9 x1"])
        #expect(harness.fetch(2, max: 3, isExact: true) == ["10-12 x1"])
        #expect(harness.fetch(3, max: 10, isExact: true) == ["13-22 x1"])
        #expect(harness.fetch(4, max: 40, batchSize: 12) == ["23-39 x1", "40-59 x1", "60-69 x1"])
    }

    @Test func `a full window delivers only released records`() throws {
        let harness = SharePartitionHarness { $0.maxInFlight = 20 }
        #expect(harness.fetch(1, max: 100) == ["0-19 x1"])
        #expect(harness.fetch(2) == [])
        try harness.ack(.release, 5...5, 1)
        harness.store()
        #expect(harness.fetch(2) == ["5-5 x2"])
        try harness.ack(.accept, 10...19, 1)
        harness.store()
        // The first record is unacknowledged but does not block the others.
        #expect(harness.fetch(3, max: 10) == ["20-29 x1"])
    }

    @Test func `offset gaps are skipped`() {
        let harness = SharePartitionHarness()
        harness.batches.removeSubrange(1...2)
        harness.batches[1].isSkipped = true
        #expect(harness.fetch(1, max: 60) == ["0-9 x1", "40-89 x1"])
        #expect([10, 29, 39].map { harness.state($0) } == [.archived, .archived, .archived])
    }

    @Test func `retention completes deleted records, except those with pending dead letters`() throws {
        let harness = SharePartitionHarness { $0.hasDeadLetters = true }
        _ = harness.fetch(1, max: 20)
        try harness.ack(.reject, 3...3, 1)
        harness.store()
        harness.window.updateLogStart(15)
        harness.store()
        #expect(harness.window.startOffset == 3 && harness.state(4) == .archived && harness.state(15) == .acquired)
        try harness.ack(.accept, 10...19, 1)
        let deadLetters = try #require(harness.window.nextDeadLetters(max: 10))
        #expect(deadLetters.range == 3...3 && deadLetters.cause == .rejected)
        _ = harness.window.finishDeadLetters(deadLetters.range, moment: harness.moment)
        harness.store()
        #expect(harness.window.startOffset == 20)
    }

    @Test func `a record over the delivery limit is dead-lettered`() throws {
        let harness = SharePartitionHarness {
            $0.hasDeadLetters = true
            $0.deliveryCountLimit = 2
        }
        for holder in Int32(1)...2 {
            _ = harness.fetch(holder, max: 10)
            _ = harness.window.release(holder, moment: harness.moment)
            #expect(harness.window.nextDeadLetters(max: 10) == nil)
            harness.store()
        }
        let deadLetters = try #require(harness.window.nextDeadLetters(max: 4))
        #expect(deadLetters.range == 0...3 && deadLetters.deliveryCount == 2 && deadLetters.cause == .tooManyDeliveries)
        #expect(harness.fetch(3, max: 10) == ["10-19 x1"])
    }

    @Test func `repeatedly failing records are delivered in smaller batches, then singly`() {
        let harness = SharePartitionHarness()
        var deliveries: [String] = []
        for holder in Int32(1)...5 {
            deliveries += harness.fetch(holder, max: 10)
            _ = harness.window.release(holder, moment: harness.moment)
            harness.store()
        }
        #expect(deliveries == ["0-9 x1", "0-9 x2", "0-9 x3", "0-4 x4", "0-0 x5"])
        #expect(harness.window.startOffset == 1)
    }

    @Test func `a failing batch is halved once per failure, not once per fetch`() throws {
        let harness = SharePartitionHarness()
        harness.batches = [ShareLogBatch(first: 0, last: 63), ShareLogBatch(first: 64, last: 73)]
        for holder in Int32(1)...3 {
            #expect(harness.fetch(holder, max: 64) == ["0-63 x\(holder)"])
            try harness.ack(.release, 0...63, holder)
            harness.store()
        }
        let stored = ShareState(
            stateEpoch: 1, startOffset: 0,
            batches: [ShareStateBatch(first: 0, last: 63, state: .available, deliveryCount: 3)])
        for isNewLeader in [false, true] {
            if isNewLeader {
                harness.window = SharePartition(
                    stored, startOffset: 0, settings: ShareSettings(), moment: harness.moment)
            }
            #expect((4...6).map { harness.fetch($0) } == [["0-31 x4"], ["32-63 x4"], ["64-73 x1"]])
        }
    }

    @Test func `a record is not archived because its acceptance failed to persist`() throws {
        let harness = SharePartitionHarness {
            $0.deliveryCountLimit = 2
            $0.hasDeadLetters = true
        }
        for holder in Int32(1)...10 {
            #expect(harness.fetch(holder, max: 10) == ["0-9 x\(holder)"])
            try harness.ack(.accept, 0...9, holder)
            harness.store(isStored: false)
            harness.advance(.seconds(31))
            harness.store()
        }
        // A consumer failure counts as an attempt, even after a delivery that did not fail.
        #expect(harness.fetch(11, max: 10) == ["0-9 x11"])
        harness.advance(.seconds(31))
        harness.store()
        #expect(harness.fetch(12, max: 10) == ["0-9 x12"])
        harness.advance(.seconds(31))
        harness.store()
        #expect(harness.window.nextDeadLetters(max: 100) != nil)
    }

    @Test func `dead-lettering frees capacity for waiting members`() throws {
        let harness = SharePartitionHarness {
            $0.maxInFlight = 10
            $0.hasDeadLetters = true
        }
        _ = harness.fetch(1, max: 10)
        try harness.ack(.reject, 0...9, 1)
        harness.store()
        #expect(harness.fetch(1) == [])
        let result = harness.window.finishDeadLetters(0...4, moment: harness.moment)
        #expect(result.isDeliverable)
        #expect(harness.fetch(1, max: 5) == ["10-19 x1"])
    }

    @Test func `a batch is split if the window lacks capacity`() throws {
        let harness = SharePartitionHarness { $0.maxUnfinished = 15 }
        #expect(harness.fetch(1) == ["0-14 x1"] && harness.fetch(2) == [])
        try harness.ack(.accept, 0...7, 1)
        harness.store()
        #expect(harness.fetch(2) == ["15-22 x1"])
    }

    @Test func `trailing transaction markers are skipped`() throws {
        let harness = SharePartitionHarness()
        _ = harness.fetch(1, max: 10)
        try harness.ack(.accept, 0...9, 1)
        harness.store()
        let marker = ShareLogBatch(first: 10, last: 10, isSkipped: true)
        let records = ShareLogBatch(first: 11, last: 20)
        let didSkip = [
            harness.window.skipUndeliverableBatches([marker, records]),
            harness.window.skipUndeliverableBatches([records]),
        ]
        harness.store()
        #expect(didSkip == [true, false] && harness.window.startOffset == 11)
    }

    /// Otherwise a later leader could choose a different start offset for the group.
    @Test func `no record is delivered before the start offset is persisted`() {
        let harness = SharePartitionHarness()
        harness.window = SharePartition(startOffset: 5, stateEpoch: 1, settings: ShareSettings())
        #expect(harness.fetch(1) == [] && harness.window.choose(max: 1) == [])
        #expect(harness.store(isStored: false)?.startOffset == 5)
        #expect(harness.fetch(1) == [])
        #expect(harness.store()?.startOffset == 5)
        #expect(harness.fetch(1, max: 5) == ["5-9 x1"])
    }

    @Test func `a compacted record keeps its delivery count so its new state wins the merge`() throws {
        let harness = SharePartitionHarness()
        _ = harness.fetch(1, max: 20)
        try harness.ack(.release, 10...19, 1)
        harness.store()
        harness.batches.remove(at: 1)
        #expect(harness.fetch(2, max: 10) == ["20-29 x1"])
        #expect(harness.store()?.batches == [ShareStateBatch(first: 10, last: 19, state: .archived, deliveryCount: 1)])
    }

    @Test(arguments: [false, true]) func `a poison record does not cause other records to be dropped`(
        hasPriorities: Bool
    ) throws {
        let harness = SharePartitionHarness { $0.hasPriorities = hasPriorities }
        if hasPriorities {
            harness.window.add((0..<500).map { RecordTraits(offset: $0, priority: UInt8($0 % 7)) }, through: 499)
        }
        harness.batches.removeSubrange(50...)
        var accepted: Set<Int64> = []
        for holder in Int32(1)...2000 where harness.window.startOffset < 500 {
            let acquired: [ShareAcquiredRange]
            if hasPriorities {
                let chosen = harness.window.choose(max: 500)
                acquired = harness.window.acquire(chosen, missing: [], for: holder, moment: harness.moment)
            } else {
                acquired = harness.acquire(holder)
            }
            if acquired.contains(where: { $0.first <= 123 && 123 <= $0.last }) {
                _ = harness.window.release(holder, moment: harness.moment)
            } else {
                _ = try harness.acknowledge(
                    acquired.map { ShareAcknowledgement(first: $0.first, last: $0.last, type: .accept) }, holder)
                for range in acquired { accepted.formUnion(range.first...range.last) }
            }
            harness.store()
        }
        #expect(harness.window.startOffset == 500 && accepted == Set(0..<500).subtracting([123]))
    }

    @Test func `key order forgets the finished records behind an old one`() throws {
        let harness = SharePartitionHarness { $0.isOrderedByKey = true }
        for first in stride(from: Int64(0), to: 20_000, by: 100) {
            let records = (first..<first + 100).map { RecordTraits(offset: $0, key: UInt64($0) + 1) }
            harness.window.add(records, through: first + 99)
            _ = harness.window.acquire(harness.window.choose(max: 100), missing: [], for: 1, moment: harness.moment)
            try harness.ack(.accept, max(first, 1)...first + 99, 1)
            harness.store()
        }
        #expect(harness.window.startOffset == 0 && harness.window.traitCount < 1000)
    }

    @Test func `a new leader resumes from the stored state`() {
        let stored = ShareState(
            stateEpoch: 3, startOffset: 5,
            batches: [
                ShareStateBatch(first: 7, last: 8, state: .acknowledged, deliveryCount: 1),
                ShareStateBatch(first: 12, last: 12, state: .available, deliveryCount: 2),
            ])
        let harness = SharePartitionHarness()
        harness.window = SharePartition(stored, startOffset: 5, settings: ShareSettings(), moment: harness.moment)
        #expect(harness.window.endOffset == 13 && harness.window.stateEpoch == 3 && harness.store() == nil)
        #expect(harness.fetch(1, max: 10) == ["5-6 x1", "9-11 x1", "12-12 x3", "13-19 x1"])
    }
}
