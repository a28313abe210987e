// Decides which messages of a durable queue are marked `redelivered` after a leader change.
//
// Storing each delivery would be slow. So the leader stores bounds that are a block ahead of its deliveries, and
// delivers a message only if the stored bounds cover it. After a crash the next leader marks all messages within those
// bounds. On a graceful shutdown the leader stores the exact bounds, and on a leader move it sends them to its
// successor.
//
// `DeliveryBounds` has an exclusive end offset for each priority level, and `commonEnd` for all levels. Its
// `reservationId` identifies the leader that reserved ahead, and is 0 for stored exact bounds. `QueueCursor` persists
// the bounds with the queue's share group state.
//
// Owner: the queue's event loop.

import ShareGroups

final class DeliveryReservation {
    /// The number of offsets reserved ahead. The block grows with the number of deliveries, so that a busy queue does
    /// not wait for writes.
    private static let blockSizes: ClosedRange<Int64> = 256...4096

    private let cursor: QueueCursor
    private let id: Int64
    /// Called when a write completes.
    private let onProgress: () -> Void
    /// The deliveries of earlier leaders.
    private(set) var inherited: DeliveryBounds
    /// The deliveries of this and all earlier leaders.
    private var delivered: DeliveryBounds
    /// The stored bounds are at least this high, whether or not the writes in flight succeed.
    private var reserved: DeliveryBounds
    private var deliveryCount: Int64 = 0
    private var writesInFlight = 0

    /// `fallbackEnd` is the bound for a state that has none, such as one from an older release.
    init(_ cursor: QueueCursor, id: Int64, fallbackEnd: Int64, onProgress: @escaping () -> Void) {
        self.cursor = cursor
        self.id = id
        self.onProgress = onProgress
        inherited = cursor.deliveryBounds ?? DeliveryBounds(end: fallbackEnd)
        delivered = inherited
        reserved = inherited
    }

    /// Whether this leader has reserved offsets ahead.
    var isActive: Bool { cursor.deliveryBounds?.reservationId == id }

    /// The exact bounds, for the next leader.
    var handover: DeliveryBounds? {
        guard isActive else { return nil }
        var bounds = delivered
        bounds.reservationId = id
        return bounds
    }

    /// Returns whether the stored bounds cover the message, so that it may be delivered now. If not, retry when
    /// `onProgress` is called. Starts storing the next block once half of the current one is used.
    func reserve(_ offset: Int64, level: Int) -> Bool {
        let sizes = DeliveryReservation.blockSizes
        let block = min(max(deliveryCount, sizes.lowerBound), sizes.upperBound)
        // A former leader may still send its exact bounds, and they would replace its reservation.
        let reservedEnd = reserved.reservationId == id || reserved.reservationId == 0 ? reserved.end(of: level) : 0
        if offset + block / 2 >= reservedEnd, writesInFlight == 0 {
            var bounds = reserved
            bounds.reservationId = id
            bounds.commonEnd = max(bounds.commonEnd, (cursor.firstReady ?? offset) + block)
            bounds.raise(level: level, to: offset + block)
            store(bounds) {}
        }
        return offset < reservedEnd
    }

    func recordDelivery(_ offsets: Range<Int64>, level: Int) {
        delivered.raise(level: level, to: offsets.upperBound)
        deliveryCount += Int64(offsets.count)
    }

    /// Undoes a first delivery that never reached its consumer. Call in descending offset order.
    func withdrawDelivery(_ offset: Int64, level: Int) {
        if offset >= inherited.end(of: level) { delivered.withdraw(offset, level: level) }
    }

    /// Replaces the previous leader's reservation with its exact bounds, unless this leader has already delivered a
    /// message.
    func adopt(_ handover: DeliveryBounds) {
        guard handover.reservationId == inherited.reservationId, deliveryCount == 0 else { return }
        delivered = handover
        delivered.truncate(to: inherited.highestEnd)
        inherited = delivered
        release {}
    }

    /// Gives up the reservation by storing the exact bounds. Calls back even if the write fails.
    func release(completion: @escaping () -> Void) {
        reserved = delivered
        reserved.reservationId = 0
        store(reserved, completion: completion)
    }

    private func store(_ bounds: DeliveryBounds, completion: @escaping () -> Void) {
        cursor.deliveryBounds = bounds
        writesInFlight += 1
        cursor.store { [self] result in
            writesInFlight -= 1
            if case .success = result, writesInFlight == 0 { reserved = bounds }
            onProgress()
            completion()
        }
    }
}
