// A channel's record of its unacked messages.

import Basics

/// Messages from one queue with consecutive IDs and delivery tags.
package struct Delivery: Run {
    private(set) var receipt: DeliveryReceipt
    package let proxy: QueueProxy
    let time: Instant

    package var count: Int { receipt.ids.count }
    package var firstId: Int64 { receipt.ids.lowerBound }

    package func slice(_ positions: Range<Int>) -> Delivery {
        var part = self
        part.receipt.ids = firstId + Int64(positions.lowerBound)..<firstId + Int64(positions.upperBound)
        return part
    }

    /// Whether the disposition changes the stored state of a durable queue.
    func isStored(as disposition: Disposition) -> Bool {
        disposition.mustBeStored && !receipt.isCopy && proxy.queue.temporaryHome == nil
            && proxy.queue.declared.kind != .stream
    }

    /// Keeps the messages unacked like those of a get, so that the consumer's successor does not wait for them. Does
    /// nothing while the consumer exists.
    package mutating func detachFromCanceledConsumer() {
        guard let consumer = receipt.consumer else { return }
        let isDetached = proxy.detachDeliveries(receipt.ids, from: consumer)
        if isDetached { receipt.consumer = nil }
    }
}

/// Deliveries by delivery tag.
package typealias Deliveries = RunMap<UInt64, Delivery>

/// Deliveries that the client has settled together.
package struct Settlement {
    var deliveries: Deliveries
    let disposition: Disposition
}

extension Settlement {
    package init(_ delivery: Delivery, at tag: UInt64, as disposition: Disposition) {
        self.init(deliveries: Deliveries(), disposition: disposition)
        deliveries.insert(delivery, at: tag)
    }
}
