// The shape of a log: its start, its end, and a digest of its segments and its last batch.
//
// A clean shutdown writes the shapes of all logs of a log directory to `log-inventory`, and the next start compares
// them. The shape differs if a segment is missing, or if the directory was replaced by an older copy or by that of
// another log.
//
//     0
//     2
//     orders 0 385 0 1234 9813472235     topic, partition, broker epoch of the stop, start, end, digest
//     orders 1 385 0 77 1299709811

package import Basics
import Environment
import Synchronization

/// The shape of a log.
package struct LogShape: Hashable, Sendable {
    /// The base offset of the first segment.
    package var start: Offset
    package var end: Offset
    package var digest: UInt64

    init(start: Offset, end: Offset, digest: UInt64) {
        self.start = start
        self.end = end
        self.digest = digest
    }

    /// `lastChecksum` is that of the last batch in the last segment, 0 if that is empty.
    init(_ segments: [(base: Offset, size: Int)], end: Offset, lastChecksum: UInt32) {
        start = segments.first?.base ?? .zero
        self.end = end
        // FNV-1a by words, against accidents, not against attackers.
        digest = 0xcbf2_9ce4_8422_2325
        for segment in segments {
            add(UInt64(bitPattern: segment.base.rawValue))
            add(UInt64(truncatingIfNeeded: segment.size))
        }
        add(UInt64(lastChecksum))
    }

    private mutating func add(_ word: UInt64) { digest = (digest ^ word) &* 0x100_0000_01b3 }
}

extension PartitionLog {
    package var shape: LogShape {
        let view = view
        let last = writer.withLock { $0.tail.lastChecksum }
        let segments = view.segments.indices.map { (view.segments[$0].base, view.size(of: $0)) }
        return LogShape(segments, end: view.end, lastChecksum: last)
    }
}

extension LogDirectory {
    static let inventoryName = "log-inventory"

    /// Writes the shapes of all logs at the clean shutdown with `brokerEpoch`.
    func writeInventory(_ shapes: [TopicPartition: LogShape], brokerEpoch: Int64) throws(StorageError) {
        let lines = shapes.sorted { $0.key < $1.key }.map { id, shape in
            "\(id.topic) \(id.partition) \(brokerEpoch) \(shape.start) \(shape.end) \(shape.digest)"
        }
        try CheckpointFile.write(lines, to: LogDirectory.inventoryName, in: path, fileSystem: fileSystem)
    }

    /// Reads the shapes of the clean shutdown with `brokerEpoch`; nil if there is no file, or one of another shutdown.
    static func readInventory(
        _ path: String, brokerEpoch epoch: Int64, fileSystem: any FileSystem
    ) throws(StorageError) -> [TopicPartition: LogShape]? {
        let file = path + "/" + LogDirectory.inventoryName
        guard let lines = try CheckpointFile.read(file, fieldCount: 6, fileSystem: fileSystem) else { return nil }
        var shapes: [TopicPartition: LogShape] = [:]
        for line in lines {
            guard let partition = Int32(line[1]), let stop = Int64(line[2]), let start = Int64(line[3]), start >= 0,
                let end = Int64(line[4]), end >= start, SegmentFiles.bases.contains(Offset(end)),
                let digest = UInt64(line[5])
            else { throw .malformed(path: file, reason: "has an entry that is no shape of a log") }
            guard stop == epoch else { return nil }
            let shape = LogShape(start: Offset(start), end: Offset(end), digest: digest)
            shapes[TopicPartition(String(line[0]), partition)] = shape
        }
        return shapes
    }
}
