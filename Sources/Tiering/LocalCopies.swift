// Applies retention to replicas with objects: `local.retention.*` to the segments that the bucket has, and on leaders `retention.*` to the
// objects.
//
// A follower deletes only what its leader has in the bucket, and only when it has the leader's log start offset. Otherwise it could lead next
// with a log that begins with a hole. So it asks for the last uploaded offset first, and then for the start.
//
// Owner: the loop of the `BucketService`.

import Basics
import Log
import Monitoring
import Operations
import Peers
import Replicas
import Replication

final class LocalCopies {
    private static let askInterval = Duration.seconds(1)

    private unowned let service: BucketService
    private var due: [TieredReplica] = []
    private var isTrimming = false
    /// The objects of another cluster with this id have other records.
    private var isOwn = false
    /// By their leaders.
    private var followers: [NodeId: [TieredReplica]] = [:]
    private let checkInterval: Duration

    init(_ service: BucketService) {
        (self.service, checkInterval) = (service, service.duration("log.retention.check.interval.ms"))
    }

    func visit(_ entry: TieredReplica) {
        let now = service.now
        if let leader = entry.replica.follower?.leader, !entry.role.leads, entry.uploadedEnd < entry.replica.highWatermark,
            entry.uploadedEnd < entry.log.view.active.base || entry.trimming.next <= now, entry.asking.take(at: now)
        {
            followers[leader, default: []].append(entry)
        }
        if isOwn, entry.role.epoch != nil, entry.trimming.take(at: now) {
            entry.trimming.next = now + checkInterval
            due.append(entry)
        }
    }

    func begin() {
        isOwn = service.ownership.state == .own
        for (leader, entries) in exchange(&followers, with: [:]).sorted(by: { $0.key < $1.key }) { ask(leader, about: entries) }
        if isOwn, !isTrimming, !due.isEmpty { trim(exchange(&due, with: [])) }
    }

    private func ask(_ leader: NodeId, about entries: [TieredReplica]) {
        let epochs = Dictionary(entries.map { ($0.replica.id, $0.role.epoch ?? .none) }) { $1 }
        let (peers, ids) = (service.context.peers, epochs.keys.sorted())
        peers.find(.lastUploaded, of: ids, at: leader, epochs: epochs, timeout: .seconds(10)) { [self] uploaded in
            peers.find(.start, of: ids, at: leader, epochs: epochs, timeout: .seconds(10)) { [self] starts in
                for entry in entries {
                    entry.asking.end(next: service.now + LocalCopies.askInterval)
                    guard entry.isCurrent, let start = starts[entry.replica.id]?.offset else { continue }
                    guard entry.log.startOffset >= start else { continue }
                    entry.uploadedEnd = uploaded[entry.replica.id]?.offset.map { $0 + 1 } ?? entry.log.view.segments[0].base
                }
            }
        }
    }

    private func trim(_ all: [TieredReplica]) {
        let entries = all.filter(\.isCurrent)
        let uploaded = entries.map {
            UploadedRecords(
                $0.replica, below: $0.uploadedEnd, truncationCount: $0.role.truncationCount, id: $0.role.id, $0.configuration)
        }
        let lists = entries.map { (replica: $0.replica, list: $0.role.leads ? $0.remote.list : nil) }
        let (local, loop) = (service.local, service.context.loop)
        isTrimming = true
        service.context.runOnPool {
            let now = local.maintenance.time()
            let sizes = lists.map { replica, list in list.map { LocalCopies.applyRetention(to: $0, of: replica, now: now, local) } }
            local.removeLocalCopies(of: uploaded, appendingOn: loop)
            return sizes
        } then: { [self] sizes in
            isTrimming = false
            for (entry, size) in zip(entries, sizes) {
                entry.trimming.isTaken = false
                entry.sizes.bytes = size ?? entry.sizes.bytes
            }
        }
    }

    /// Raises the log start offset behind the objects that retention releases. Returns the bytes of the others. On the pool.
    private static func applyRetention(to list: ObjectList, of replica: Partition, now: Timestamp, _ local: LocalReplicas) -> Int {
        let (log, view) = (replica.log, replica.log.view)
        let objects = list.segments(from: view.startOffset)
        let (uploadedEnd, bytes) = (objects.last?.end ?? .none, objects.reduce(0) { $0 + $1.size })
        let onlyLocal = log.segmentSizes.reduce(0) { $0 + ($1.base >= uploadedEnd ? $1.size : 0) }
        var retention = Retention(
            log.configuration, now: now, highWatermark: replica.highWatermark, startOffset: view.startOffset,
            size: bytes + onlyLocal)
        // Records before a hole may be on the disk and younger, or in an object that the list lacks.
        let end = list.end(from: view.startOffset)
        let released = objects.prefix { $0.end <= end && retention.releases($0) }
        if let last = released.last { local.advanceStart(of: replica, to: last.end) }
        return bytes - released.reduce(0) { $0 + $1.size }
    }
}
