// Removes data from a partition directory of a stopped node, as a disk failure, operator error or old backup would.

import Basics

/// Data loss in the partition that `choice` selects.
struct DirectoryLoss {
    enum Kind {
        /// The first segment.
        case head
        /// The last segment.
        case tail
        /// A segment with others on both sides.
        case middle
        case wholeFolder
        /// The directory reverts to its state at the previous start.
        case backup

        /// `middle` is listed twice, because few partitions have enough segments for it.
        static let choices: [Kind] = [.head, .tail, .middle, .middle, .wholeFolder, .backup]
    }

    var kind: Kind
    var choice: Int

    func apply(to node: ClusterNode) {
        let directories = node.partitionDirectories.filter {
            kind != .middle || segments(in: $0, on: node.machine.disk).count > 2
        }
        guard let directory = directories.element(choice) else { return }
        apply(to: directory, of: node.machine, backup: node.backups[directory])
        if let partition = StoredFile(directory + "/partition.metadata").partition {
            node.incompleteLogs.insert(partition)
        }
    }

    func apply(to directory: String, of machine: Machine, backup: Directory?) {
        let disk = machine.disk
        let segments = segments(in: directory, on: disk)
        machine.simulator.addTrace("LOSE \(machine.name) \(directory): \(kind)")
        switch kind {
        case .head: lose(segments.first, in: directory, disk: disk)
        case .tail: lose(segments.last, in: directory, disk: disk)
        case .middle: lose(segments.dropFirst().dropLast().element(choice), in: directory, disk: disk)
        case .wholeFolder: disk.lose(directory)
        case .backup: if let backup { disk.restore(backup, at: directory) }
        }
    }

    private func segments(in directory: String, on disk: VirtualDisk) -> [Substring] {
        disk.files(in: directory).filter { $0.hasSuffix(".log") }.map { $0.dropLast(".log".count) }
    }

    private func lose(_ segment: Substring?, in directory: String, disk: VirtualDisk) {
        guard let segment else { return }
        for file in disk.files(in: directory) where file.hasPrefix(segment + ".") { disk.lose(file) }
    }
}

extension Collection {
    /// The element that `choice` stands for; nil if there is none.
    fileprivate func element(_ choice: Int) -> Element? {
        isEmpty ? nil : self[index(startIndex, offsetBy: choice % count)]
    }
}
