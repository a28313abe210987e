// A log's fingerprint: its start offset, end offset, and a digest of its segment list and last batch.
//
// A clean shutdown writes every log's fingerprint to `log-inventory`, and the next startup compares them. A mismatch
// reveals a missing segment, or a directory that was replaced with an older copy or with another log.
//
//     0
//     2
//     orders 0 385 0 1234 9813472235     topic, partition, broker epoch at shutdown, start, end, digest
//     orders 1 385 0 77 1299709811

package import Basics
import Environment
import Synchronization

package struct LogFingerprint: Hashable, Sendable {
    /// The base offset of the first segment.
    package var start: Offset
    package var end: Offset
    package var digest: UInt64

    init(start: Offset, end: Offset, digest: UInt64) {
        self.start = start
        self.end = end
        self.digest = digest
    }

    /// `lastChecksum` is the CRC of the last segment's last batch, or 0 if that segment is empty.
    init(_ segments: [(base: Offset, size: Int)], end: Offset, lastChecksum: UInt32) {
        start = segments.first?.base ?? .zero
        self.end = end
        // FNV-1a over 64-bit words. It detects accidental changes and is not cryptographic.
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
    package var fingerprint: LogFingerprint { fingerprint(from: .zero) }

    /// Leaves out the segments below `start`, which an incremental copy of the directory may have kept.
    func fingerprint(from start: Offset) -> LogFingerprint {
        let view = view
        let last = writer.withLock { $0.tail.lastChecksum }
        let segments = view.segments.indices.map { (base: view.segments[$0].base, size: view.size(of: $0)) }
        return LogFingerprint(segments.filter { $0.base >= start }, end: view.end, lastChecksum: last)
    }
}

extension LogDirectory {
    static let inventoryName = "log-inventory"

    /// Writes all log fingerprints during the clean shutdown of `brokerEpoch`.
    func writeInventory(_ fingerprints: [TopicPartition: LogFingerprint], brokerEpoch: Int64) throws(StorageError) {
        let lines = fingerprints.sorted { $0.key < $1.key }.map { id, fingerprint in
            "\(id.topic) \(id.partition) \(brokerEpoch) \(fingerprint.start) \(fingerprint.end) \(fingerprint.digest)"
        }
        try CheckpointFile.write(
            lines, to: LogDirectory.inventoryName, in: path, withChecksum: true, fileSystem: fileSystem)
    }

    /// Reads the fingerprints from the clean shutdown of `brokerEpoch`. Returns nil if the file is missing or comes
    /// from a different shutdown.
    static func readInventory(
        _ path: String, brokerEpoch epoch: Int64, fileSystem: any FileSystem
    ) throws(StorageError) -> [TopicPartition: LogFingerprint]? {
        let file = path + "/" + LogDirectory.inventoryName
        guard let lines = try CheckpointFile.read(file, fieldCount: 6, withChecksum: true, fileSystem: fileSystem)
        else { return nil }
        var fingerprints: [TopicPartition: LogFingerprint] = [:]
        for line in lines {
            guard let partition = Int32(line[1]), let shutdownEpoch = Int64(line[2]), let start = Int64(line[3]),
                start >= 0, let end = Int64(line[4]), end >= start, SegmentFiles.validBaseOffsets.contains(Offset(end)),
                let digest = UInt64(line[5])
            else { throw .malformed(path: file, reason: "an entry is not a valid log fingerprint") }
            guard shutdownEpoch == epoch else { return nil }
            let fingerprint = LogFingerprint(start: Offset(start), end: Offset(end), digest: digest)
            fingerprints[TopicPartition(String(line[0]), partition)] = fingerprint
        }
        return fingerprints
    }
}
