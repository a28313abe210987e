// Checks consumer group invariants. The coordinator's state is read from `__consumer_offsets` (`GroupLog`), on which
// every response must be based; a member's state comes from its consumer's events.
//
// 1. A member owns a partition from when it starts reading until it revokes it, leaves, exits or is fenced in the log,
//    even if it is paused and unaware. No partition has two owners, and in a consumer-protocol group none is assigned
//    to or pending revocation by two members.
// 2. A commit or heartbeat that was stale when sent is rejected. `StaleMember` sends these and tags its commits.
// 3. A committed offset decreases only by an operator's reset, and is reset or removed only in an empty group. Every
//    record below it was processed.
// 4. An offset or epoch reported to a member is already in the log, is durable if the topic syncs, and survives a
//    restart.
// 5. After the faults, every partition gets an owner, and all records are processed and committed.

import Basics
import Groups
import KafkaProtocol

/// A member process, as the oracle sees it.
protocol GroupReader: AnyObject {
    var group: String { get }
    var name: String { get }
    /// The partitions that the member is reading. Empty after it exits.
    var held: Set<Int32> { get }
    var memberId: String { get }
    var generation: Int32 { get }
    /// The end of the member's last pause or partition. Responses that arrive then may be stale.
    var heldUpUntil: Int64 { get }
}

final class GroupOracle: GroupLogReader {
    /// The metadata that tags a commit from `StaleMember`.
    static func staleCommitTag(_ memberId: String, generation: Int32) -> String { "ghost \(generation) \(memberId)" }

    static let reset = "reset"
    let log = GroupLog()
    /// The offsets topic syncs before it acknowledges.
    let usesFsync: Bool
    /// When the broker came back last.
    var servesSince: Int64 = 0
    private(set) var violations: [String] = []
    /// Called when a classic group has come to another generation, of which its members have not heard yet.
    var onGeneration: ((String) -> Void)?
    private var generations: [String: Int32] = [:]
    private let simulator: Simulator
    private var readers: [any GroupReader] = []
    /// When an operator reset an offset last, or it was removed.
    private var resetAt: [GroupLog.GroupPartition: Int64] = [:]
    /// Which records a group has processed, by partition, and how many from the first on without a gap.
    private var processed: [GroupLog.GroupPartition: (seen: [Bool], prefix: Int64)] = [:]

    init(_ simulator: Simulator, usesFsync: Bool) {
        self.simulator = simulator
        self.usesFsync = usesFsync
        log.reader = self
    }

    func recordViolation(_ text: String) {
        simulator.addTrace("VIOLATION \(text)")
        violations.append(text)
    }

    // MARK: Owners

    func add(_ reader: any GroupReader) { readers.append(reader) }
    func remove(_ reader: any GroupReader) { readers.removeAll { $0 === reader } }

    /// Returns each partition's owner, checking invariant 1.
    func owners(of group: String) -> [Int32: any GroupReader] {
        let view = log[group]
        var owners: [Int32: any GroupReader] = [:]
        for reader in readers where reader.group == group {
            if view.hasFenced(reader.memberId, generation: reader.generation) { continue }
            for partition in reader.held.sorted() {
                if let other = owners[partition] {
                    recordViolation("\(group)-\(partition) is owned by \(other.name) and by \(reader.name)")
                }
                owners[partition] = reader
            }
        }
        return owners
    }

    /// The same by name, in the order of the partitions.
    func ownerNames(_ group: String) -> [String] {
        owners(of: group).sorted { $0.key < $1.key }.map { "\($0.key) \($0.value.name)" }
    }

    // MARK: The log

    func writing(_ record: GroupRecord, group: String, view: GroupView) {
        guard case .offset(let key, let value) = record else { return }
        let place = "\(group)-\(key.partition)"
        if value == nil || value?.metadata == GroupOracle.reset {
            resetAt[GroupLog.GroupPartition(group: group, partition: key.partition)] = simulator.now
        }
        guard let value else {
            if !view.isEmpty { recordViolation("the offset of \(place) was removed, and the group has members") }
            return simulator.addTrace("removed the offset of \(place)")
        }
        simulator.addTrace("committed \(place) \(value.offset)")
        let known = view.offsets[key.partition] ?? -1
        if value.metadata.hasPrefix("ghost ") {
            let tokens = value.metadata.split(separator: " ", maxSplits: 2)
            // Meanwhile it may be a member again, in the same epoch.
            guard view.refusesCommit(String(tokens[2]), epoch: Int32(tokens[1]) ?? -1, partition: key.partition) else {
                return
            }
            return recordViolation("a stale commit of \(place) was taken")
        }
        switch value.metadata {
        case GroupOracle.reset:
            if !view.isEmpty { recordViolation("the offset of \(place) was reset, and the group has members") }
        default:
            if value.offset < known {
                recordViolation("the offset of \(place) went back from \(known) to \(value.offset)")
            }
        }
        let prefix = processed[GroupLog.GroupPartition(group: group, partition: key.partition)]?.prefix ?? 0
        guard value.offset > prefix else { return }
        recordViolation("\(value.offset) was committed of \(place), and \(prefix) is not processed")
    }

    func wrote(_ groups: Set<String>) {
        for group in groups.sorted() {
            simulator.addTrace("log \(log[group].summary(group))")
            _ = owners(of: group)
            if let partition = log[group].sharedPartition { recordViolation("two members have \(group)-\(partition)") }
            let generation = log[group].generation
            guard generation != generations.updateValue(generation ?? -1, forKey: group), generation != nil else {
                continue
            }
            onGeneration?(group)
        }
    }

    // MARK: Members

    /// A member released records.
    func process(_ group: String, partition: Int32, offsets: Range<Int64>) {
        var (seen, prefix) = processed[GroupLog.GroupPartition(group: group, partition: partition)] ?? ([], 0)
        if seen.count < Int(offsets.upperBound) {
            seen += [Bool](repeating: false, count: Int(offsets.upperBound) - seen.count)
        }
        for offset in offsets { seen[Int(offset)] = true }
        while Int(prefix) < seen.count, seen[Int(prefix)] { prefix += 1 }
        processed[GroupLog.GroupPartition(group: group, partition: partition)] = (seen, prefix)
    }

    /// Whether the reader was stalled when the offset was reset or removed, and so may be handling an older response.
    private func mayBeOutdated(_ reader: any GroupReader, partition: Int32) -> Bool {
        guard let time = resetAt[GroupLog.GroupPartition(group: reader.group, partition: partition)] else {
            return false
        }
        return reader.heldUpUntil >= time
    }

    /// A member was told that its commit is taken.
    func commitAcknowledged(to reader: any GroupReader, partition: Int32, offset: Int64) {
        let known =
            usesFsync ? log.durableOffset(reader.group, partition: partition) : log[reader.group].offsets[partition]
        guard known ?? -1 < offset, !mayBeOutdated(reader, partition: partition) else { return }
        let what = usesFsync ? "is durable" : "stands in the log"
        recordViolation(
            "\(reader.name) was told that \(reader.group)-\(partition) is at \(offset); \(known ?? -1) \(what)")
    }

    /// A member begins where it was told that the group is.
    func startReported(to reader: any GroupReader, partition: Int32, offset: Int64) {
        let known = log.durableOffset(reader.group, partition: partition)
        guard usesFsync, known ?? 0 < offset, !mayBeOutdated(reader, partition: partition) else { return }
        recordViolation("\(reader.name) begins \(reader.group)-\(partition) at \(offset), which is not durable")
    }

    /// A member of the consumer protocol was told its epoch.
    func epochReported(to reader: any GroupReader, epoch: Int32) {
        guard epoch > 0, log.epochs[reader.memberId] ?? -1 < epoch else { return }
        recordViolation(
            "\(reader.name) was told of epoch \(epoch), and the log knows \(log.epochs[reader.memberId] ?? -1)")
    }

    // MARK: The end

    /// Describes the group's remaining work, given the partitions' end offsets, or returns nil if there is none.
    func unsettled(_ group: String, ends: [Int32: Int64]) -> String? {
        let owners = owners(of: group)
        for (partition, end) in ends.sorted(by: { $0.key < $1.key }) {
            if owners[partition] == nil { return "\(group)-\(partition) has no owner" }
            let prefix = processed[GroupLog.GroupPartition(group: group, partition: partition)]?.prefix ?? 0
            if prefix != end { return "\(group)-\(partition) is processed up to \(prefix) of \(end)" }
            let committed = log[group].offsets[partition] ?? 0
            if committed != end { return "\(group)-\(partition) is committed up to \(committed) of \(end)" }
        }
        return nil
    }
}

extension GroupView {
    /// One line for the trace.
    func summary(_ group: String) -> String {
        let known = memberIds.sorted().map { id in
            let has = members[id].map { " \($0.assigned.keys.sorted()) gives up \($0.revoking.sorted())" } ?? ""
            return "\(id.prefix(12)):\(epoch(of: id) ?? -1)\(has)"
        }
        return "\(group) \(generation.map { "classic \($0)" } ?? "consumer") \(known.joined(separator: ", "))"
    }
}
