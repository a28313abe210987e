// Transactional offset commits (KIP-98, KIP-447). The offsets stay pending until their transaction marker is written.

import Basics
package import CoordinatorKit

/// The transaction that offsets belong to.
package struct OffsetTransaction: Hashable, Sendable {
    package var producerId: Int64
    package var epoch: Int16
    /// The verification token that the log requires for a transaction's first batch; nil if the transaction is already
    /// open in the log.
    package var permit: UInt64?

    package init(producerId: Int64, epoch: Int16, permit: UInt64?) {
        self.producerId = producerId
        self.epoch = epoch
        self.permit = permit
    }
}

extension GroupCoordinator {
    /// Writes a transaction marker to this partition, and applies or discards the transaction's pending offsets.
    /// `committedView` keeps the previous offsets visible to readers until the marker is replicated.
    package mutating func endTransaction(_ marker: EndTransactionMarker, token: ReplyToken<Void>, moment: Moment)
        -> GroupResult
    {
        var result = GroupResult()
        result.kind = .marker(marker)
        if marker.isCommitted {
            for (group, partition) in offsets.partitions(ofTransaction: marker.producerId) {
                committedView.savePrevious(
                    group, partition: partition,
                    offset: offsets.offset(group, topic: partition.topic, partition: partition.partition))
            }
        }
        endTransaction(of: marker.producerId, isCommitted: marker.isCommitted, moment: moment)
        result.respond(token, reply: ())
        return result
    }
}
