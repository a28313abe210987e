// Checks everything that clients observe against a model of one partition.

import Basics

/// The topic's cleanup policy.
enum Policy {
    case keepAll
    /// The oldest may go.
    case delete
    /// A record may go when a later one has its key.
    case compact

    /// The topic's settings. Small segments and dense indexes, so that a short history has many of both.
    var settings: [(String, String)] {
        let dense = [("index.interval.bytes", "100"), ("file.delete.delay.ms", "100")]
        switch self {
        case .keepAll: return dense + [("internal.segment.bytes", "1500")]
        case .delete: return dense + [("internal.segment.bytes", "500"), ("retention.bytes", "1000")]
        case .compact:
            return dense + [
                ("internal.segment.bytes", "500"), ("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "0.1"),
            ]
        }
    }

    /// The key that goes with a value; few, so that many records are superseded.
    func key(of value: String) -> String? {
        self == .compact ? "k\(value.utf8.reduce(0) { $0 &+ UInt32($1) } % 7)" : nil
    }
}

final class PartitionOracle {
    let topic: String
    let policy: Policy
    /// Acknowledged values by offset.
    private(set) var acknowledged: [Int64: String] = [:]
    /// Values by offset that a consumer saw.
    private var seen: [Int64: String] = [:]
    private(set) var violations: [String] = []
    /// The topic syncs before it acknowledges, so a power loss must lose nothing that was acknowledged or read.
    let usesFsync: Bool
    private let simulator: Simulator
    /// If set, receives violations instead of `violations`.
    var report: ((String) -> Void)?

    init(_ simulator: Simulator, policy: Policy, usesFsync: Bool, topic: String = "t") {
        self.topic = topic
        self.simulator = simulator
        self.policy = policy
        self.usesFsync = usesFsync
    }

    func recordViolation(_ text: String) {
        if let report { return report("\(topic): \(text)") }
        simulator.addTrace("VIOLATION \(topic): \(text)")
        violations.append("\(topic): \(text)")
    }

    /// The number of power losses. A response in flight during one may refer to lost records.
    private(set) var powerCuts = 0

    /// Records that `value` was acknowledged at `offset`.
    func acknowledge(_ value: String, at offset: Int64) {
        check(value, at: offset)
        acknowledged[offset] = value
    }

    /// A consumer read `value` at `offset`: one offset names one value, for all observers (I9).
    func recordRead(_ value: String, at offset: Int64) {
        check(value, at: offset)
        seen[offset] = value
    }

    private func check(_ value: String, at offset: Int64) {
        for known in [acknowledged[offset], seen[offset]] {
            if let known, known != value { recordViolation("offset \(offset) was \(known) and is \(value)") }
        }
    }

    /// Checks that durable records survived a power loss, and discards expectations from `end` on.
    func lostPower(durableBelow: Int64, end: Int64) {
        if end < durableBelow {
            recordViolation("the log ended at \(end) after a power cut, and \(durableBelow) was durable")
        }
        if usesFsync {
            for offset in Set(acknowledged.keys).union(seen.keys).sorted() where offset >= end {
                recordViolation(
                    "offset \(offset) was synced before anybody knew of it, and is gone; the log ends at \(end)")
            }
        }
        powerCuts += 1
        acknowledged = acknowledged.filter { $0.key < end }
        seen = seen.filter { $0.key < end }
    }

    /// Checks that a complete read contains every acknowledged record (I1, I10) that the cleanup policy must keep.
    func final(_ records: [(offset: Int64, value: String)], from start: Int64, to end: Int64) {
        var found: [Int64: String] = [:]
        var lastOfKey: [String: Int64] = [:]
        for (offset, value) in records {
            check(value, at: offset)
            found[offset] = value
            if let key = policy.key(of: value) { lastOfKey[key] = offset }
        }
        for (offset, value) in acknowledged.sorted(by: { $0.key < $1.key }) where found[offset] == nil {
            let isSuperseded = policy.key(of: value).map { lastOfKey[$0] ?? -1 > offset } ?? false
            let isExpired = policy == .delete && offset < start
            if offset < end, isSuperseded || isExpired { continue }
            recordViolation("\(value) at \(offset) was acknowledged and is gone; the log goes from \(start) to \(end)")
        }
        guard policy != .compact else { return }
        for offset in start..<end where found[offset] == nil { recordViolation("nothing at \(offset)") }
    }
}
