// Offsets in transactions (KIP-98, KIP-447): they wait in the log for the marker of their transaction.

import Basics
package import Coordination

/// The transaction that offsets belong to.
package struct OffsetTransaction: Hashable, Sendable {
    package var producerId: Int64
    package var epoch: Int16
    /// What the log asks for before the first batch of a transaction; nil if it knows the transaction.
    package var permit: UInt64?

    package init(producerId: Int64, epoch: Int16, permit: UInt64?) {
        self.producerId = producerId
        self.epoch = epoch
        self.permit = permit
    }
}

extension GroupCoordinator {
    /// Ends a transaction in this partition: its offsets count from now on, or never.
    package mutating func endTransaction(_ ending: TransactionEnding, _ token: ReplyToken<Void>, _ moment: Moment) -> GroupResult {
        var result = GroupResult()
        result.kind = .marker(ending)
        if ending.isCommitted {
            for (group, partition) in offsets.partitions(ofTransaction: ending.producerId) {
                view.keep(group, partition, offsets.offset(group, partition.topic, partition.partition))
            }
        }
        endTransaction(of: ending.producerId, isCommitted: ending.isCommitted, moment)
        result.answer(token, ())
        return result
    }
}
