// The tiered storage state of one replica, for one role and log history. A role change or truncation replaces it, and
// the results of its pending work are then ignored.
//
// Owner: loop 0.

import Basics
import Configuration
import Log
import Monitoring
import Partitions

final class TieredReplica {
    struct Role: Equatable {
        var isLeader: Bool
        var epoch: LeaderEpoch?
        var truncationCount: Int
        /// The topic ID in its object names.
        var id: Uuid

        init(_ replica: Partition, id: Uuid) {
            let led = replica.leaderEpoch
            isLeader = led != nil
            epoch = led ?? replica.follower?.epoch
            truncationCount = replica.log.view.truncationCount
            self.id = id
        }
    }

    /// Prevents a recurring task from running twice at once, or before `next`.
    struct TaskSlot {
        var isTaken = false
        var next = Instant(nanoseconds: .min)

        /// Takes the slot if the task may start now.
        mutating func take(at now: Instant) -> Bool {
            guard !isTaken, next <= now else { return false }
            isTaken = true
            return true
        }

        mutating func end(next: Instant) {
            isTaken = false
            self.next = next
        }
    }

    let replica: Partition
    let role: Role
    let remote: RemoteLog
    var configuration: TieringConfiguration
    var isReplaced = false
    let createdAt: Instant
    /// The log start offset at that time.
    let initialStart: Offset

    var listing = TaskSlot()
    var uploading = TaskSlot()
    var trimming = TaskSlot()
    var deleting = TaskSlot()
    var querying = TaskSlot()
    /// When a leader refreshes its listing.
    var listExpiry = Instant(nanoseconds: .min)
    /// Whether the replica is queued for an urgent listing.
    var isUrgent = false
    /// Objects uploaded during a listing, which may lack them.
    var unlisted: [ObjectList.Object] = []
    /// The end of the objects that each writer of another history has uploaded.
    var foreignEnds: [WriterId: Offset] = [:]
    /// Objects whose metadata is missing while their records are still on disk. They are uploaded again.
    var incomplete: Set<ObjectName> = []
    /// The next check before a local deletion lists the objects from this base offset on.
    var verifiedBase = Offset.zero
    /// Since when an uncleanly elected leader has waited for the bucket.
    var awaitsBucketSince: Instant?
    /// The offsets that the last listing lacked, each with the time of the first listing that lacked them.
    var holes: [(offsets: Range<Offset>, since: Instant)] = []
    /// When a listing for an empty replica was first found empty.
    var emptyListingSince: Instant?
    /// The log start offsets recorded in the bucket, latest last.
    var startMarks: [StartOffsetMarker] = []
    var nextStartMark = Instant(nanoseconds: .min)
    /// Downloads that wait for a listing.
    var requests: [Downloads.Request] = []
    /// The last object that failed validation. A second failure marks it as damaged.
    var damaged: ObjectName?
    /// No reads of its objects begin before this time.
    var nextRead = Instant(nanoseconds: .min)

    /// All records below this offset are uploaded.
    var uploadedEnd = Offset.none {
        didSet { if uploadedEnd > oldValue { trimming.next = Instant(nanoseconds: .min) } }
    }
    /// Approximately when the oldest unuploaded record arrived. `activeSince` is the same for the active segment.
    var pendingSince: Instant?
    var activeSince: (base: Offset, since: Instant)?
    var sizes = BucketSample.Sizes()

    init(_ replica: Partition, role: Role, remote: RemoteLog, configuration: TieringConfiguration, at now: Instant) {
        createdAt = now
        initialStart = replica.log.startOffset
        self.replica = replica
        self.role = role
        self.remote = remote
        self.configuration = configuration
    }

    var topic: String { replica.id.topic }
    var log: PartitionLog { replica.log }
    var hasRecords: Bool { log.startOffset < log.endOffset }
    var isCurrent: Bool { !isReplaced && role == Role(replica, id: role.id) }

    /// For log lines.
    var fields: [(String, String)] { [("partition", "\(replica.id)")] }
}
