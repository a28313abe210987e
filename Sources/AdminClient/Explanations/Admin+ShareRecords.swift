// Why the records of a share group are not finished. The brokers of Martlet explain it beyond Kafka's protocol
// (Docs/decisions/0006), each for the partitions that it leads.

package import Basics
package import Client
import WireProtocol

/// The records of a share group in one partition that are not finished.
package struct ShareRecords: Hashable, Sendable {
    /// The first record that is not finished.
    package struct Oldest: Hashable, Sendable {
        package var offset: Offset
        /// Such as `acquired` or `delayed`.
        package var state: String
        package var deliveryCount: Int
        /// The member that has it, or empty.
        package var member: String
        /// Time until its lock or delay ends.
        package var remaining: Duration
    }

    package var partition: TopicPartition
    /// The records that no member has had yet.
    package var waiting = 0
    /// The records that members have.
    package var acquired = 0
    /// The records that wait for a member after a failure.
    package var available = 0
    /// The records whose next delivery is not due yet.
    package var delayed = 0
    /// The records that were given up and wait for their dead letter.
    package var archiving = 0
    package var oldest: Oldest?
    /// Why dead letters cannot be written, or nil.
    package var problem: String?
    /// Why members get no records that nobody has had, though there are some; nil if they get them.
    package var standstill: String?
    /// The only member that gets records, in a group that has one.
    package var active: String?
    /// For each cause a text on the records that were given up without dead letters.
    package var losses: [String] = []
    /// Whether a leader has counted the records. Else only `losses` says something.
    package var isCounted = false
}

extension Admin {
    /// Returns the unfinished records of a group, by partition. Brokers of Apache Kafka do not report them.
    package func shareRecords(of group: String, completion: @escaping ResultHandler<[ShareRecords]>) {
        explanations(of: { .shareRecords(group, $0) }, completion: sorting(by: \.partition, completion)) { entries, _ in
            ShareRecords.all(entries)
        }
    }
}

extension ShareRecords {
    /// Reads the entries `partition.NAME`, `oldest.NAME`, `problem.NAME`, `standstill.NAME`, `active.NAME` and `lost.NAME`. Others are of later versions.
    static func all(_ entries: [ConfigEntry]) -> [ShareRecords] {
        var found: [TopicPartition: ShareRecords] = [:]
        for entry in entries {
            guard let dot = entry.name.firstIndex(of: "."), let dash = entry.name.lastIndex(of: "-"), dot < dash,
                let number = Int32(entry.name[entry.name.index(after: dash)...])
            else { continue }
            let partition = TopicPartition(String(entry.name[entry.name.index(after: dot)..<dash]), number)
            let parts = (entry.value ?? "").split(separator: "\t", omittingEmptySubsequences: false).map(String.init)
            switch entry.name[..<dot] {
            case "partition": found[partition, default: ShareRecords(partition: partition)].setCounts(parts)
            case "oldest": found[partition, default: ShareRecords(partition: partition)].oldest = Oldest(parts)
            case "problem": found[partition, default: ShareRecords(partition: partition)].problem = entry.value
            case "standstill": found[partition, default: ShareRecords(partition: partition)].standstill = entry.value
            case "active": found[partition, default: ShareRecords(partition: partition)].active = entry.value
            case "lost": found[partition, default: ShareRecords(partition: partition)].addLoss(parts)
            default: continue
            }
        }
        return Array(found.values)
    }

    private mutating func addLoss(_ parts: [String]) {
        guard parts.count >= 4, let count = Int(parts[1]) else { return }
        let causes = ["failed": "after \(parts[2]) deliveries", "expired": "by expiry", "overflow": "since the queue was full"]
        let (subject, offsets) = count == 1 ? ("1 record was", "offset") : ("\(count) records were", "the last at offsets")
        losses.append(
            "\(subject) given up \(causes[parts[0]] ?? "as \(parts[0])") without a dead letter (\(offsets) \(parts[3]))".printable)
    }

    private mutating func setCounts(_ parts: [String]) {
        let numbers = parts.map { Int($0) ?? 0 }
        guard numbers.count >= 7 else { return }
        isCounted = true
        waiting = max(0, numbers[2] - numbers[1])
        (acquired, available, delayed, archiving) = (numbers[3], numbers[4], numbers[5], numbers[6])
    }
}

extension ShareRecords.Oldest {
    fileprivate init?(_ parts: [String]) {
        guard parts.count >= 5, let offset = Int64(parts[0]), let count = Int(parts[2]), let remaining = Int64(parts[4]) else {
            return nil
        }
        self.init(
            offset: Offset(offset), state: parts[1], deliveryCount: count, member: parts[3], remaining: .milliseconds(remaining))
    }
}
