// The session of a member with one broker. The broker locks the records for it, and releases them when the session ends.
//
// Each request has the next epoch, so at most one is in flight. Owner: the `ShareConsumer`, on the client's event loop.

import Basics
import Channel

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

/// Records that the owner has or had, from one response and partition.
final class HeldRecords {
    let partition: SharedPartition
    let lock: RecordLock
    let session: ShareSession
    let since: Instant
    /// The offsets that the owner has not acknowledged.
    var open: OffsetRanges
    /// The start of the locks, or their last renewal.
    var lockedAt: Instant
    let lockTimeout: Duration
    /// False after the broker has rejected a renewal of the locks.
    var isRenewable = true

    init(_ partition: SharedPartition, of session: ShareSession, _ open: OffsetRanges, since: Instant, lockTimeout: Duration) {
        self.partition = partition
        self.session = session
        self.open = open
        self.since = since
        self.lockTimeout = lockTimeout
        lockedAt = since
        lock = RecordLock()
    }

    var lockedUntil: Instant { lockedAt + lockTimeout }

    /// The instant when half of the lock timeout has passed, and the lock must be renewed. Nil if the consumer does not renew it:
    /// after `holdMax`, or when the broker has rejected a renewal.
    func renewalTime(_ holdMax: Duration) -> Instant? {
        let time = lockedAt + lockTimeout / 2
        return isRenewable && time - since < holdMax ? time : nil
    }
}

final class ShareSession {
    /// What a request in flight has taken along.
    struct Sent {
        var acknowledgements: [SharedPartition: Acknowledgements] = [:]
        var waiters: [AcknowledgementWaiter] = []
    }

    let node: NodeId
    /// The epoch of the next request. 0 opens a session.
    var epoch: Int32 = 0
    /// The partitions that the broker has in the session.
    var partitions: Set<SharedPartition> = []
    /// Acknowledgements that were not sent yet.
    var pending = Sent()
    /// The instant of the first of them.
    var pendingSince: Instant?
    /// The request in flight, with what it has taken along.
    var inFlight: Sent?
    var isFetching = false
    var lastFetch = Instant(nanoseconds: .min)
    var retryAt = Instant(nanoseconds: .min)
    var backoff = Backoff()

    init(_ node: NodeId) { self.node = node }

    /// Whether someone waits for the responses to acknowledgements.
    var isUrgent: Bool { !pending.waiters.isEmpty }

    func takePending() -> Sent {
        defer {
            pending = Sent()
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
