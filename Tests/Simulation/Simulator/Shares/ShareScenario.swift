// Simulates one `SharePartition`. Members acquire records, fail, stall and disconnect; the log grows, is compacted and
// is trimmed by retention; state writes lose their responses; and the dead-letter topic is sometimes full. Leaders
// crash between any two steps, and their last write may still arrive. After the faults, all records must complete.
// `ShareOracle` checks the invariants.

import Basics
import CoordinatorKit
import ShareGroups

package final class ShareScenario {
    struct Member {
        let number: Int
        var holder: Int32
        /// The records that the member believes it has acquired.
        var records: [Int64] = []
    }

    /// Acknowledgements of a member that wait for the store.
    struct UnpersistedAcks {
        var member: Int
        var acknowledgements: [ShareAcknowledgement]
        var time: Instant
        var counts: [Int64: Int16]
    }

    var random: SeededRandom
    var now = Instant(nanoseconds: 1_000_000_000)
    var log = ShareLog()
    var store = ShareStore()
    let oracle = ShareOracle()
    var settings = ShareSettings()
    var window: SharePartition
    var leaderEpoch: Int32 = 1
    /// Whether the group starts at the latest offset instead of the earliest.
    let beginsAtEnd: Bool
    var members: [Member] = []
    var lastHolder: Int32 = 0
    var waiting: [UnpersistedAcks] = []
    /// The write that is under way, with the acknowledgements that wait for it.
    var write: (content: ShareWrite, said: [UnpersistedAcks])?
    private(set) var trace: [String] = []
    private var hash: UInt64 = 0
    private var steps = 0

    private init(seed: UInt64) {
        random = SeededRandom(seed: seed)
        window = SharePartition(startOffset: 0, stateEpoch: 1, settings: settings)
        beginsAtEnd = Bool.random(using: &random)
        let picks = (0..<7).map { _ in Int.random(in: 0...9, using: &random) }
        settings.deliveryCountLimit = Int16(2 + picks[0] % 5)
        settings.lockDuration = .milliseconds([1000, 5000, 30_000][picks[1] % 3])
        settings.maxInFlight = [5, 40, 200][picks[2] % 3]
        settings.maxDelayed = 30
        settings.hasDeadLetters = picks[3] < 5
        settings.isOrderedByKey = picks[4] < 3
        settings.hasPriorities = picks[5] < 2
        settings.retry =
            [
                .immediate, .immediate, .fixed(.seconds(2)), .exponential(.seconds(1), max: .seconds(20)),
                .levels([.seconds(1), .seconds(5), .seconds(30)]),
            ][picks[6] % 5]
        window.settings = settings
        oracle.deliveryCountLimit = Int(settings.deliveryCountLimit)
        oracle.hasDeadLetters = settings.hasDeadLetters
        oracle.isOrderedByKey = settings.isOrderedByKey
        oracle.storesDelays = settings.retry.exemptsDelayedRecords
    }

    /// Runs the scenario with one seed.
    package static func run(seed: UInt64) -> ProduceAndFetch.SimulationOutcome {
        let scenario = ShareScenario(seed: seed)
        scenario.run()
        return ProduceAndFetch.SimulationOutcome(
            violations: scenario.oracle.violations, trace: scenario.trace, traceHash: scenario.hash,
            events: scenario.steps, simulatedSeconds: Double(scenario.now.nanoseconds) / 1e9)
    }

    var moment: Moment {
        Moment(now: now, wallClock: Timestamp(milliseconds: 1_700_000_000_000 + now.nanoseconds / 1_000_000))
    }

    func number(in range: ClosedRange<Int>) -> Int { Int.random(in: range, using: &random) }
    func chance(_ percent: Int) -> Bool { number(in: 0...99) < percent }

    func record(_ event: String) {
        steps += 1
        let line = "\(now.nanoseconds / 1000) \(event)"
        for byte in line.utf8 { hash = (hash ^ UInt64(byte)) &* 0x100_0000_01b3 }
        trace.append(line)
    }

    // MARK: Phases

    private func run() {
        _ = store.read(leaderEpoch: leaderEpoch)
        for _ in 0..<number(in: 100...800) {
            step()
            oracle.check(window, store: store, log: log, now: now)
            guard oracle.violations.isEmpty else { return }
        }
        finish()
    }

    private func step() {
        pass(.milliseconds(Int64(chance(10) ? number(in: 0...8000) : number(in: 0...200))))
        window.updateLogStart(log.start)
        switch number(in: 0...99) {
        case 0..<12: append()
        case 12..<16: members.append(Member(number: members.count, holder: nextHolder()))
        case 16..<45: if let index = anyMember { fetch(index) }
        case 45..<70: if let index = anyMember { acknowledge(index) }
        case 70..<88: if write == nil { beginWrite() } else { finishWrite() }
        case 88..<91: if let index = anyMember { disconnect(index) }
        case 91..<93: replaceLeader()
        case 93..<96: writeDeadLetters()
        case 96: log.delete(below: log.start + Int64(number(in: 0...20)))
        case 97: if !log.batches.isEmpty { log.compact(number(in: 0...log.batches.count - 1)) }
        case 98: changeLimit()
        default: break
        }
    }

    var anyMember: Int? { members.isEmpty ? nil : number(in: 0...members.count - 1) }

    func nextHolder() -> Int32 {
        lastHolder += 1
        return lastHolder
    }

    /// Lets the time go by, and ends locks and delays when they are over.
    func pass(_ duration: Duration) {
        let end = now + duration
        while let deadline = window.nextDeadline, deadline <= end {
            now = max(now, deadline)
            oracle.expire(at: now)
            let returned = window.expire(moment)
            record("expired \(returned.revokedCount)")
        }
        now = end
        oracle.expire(at: now)
    }

    private func append() {
        let keys = number(in: 1...6)
        let count = number(in: 1...20)
        log.append(count: count, isVoid: chance(10)) { UInt64(number(in: 0...keys)) }
        record("appended up to \(log.end)")
    }

    private func changeLimit() {
        settings.deliveryCountLimit = Int16(number(in: 2...7))
        window.settings = settings
        oracle.deliveryCountLimit = max(oracle.deliveryCountLimit, Int(settings.deliveryCountLimit))
        record("the limit is \(settings.deliveryCountLimit)")
    }

    /// Without faults all records must get done.
    private func finish() {
        for index in members.indices { disconnect(index) }
        members = [Member(number: members.count, holder: nextHolder())]
        for _ in 0..<3000 {
            window.updateLogStart(log.start)
            fetch(0)
            acknowledge(0, onlyAccepts: true)
            beginWrite()
            finishWrite(isHealthy: true)
            writeDeadLetters(isHealthy: true)
            oracle.check(window, store: store, log: log, now: now)
            guard oracle.violations.isEmpty else { return }
            if window.startOffset >= lastRecord, !window.needsWrite { return }
            pass(.milliseconds(500))
        }
        oracle.recordViolation(
            "the window stays at \(window.startOffset), and the log ends at \(log.end): \(window.counts)")
    }

    /// The offset after the last deliverable record.
    private var lastRecord: Int64 { log.batches.last { !$0.isSkipped }.map { $0.last + 1 } ?? 0 }
}
