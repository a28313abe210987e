// The session of a member with one broker. The broker locks the records for it, and releases them when the session
// ends.
//
// Each request has the next epoch, so at most one is in flight. Owner: the `ShareConsumer`, on the client's event loop.

import Basics
import KafkaConnection

/// Waits until all acknowledgements that a commit has found have a response.
final class AcknowledgementWaiter {
    private var openCount = 1
    private var firstError: ClientError?
    private let completion: ResultHandler<Void>

    init(_ completion: @escaping ResultHandler<Void>) { self.completion = completion }

    func begin() { openCount += 1 }

    func finish(_ error: ClientError? = nil) {
        firstError = firstError ?? error
        openCount -= 1
        if openCount == 0 { completion(firstError.map { .failure($0) } ?? .success(())) }
    }
}

/// Tracks the locks of the records delivered from one partition in one response.
final class LockedDelivery {
    let partition: SharedPartition
    let lock: RecordLock
    let session: ShareSession
    let since: Instant
    /// The offsets that the owner has not acknowledged.
    var unacked: OffsetRanges
    /// The start of the locks, or their last renewal.
    var lockedAt: Instant
    let lockTimeout: Duration
    /// False after the broker has rejected a renewal of the locks.
    var isRenewable = true

    init(
        _ partition: SharedPartition, of session: ShareSession, unacked: OffsetRanges, since: Instant,
        lockTimeout: Duration
    ) {
        self.partition = partition
        self.session = session
        self.unacked = unacked
        self.since = since
        self.lockTimeout = lockTimeout
        lockedAt = since
        lock = RecordLock()
    }

    var lockedUntil: Instant { lockedAt + lockTimeout }

    /// The instant when half of the lock timeout has passed, and the lock must be renewed. Nil if the consumer does not
    /// renew it: after `maxHold`, or when the broker has rejected a renewal.
    func renewalTime(_ maxHold: Duration) -> Instant? {
        let time = lockedAt + lockTimeout / 2
        return isRenewable && time - since < maxHold ? time : nil
    }
}

final class ShareSession {
    /// The acknowledgements that one request carries, and the commits waiting for them.
    struct AckPayload {
        var acknowledgements: [SharedPartition: Acknowledgements] = [:]
        var waiters: [AcknowledgementWaiter] = []
    }

    let node: NodeId
    /// The epoch of the next request. 0 opens a session.
    var epoch: Int32 = 0
    /// The partitions that the broker has in the session.
    var partitions: Set<SharedPartition> = []
    /// Acknowledgements that were not sent yet.
    var pending = AckPayload()
    /// When the oldest pending acknowledgement was added.
    var pendingSince: Instant?
    /// The acknowledgements of the request in flight, or nil if there is no request.
    var inFlight: AckPayload?
    var isFetching = false
    var lastFetch = Instant(nanoseconds: .min)
    var retryAt = Instant(nanoseconds: .min)
    var backoff = Backoff()

    init(_ node: NodeId) { self.node = node }

    /// Whether a commit is waiting for the pending acknowledgements.
    var isUrgent: Bool { !pending.waiters.isEmpty }

    func takePending() -> AckPayload {
        defer {
            pending = AckPayload()
            pendingSince = nil
        }
        return pending
    }

    /// Returns the epoch for a request, and advances it. After the greatest epoch comes 1, since 0 opens a session.
    func nextEpoch() -> Int32 {
        defer { epoch = epoch == .max ? 1 : epoch + 1 }
        return epoch
    }
}
