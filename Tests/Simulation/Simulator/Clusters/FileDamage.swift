// Damages one file of a stopped node. The kind of file is drawn first, so that numerous kinds do not crowd out the others.

import Basics
import Log

struct FileDamage {
    enum Kind: CaseIterable { case missing, truncated, zeroed, flipped }

    let path: String
    private let kind: Kind

    /// Draws one of the files that `isAllowed` accepts. Nil if there is none.
    init?(on node: ClusterNode, random: RandomStream, isAllowed: (StoredFile) -> Bool) {
        let disk = node.machine.disk
        let files = node.plan.directories.flatMap(disk.files).map(StoredFile.init).filter { file in
            file.isInUse && disk[file.path]?.isEmpty == false && isAllowed(file)
        }

        // A node reads its metadata log whole at each start, so those files have fewer ways to mislead it.
        guard let role = random.pick(Set(files.map(\.role)).sorted(), weight: { $0.hasPrefix("metadata") ? 1 : 4 })
        else { return nil }
        // The oldest file of a log decides retention, and the newest recovery.
        let paths = files.filter { $0.role == role }.map(\.path)
        let directory = StoredFile(random.pick(paths)).directory
        let siblings = paths.filter { StoredFile($0).directory == directory }
        path = random.pick([siblings[0], siblings[0], siblings[siblings.count - 1], random.pick(siblings)])
        kind = random.pick([.missing, .truncated, .zeroed, .flipped, .flipped])
    }

    func apply(to machine: Machine, random: RandomStream) {
        guard var bytes = machine.disk[path] else { preconditionFailure("\(path) must exist") }
        // The last entry of a file is read most often.
        var position = random.number(in: (random.chance(50) ? 0 : max(0, bytes.count - 16))...bytes.count - 1)
        var bit = random.number(in: 0...7)
        // A parser notices most flips in a text file, but not those that turn one digit into another.
        let digits = bytes.indices.filter { (UInt8(ascii: "0")...UInt8(ascii: "9")).contains(bytes[$0]) }
        if !bytes.contains(0), !digits.isEmpty, random.chance(80) {
            position = random.pick(digits)
            bit %= 3
        }
        machine.simulator.addTrace("DAMAGE \(machine.name) \(path): \(kind), byte \(position) of \(bytes.count)")
        switch kind {
        case .missing: return machine.disk.lose(path)
        case .truncated: bytes.removeSubrange(position...)
        case .zeroed: for index in bytes.indices where index / 512 == position / 512 { bytes[index] = 0 }
        case .flipped: bytes[position] ^= 1 << UInt8(bit)
        }
        machine.disk[path] = bytes
    }
}

/// A file in a log directory.
struct StoredFile {
    let path: String
    private let parts: [Substring]

    init(_ path: String) {
        self.path = path
        parts = path.split(separator: "/")
    }

    var logDirectory: String { "/" + parts[0] }
    var directory: String { "/" + parts.dropLast().joined(separator: "/") }
    /// Nil unless the file is in the directory of a current replica, or of the metadata log.
    var partition: TopicPartition? { parts.count == 3 ? LogDirectory.partition(named: String(parts[1])) : nil }
    var isMetadata: Bool { parts.count > 1 && parts[1].hasPrefix("__cluster_metadata") }

    /// The name without its offset, which files with the same purpose share.
    var role: String {
        guard let name = parts.last, parts.count > 1 else { return "log directory" }
        // The name of a partition directory has a number, unlike those of the files beside it.
        if parts.count == 2, name.contains(where: \.isNumber) { return "partition directory" }
        return (isMetadata ? "metadata " : "") + name.drop { $0.isNumber || $0 == "-" }
    }

    var isInUse: Bool {
        let isLeftover = [".deleted", ".damaged", ".tmp", ".cleaned"].contains(where: path.hasSuffix)
        return (parts.count == 2 || partition != nil) && (!isLeftover || role == "compaction-gaps.deleted")
    }

    /// Whether the node has all its records and votes without this file.
    var isDerived: Bool {
        let sources = [".log", ".swap", ".checkpoint", "partition.metadata", "meta.properties", "quorum-state"]
        return !sources.contains(where: path.hasSuffix)
    }
}
