// Checks everything that clients observe against a model of the cluster's partitions:
//
// - I1: An acknowledged record stays at its offset until an operator deletes it.
// - I8: No record at or above the high watermark is read or acknowledged.
// - I9: An offset always has the same value, for all observers.
// - I10: A consumer sees every acknowledged record up to the offset that it has read.
// - I11: A consumer gets the records in order, and a producer's acknowledged records are stored in send order.
// - I13: An idempotent producer's record is stored once.
//
// The metadata extension checks I3, I4 and I7, `ReplicaOracle` checks the logs (I1-I6), and `CommitOracle` checks
// groups (I14).

import Basics
import ClusterImage

final class ClusterOracle {
    private struct ExpectedPartition {
        var acknowledged: [Int64: String] = [:]
        var seen: [Int64: String] = [:]
        /// Values acknowledged as duplicates, without an offset.
        var unplaced: [String] = []
        /// The last offset and number that each idempotent producer was told.
        var last: [Substring: (number: Int, offset: Int64)] = [:]
        var maxAcknowledged: Int64 = -1
    }

    let simulator: Simulator
    let minInSync: Int
    /// Topics whose deletion was requested, or whose records are no longer guaranteed. They are no longer checked.
    private(set) var deleted: Set<String> = []
    private var expectedPartitions: [TopicPartition: ExpectedPartition] = [:]
    private(set) var violations: [String] = []
    private(set) var exemption: Exemption?
    /// Whether an offset is below its partition's high watermark, by all nodes that live.
    var isCommitted: (TopicPartition, Int64) -> Bool = { _, _ in true }
    let deletions: Deletions
    var metadata = ExpectedMetadata()
    /// The operator has asked to turn eligible leader replicas off, so the last in-sync replica may stay in the ISR.
    var mayLackEligibleLeaders = false

    init(_ simulator: Simulator, minInSync: Int) {
        self.simulator = simulator
        deletions = Deletions(simulator)
        self.minInSync = minInSync
    }

    /// Whether the run must end.
    var isOver: Bool { !violations.isEmpty || exemption != nil }

    /// Ends the run at a documented limit.
    func exempt(_ limit: Exemption) {
        guard !isOver else { return }
        simulator.addTrace("EXEMPT \(limit.rawValue)")
        exemption = limit
    }

    func recordViolation(_ text: String) {
        guard violations.count < 10, exemption == nil else { return }
        simulator.addTrace("VIOLATION \(text)")
        violations.append(text)
    }

    var acknowledgedCount: Int {
        expectedPartitions.values.reduce(0) { $0 + $1.acknowledged.count + $1.unplaced.count }
    }

    /// The first offset that is not known to be acknowledged.
    func end(of partition: TopicPartition) -> Int64 { (expectedPartitions[partition]?.maxAcknowledged ?? -1) + 1 }

    /// The acknowledged values by offset. Those that were acknowledged as duplicates have no offset.
    func acknowledgements(in partition: TopicPartition) -> [(offset: Int64?, value: String)] {
        let expected = expectedPartitions[partition] ?? ExpectedPartition()
        return expected.acknowledged.sorted { $0.key < $1.key }.map { ($0.key, $0.value) }
            + expected.unplaced.map { (nil, $0) }
    }

    func forget(topic: String) {
        deleted.insert(topic)
        expectedPartitions = expectedPartitions.filter { $0.key.topic != topic }
    }

    // MARK: Records

    /// Values have the form `PRODUCER/NUMBER`. Those from non-idempotent producers start with `q` and may be
    /// duplicated, as may the empty value that stands for a tombstone.
    static func isNonIdempotent(_ value: some StringProtocol) -> Bool { value.isEmpty || value.hasPrefix("q") }

    func acknowledge(_ value: String, in partition: TopicPartition, at offset: Int64) {
        guard !deleted.contains(partition.topic) else { return }
        guard offset >= 0 else {
            expectedPartitions[partition, default: ExpectedPartition()].unplaced.append(value)
            return
        }
        check(value, partition: partition, offset: offset)
        if !isCommitted(partition, offset) {
            recordViolation("I8 \(value) was acknowledged at \(partition)@\(offset), above the high watermark")
        }
        let isLast = offset >= end(of: partition)
        expectedPartitions[partition, default: ExpectedPartition()].acknowledged[offset] = value
        if isLast { expectedPartitions[partition]?.maxAcknowledged = offset }
        checkProducerOrder(value, partition: partition, offset: offset)
    }

    private func checkProducerOrder(_ value: String, partition: TopicPartition, offset: Int64) {
        let parts = value.split(separator: "/")
        guard !ClusterOracle.isNonIdempotent(value), parts.count == 2, let number = Int(parts[1]) else { return }
        if let last = expectedPartitions[partition]?.last[parts[0]], (last.number < number) != (last.offset < offset) {
            recordViolation(
                "I11 \(value) is at \(partition)@\(offset), and \(parts[0])/\(last.number) at \(last.offset)")
        }
        expectedPartitions[partition]?.last[parts[0]] = (number, offset)
    }

    /// A reader that has had all before `offset` reads `value` there.
    func recordRead(_ value: String, in partition: TopicPartition, at offset: Int64, by reader: String, expected: Int64)
    {
        guard !deleted.contains(partition.topic) else { return }
        if offset < expected {
            recordViolation("I11 \(reader) was given \(partition)@\(offset) instead of \(expected)")
        }
        check(value, partition: partition, offset: offset)
        if !isCommitted(partition, offset) {
            recordViolation("I8 \(reader) reads \(partition)@\(offset), above the high watermark")
        }
        expectedPartitions[partition, default: ExpectedPartition()].seen[offset] = value
    }

    /// Checks that an observed log start offset is explained by a requested deletion.
    func checkLogStart(_ partition: TopicPartition, at offset: Int64, by reader: String) {
        guard offset > 0, !deleted.contains(partition.topic), !TopicRecreator.expires(partition.topic) else { return }
        let bound = deletions.bound(partition)
        if offset > bound {
            recordViolation(
                "I1 \(partition) begins at \(offset) for \(reader), and what is before \(bound) was to be deleted")
        }
    }

    private func check(_ value: String, partition: TopicPartition, offset: Int64) {
        let truth = expectedPartitions[partition]
        if let known = truth?.acknowledged[offset], known != value {
            recordViolation("I10 \(partition)@\(offset) was acknowledged as \(known) and is \(value)")
        } else if let known = truth?.seen[offset], known != value {
            recordViolation("I9 \(partition)@\(offset) was \(known) and is \(value)")
        }
    }

    // MARK: Final checks

    /// Checks a complete read of the `offsets` that a partition has at the end.
    func final(
        _ records: [(offset: Int64, value: String)], in offsets: Range<Int64>, of partition: TopicPartition,
        isCompacted: Bool
    ) {
        let truth = expectedPartitions[partition] ?? ExpectedPartition()
        let values = records.map(\.value)
        let start = offsets.lowerBound
        let end = offsets.upperBound
        let found = Set(records.map(\.offset))
        let isLost = { (offset: Int64) in offset >= end || (offset >= start && !isCompacted && !found.contains(offset))
        }
        checkLogStart(partition, at: start, by: "the last reader")
        for (offset, value) in truth.acknowledged.sorted(by: { $0.key < $1.key }) where isLost(offset) {
            recordViolation(
                "I1 \(partition): \(value) at \(offset) was acknowledged and is gone; the log ends at \(end)")
        }
        for (offset, value) in truth.seen.sorted(by: { $0.key < $1.key }) where isLost(offset) {
            recordViolation("I9 \(partition): \(value) at \(offset) was read and is gone; the log ends at \(end)")
        }
        var places: [String: Int64] = [:]
        for (offset, value) in records {
            if let first = places.updateValue(offset, forKey: value), !ClusterOracle.isNonIdempotent(value) {
                recordViolation("I13 \(partition): \(value) stands at \(first) and at \(offset)")
            }
        }
        // A value without a known offset may have been deleted, unless the log starts at 0.
        for value in truth.unplaced where places[value] == nil && start == 0 && !isCompacted {
            recordViolation("I1 \(partition): \(value) was acknowledged and is nowhere")
        }
        checkOrder(values, partition: partition, acknowledged: Set(truth.acknowledged.values).union(truth.unplaced))
    }

    /// Acknowledged values stand in the order of their numbers.
    private func checkOrder(_ values: [String], partition: TopicPartition, acknowledged: Set<String>) {
        var last: [Substring: Int] = [:]
        for value in values where acknowledged.contains(value) && !ClusterOracle.isNonIdempotent(value) {
            let parts = value.split(separator: "/")
            guard parts.count == 2, let number = Int(parts[1]) else { continue }
            if let before = last.updateValue(number, forKey: parts[0]), before >= number {
                recordViolation("I11 \(partition): \(value) stands behind \(parts[0])/\(before)")
            }
        }
    }
}
