// Applies batches of the metadata log and its snapshots to the image, the voters and the level of kraft.version. Used
// at the start, after a truncation, and by `MetadataInspection`.

import Basics
import Bytes
import ClusterImage
import KafkaProtocol
import Log
import Raft
import Records

struct MetadataReplay: Sendable {
    private(set) var image: ClusterImage
    /// The voters of the configuration or snapshot, followed by those in the log.
    private(set) var voters: VoterHistory
    private(set) var kraftVersion: Int16 = 0
    /// For error messages.
    private let directory: String

    init(_ image: ClusterImage, voters: VoterHistory, directory: String) {
        self.image = image
        self.voters = voters
        self.directory = directory
    }

    /// Applies a batch of the log.
    mutating func apply(_ batch: RecordBatch) throws(StorageError) {
        for (offset, record) in try decode(batch) {
            if batch.header.isControl {
                try control(record, at: offset)
                image.skip(to: offset + 1)
            } else if let value = record.value {
                image.replay(try metadata(value), at: offset)
            }
        }
    }

    /// Applies a snapshot of everything below `end`; its records have offsets of their own. The records of the
    /// checkpoint from formatting, which ends at zero, are returned and not applied: the first leader writes them to
    /// the log.
    mutating func applySnapshot(_ snapshot: [RecordBatch], endingAt end: Offset) throws(StorageError)
        -> [VersionedRecord]
    {
        var formatted: [VersionedRecord] = []
        for batch in snapshot {
            for (_, record) in try decode(batch) {
                if batch.header.isControl {
                    try control(record, at: nil)
                } else if let value = record.value, end == .zero {
                    formatted.append(
                        VersionedRecord(try metadata(value), version: MetadataRecord.version(of: ByteSlice(value)) ?? 0)
                    )
                } else if let value = record.value {
                    image.replay(try metadata(value), at: .none)
                }
            }
        }
        image.skip(to: end)
        return formatted
    }

    /// Applies a control record. `offset` is its position in the log; nil in a snapshot.
    private mutating func control(_ record: PlainRecord, at offset: Offset?) throws(StorageError) {
        guard let value = record.value else { return }
        do {
            switch ControlType(key: record.key) {
            case .voters:
                let found = VoterSet(try VotersRecord(decoding: ByteSlice(value), version: 0))
                if let offset { voters.append(found, at: offset) } else { voters = VoterHistory(found) }
            case .kraftVersion:
                kraftVersion = try KRaftVersionRecord(decoding: ByteSlice(value), version: 0).kRaftVersion
            case .leaderChange, .snapshotHeader, .snapshotFooter, nil: break
            }
        } catch {
            throw malformed(error)
        }
    }

    private func decode(_ batch: RecordBatch) throws(StorageError) -> [(offset: Offset, record: PlainRecord)] {
        do {
            return try batch.plainRecords()
        } catch {
            throw .malformed(path: directory, reason: "a batch at \(batch.header.baseOffset): \(error)")
        }
    }

    private func metadata(_ value: [UInt8]) throws(StorageError) -> MetadataRecord {
        do {
            return try MetadataRecord(decoding: ByteSlice(value))
        } catch {
            throw malformed(error)
        }
    }

    private func malformed(_ error: DecodeError) -> StorageError {
        .malformed(path: directory, reason: error.description)
    }
}
