// A replica whose records are copied to the bucket, in one role and with one history. When either changes, another one takes its place,
// and what was in flight for this one counts no more.
//
// Owner: the loop of the `BucketService`.

import Basics
import Configuration
import Log
import Monitoring
import Replication

final class TieredReplica {
    struct Role: Equatable {
        var leads: Bool
        var epoch: LeaderEpoch?
        var truncationCount: Int
        /// The id of its objects.
        var id: Uuid

        init(_ replica: Partition, _ id: Uuid) {
            let led = replica.leaderEpoch
            (leads, epoch, truncationCount, self.id) = (
                led != nil, led ?? replica.follower?.epoch, replica.log.view.truncationCount, id
            )
        }
    }

    /// Work of one kind is in a queue or in flight, or must not begin before a time.
    struct Turn {
        var isTaken = false
        var next = Instant(nanoseconds: .min)

        /// Returns whether the work may begin, and takes the turn then.
        mutating func take(at now: Instant) -> Bool {
            guard !isTaken, next <= now else { return false }
            isTaken = true
            return true
        }

        mutating func end(next: Instant) { (isTaken, self.next) = (false, next) }
    }

    let replica: Partition
    let role: Role
    let remote: RemoteLog
    var configuration: TieringConfiguration
    var isReplaced = false
    let createdAt: Instant
    /// The log start offset at that time.
    let initialStart: Offset

    var (listing, uploading, trimming, deleting, asking) = (Turn(), Turn(), Turn(), Turn(), Turn())
    /// When a leader lists its objects again, though no reader needs it.
    var listExpiry = Instant(nanoseconds: .min)
    /// Whether it is in the line of lists that somebody waits for.
    var isUrgent = false
    /// Objects that were uploaded while a list was in flight, which may lack them.
    var unlisted: [ObjectList.Object] = []
    /// The end of the objects that each writer of another history has uploaded.
    var foreignEnds: [WriterId: Offset] = [:]
    /// Objects that have lost their facts while their records are still on disk. They are uploaded again.
    var incomplete: Set<ObjectName> = []
    /// The next check before a local deletion lists the objects from this base offset on.
    var verifiedBase = Offset.zero
    /// Since when an uncleanly elected leader has waited for the bucket.
    var awaitsBucketSince: Instant?
    /// The offsets that the last listing lacked, each with the time of the first listing that lacked them.
    var holes: [(offsets: Range<Offset>, since: Instant)] = []
    /// When a listing for an empty replica was first found empty.
    var emptyListingSince: Instant?
    /// The log start offsets that objects in the bucket name, the latest one last, and when the next one may be written.
    var startMarks: [StartMark] = []
    var nextStartMark = Instant(nanoseconds: .min)
    /// Orders that wait for a list.
    var orders: [Downloads.Order] = []
    /// The last object that came damaged. The second time it counts.
    var damaged: ObjectName?
    /// No reads of its objects begin before this time.
    var nextRead = Instant(nanoseconds: .min)

    /// The bucket has all records of this replica below it.
    var uploadedEnd = Offset.none {
        didSet { if uploadedEnd > oldValue { trimming.next = Instant(nanoseconds: .min) } }
    }
    /// Since about when the oldest record waits for its upload, and the oldest one of the active segment.
    var pendingSince: Instant?
    var activeSince: (base: Offset, since: Instant)?
    var sizes = BucketSample.Sizes()

    init(_ replica: Partition, _ role: Role, _ remote: RemoteLog, _ configuration: TieringConfiguration, at now: Instant) {
        createdAt = now
        initialStart = replica.log.startOffset
        (self.replica, self.role, self.remote, self.configuration) = (replica, role, remote, configuration)
    }

    var topic: String { replica.id.topic }
    var log: PartitionLog { replica.log }
    var hasRecords: Bool { log.startOffset < log.endOffset }
    var isCurrent: Bool { !isReplaced && role == Role(replica, role.id) }

    /// For log lines.
    var fields: [(String, String)] { [("partition", "\(replica.id)")] }
}

/// Work that waits for its turn, the first one first.
struct Line<Element> {
    private var (front, back) = ([Element](), [Element]())

    var count: Int { front.count + back.count }

    mutating func append(_ element: Element) { back.append(element) }
    mutating func prepend(_ element: Element) { front.append(element) }

    mutating func next() -> Element? {
        if front.isEmpty { (front, back) = (back.reversed(), []) }
        return front.popLast()
    }
}
