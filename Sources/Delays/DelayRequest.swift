// What brokers ask of each other about delayed records. It travels in a tagged field of WriteShareGroupState, which nodes already send each
// other with the right for it.
//
//     kind (1) | target (20) | metadata offset (8) | time (8) | record batch

import Basics
package import Bytes
import Operations
import Records

package enum DelayReply: Int8, Sendable {
    case done = 0
    /// Nothing was stored; a later attempt may succeed.
    case again = 1
    /// It may be stored.
    case unknown = 2
    /// A queue is full, or a waiting log takes no more parcels.
    case refused = 3
}

package struct DelayRequest: Sendable {
    enum Kind: Int8 {
        /// For the leader of the parcel's waiting log.
        case store = 1
        /// For the leader of the target.
        case release = 2
        /// For the leader of a waiting log, which is the target here: whether it is retired.
        case retire = 3
    }

    var kind: Kind
    var target: DelayTarget
    var knownAt = Offset.zero
    var sentAt = Timestamp.none
    var records: RecordBatch?

    init(_ kind: Kind, _ target: DelayTarget, _ records: RecordBatch? = nil) {
        (self.kind, self.target, self.records) = (kind, target, records)
    }

    init(_ parcel: Parcel) {
        self.init(.store, parcel.target, parcel.records)
        (knownAt, sentAt) = (parcel.knownAt, parcel.sentAt)
    }

    /// Nil if the bytes are no request.
    package init?(_ bytes: ByteSlice) {
        var reader = ByteReader(bytes)
        guard let kind = (try? reader.next()).flatMap(Kind.init), let target = try? reader.readTarget(),
            let knownAt: Int64 = try? reader.next(), let sentAt: Int64 = try? reader.next()
        else { return nil }
        self.init(kind, target, RecordBatch(bytes.dropFirst(reader.position)))
        (self.knownAt, self.sentAt) = (Offset(knownAt), Timestamp(milliseconds: sentAt))
        guard kind == .retire || records?.header.compressionId == 0 && records?.hasValidChecksum ?? false else { return nil }
    }

    var encoded: ByteSlice {
        var writer = ByteWriter(capacity: 40 + (records?.bytes.count ?? 0))
        writer.writeInteger(kind.rawValue)
        writer.write(target)
        writer.writeInteger(knownAt.rawValue)
        writer.writeInteger(sentAt.milliseconds)
        writer.write(records?.bytes ?? .empty)
        return writer.finishSlice()
    }

    var parcel: Parcel? { records.map { Parcel($0, for: target, knownAt: knownAt, sentAt: sentAt) } }
}
