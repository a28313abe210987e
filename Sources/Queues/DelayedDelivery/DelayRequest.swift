// Inter-broker requests about delayed records, which wait in a delay log (an internal partition) until they are due at
// their target partition or AMQP exchange. `PeerRpc` carries the requests.
//
//     kind (1) | target (20) | metadata offset (8) | time (8) | record batch, byte count (8), or `Ending` (31)

import Basics
package import Bytes
import DataPath
import Records
import Transactions

package enum DelayReply: Int8, Sendable {
    case done = 0
    /// Nothing was stored; a later attempt may succeed.
    case retry = 1
    /// The records may or may not be stored.
    case unknown = 2
    /// The target queue is full, or the delay log no longer accepts records.
    case refused = 3
}

package struct DelayRequest: Sendable {
    enum Kind: Int8 {
        /// Stores a delayed batch. Sent to the delay log's leader.
        case store = 1
        /// Appends due records. Sent to the target's leader.
        case release = 2
        /// Asks whether the delay log named by `target` has no pending records and accepts no more. `.done` means yes.
        case checkRetired = 3
        /// Asks whether the delay log named by `target` could store `byteCount` bytes now. `.refused` means that its disk
        /// is full. Needs `ClusterFeature.commitChecks`.
        case checkSpace = 4
        /// Stores `ending` in the delay log named by `target`. Needs `ClusterFeature.atomicCommits`.
        case endCommit = 5
        /// Like `store`, for the next occurrences of recurring jobs, which may use part of the disk reserve. Needs
        /// `ClusterFeature.jmsScheduler`.
        case storeSuccessors = 6
    }

    /// The outcome of an atomic commit that has scheduled messages for `target`.
    struct Ending {
        let commit: CommitId
        let target: DelayTarget
        let isCommitted: Bool
    }

    var kind: Kind
    var target: DelayTarget
    /// The metadata offset that a broker must reach before it may conclude that the target was deleted.
    var metadataOffset = Offset.zero
    var sentAt = Timestamp.none
    var records: RecordBatch?
    var byteCount = 0
    var ending: Ending?

    init(_ kind: Kind, target: DelayTarget, records: RecordBatch? = nil) {
        self.kind = kind
        self.target = target
        self.records = records
    }

    init(_ delayedBatch: DelayedBatch, kind: Kind = .store) {
        self.init(kind, target: delayedBatch.target, records: delayedBatch.records)
        metadataOffset = delayedBatch.metadataOffset
        sentAt = delayedBatch.sentAt
    }

    /// Returns nil if the bytes are malformed.
    package init?(_ bytes: ByteSlice) {
        var reader = ByteReader(bytes)
        guard let kind = (try? reader.next()).flatMap(Kind.init), let target = try? reader.readTarget(),
            let metadataOffset: Int64 = try? reader.next(), let sentAt: Int64 = try? reader.next()
        else { return nil }
        self.init(kind, target: target, records: RecordBatch(bytes.dropFirst(reader.position)))
        self.metadataOffset = Offset(metadataOffset)
        self.sentAt = Timestamp(milliseconds: sentAt)
        switch kind {
        case .checkRetired: break
        case .checkSpace:
            guard let count: Int64 = try? reader.next(), count >= 0 else { return nil }
            byteCount = Int(count)
        case .endCommit:
            guard let commit = try? reader.readCommitId(), let target = try? reader.readTarget(),
                let outcome: Int8 = try? reader.next()
            else { return nil }
            ending = Ending(commit: commit, target: target, isCommitted: outcome == 1)
        case .store, .storeSuccessors, .release:
            guard let records, records.header.compressionId == 0, records.hasValidChecksum else { return nil }
        }
    }

    var encoded: ByteSlice {
        var writer = ByteWriter(capacity: 40 + (records?.bytes.count ?? 0))
        writer.writeInteger(kind.rawValue)
        writer.write(target)
        writer.writeInteger(metadataOffset.rawValue)
        writer.writeInteger(sentAt.milliseconds)
        if kind == .checkSpace { writer.writeInteger(Int64(byteCount)) }
        if let ending {
            writer.write(ending.commit)
            writer.write(ending.target)
            writer.writeInteger(ending.isCommitted ? Int8(1) : 0)
        }
        writer.write(records?.bytes ?? .empty)
        return writer.finishSlice()
    }

    var delayedBatch: DelayedBatch? {
        records.map { DelayedBatch($0, for: target, metadataOffset: metadataOffset, sentAt: sentAt) }
    }
}
