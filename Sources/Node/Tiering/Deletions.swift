// Deletes tiered storage objects below the log start offset once all in-sync replicas know that offset. Otherwise the
// next leader could expect records that are gone. Nothing is deleted unless `Ownership` has confirmed that the bucket
// belongs to this cluster.
//
// The leader first writes a start offset marker, an empty object whose name lets a restore distinguish deleted records
// from lost ones. It then deletes the data objects and older markers, and finally the metadata objects, including those
// left by failed uploads.
//
// A short object (see `TieredReplica.shortObjects`) is deleted once other objects hold its records, because a replica
// without a local copy might otherwise read it instead of them.
//
// Owner: event loop 0.

import Basics
import Bytes
import DataPath
import Environment
import Log
import Monitoring
import Partitions
import Synchronization

final class Deletions {
    private static let maxRunning = 4
    private static let maxObjectsPerPass = 100

    private unowned let service: BucketService
    private var due = Deque<TieredReplica>()
    private var runningCount = 0

    init(_ service: BucketService) { self.service = service }

    private var bucket: BucketClient { service.bucket }

    /// Updates a leader's metrics, and queues it if it has objects to delete or needs a new marker. Called periodically
    /// by `BucketService`.
    func visit(_ entry: TieredReplica) {
        let (list, missing, unreadable) = entry.remote.state.withLock { ($0.list, $0.missing, $0.unreadable) }
        guard let list else { return }
        let start = entry.log.startOffset
        let deletable = list.objects(below: start)
        entry.sizes.objects = list.count
        entry.sizes.pendingDeletionObjects = deletable.count
        entry.sizes.pendingDeletionBytes = deletable.reduce(0) { $0 + $1.size }
        func count(_ ranges: [Range<Offset>]) -> Int {
            ranges.reduce(0) { $0 + Int(max(0, $1.upperBound - max($1.lowerBound, start))) }
        }
        entry.sizes.missing = count(missing)
        entry.sizes.unreadable = count(unreadable)
        deleteReplacedShortObject(of: entry, list: list)
        let isInferred = mayBeInferred(start, list: list, entry: entry)
        let needsMarker = !isInferred && needsStartMarker(start, entry: entry)
        if !needsMarker { entry.remote.state.withLock { $0.savedStart = start } }
        guard !isInferred else { return }
        let hasWork = !deletable.isEmpty && service.ownership.isConfirmed
        if needsMarker {
            let isFlushing = entry.remote.state.withLock { $0.flushed.lowerBound > $0.savedStart }
            guard hasWork || isFlushing || entry.nextStartMarkerAt <= service.now,
                service.writers.isReady(for: entry) || bucket.isFailing(.write)
            else { return }
        } else if !hasWork {
            return
        }
        if entry.deleteTask.acquire(at: service.now) { due.append(entry) }
    }

    private func deleteReplacedShortObject(of entry: TieredReplica, list: ObjectList) {
        guard !entry.shortObjects.isEmpty, runningCount < Deletions.maxRunning, bucket.isReady(.delete),
            service.ownership.isConfirmed
        else { return }
        let replaced = entry.shortObjects.filter { short in
            // The listing has this name if it is outdated, or if the new upload has overwritten the object.
            let overlapping = list.objects(from: short.name.base).prefix { $0.name.base < short.name.end }
            return list.end(from: max(short.name.base, entry.log.startOffset)) >= short.name.end
                && !overlapping.contains { $0.name == short.name }
        }
        guard let object = replaced.min(by: { $0.name.description < $1.name.description }),
            entry.deleteTask.acquire(at: service.now)
        else { return }
        runningCount += 1
        service.ownership.verify { [self] isOwner in
            guard isOwner, entry.isCurrent else { return finish(entry) }
            let directory = entry.remote.directory
            let requests = [directory.log(object.name), directory.metadata(object.name)].map(BucketRequest.delete)
            bucket.send(all: requests[...], for: entry.topic) { [self] isDone in
                if isDone { entry.shortObjects.remove(object) }
                finish(entry)
            }
        }
    }

    /// Whether the log start offset may merely have been inferred: a log restored from an older release's objects
    /// starts at the first object listed. Earlier objects that appear later are kept until retention or an operator
    /// advances the start offset.
    private func mayBeInferred(_ start: Offset, list: ObjectList, entry: TieredReplica) -> Bool {
        guard start == entry.initialStart, start > entry.startMarkers.last?.offset ?? .zero,
            let first = list.object(holding: start)?.name
        else { return false }
        return first.writer == nil && first.base == start
    }

    private func needsStartMarker(_ start: Offset, entry: TieredReplica) -> Bool {
        let mark = entry.startMarkers.last ?? StartOffsetMarker(.zero, epoch: .none)
        // Also replace a marker from an abandoned log history.
        guard start >= mark.offset else { return mark.offset(in: entry.log.epochs) < mark.offset }
        return start > mark.offset
    }

    func startPending() {
        while runningCount < Deletions.maxRunning, bucket.isReady(.delete), service.ownership.state == .owned,
            let entry = due.popFirst()
        {
            guard entry.isCurrent, let list = entry.remote.list, let leader = entry.replica.leader else { continue }
            let start = leader.confirmedStart(localStart: entry.log.startOffset)
            runningCount += 1
            service.ownership.verify { [self] isOwner in
                guard isOwner, entry.isCurrent else { return finish(entry) }
                mark(start, entry: entry) { [self] in
                    guard service.ownership.isConfirmed else { return finish(entry) }
                    delete(Array(list.objects(below: start).prefix(Deletions.maxObjectsPerPass)), entry: entry)
                }
            }
        }
    }

    /// Writes a start offset marker if needed. Deletion continues even if the write fails, because the store may be
    /// full.
    private func mark(_ start: Offset, entry: TieredReplica, completion: @escaping () -> Void) {
        guard needsStartMarker(start, entry: entry), bucket.isReady(.write), service.writers.isReady(for: entry),
            let epoch = entry.role.epoch, epoch >= entry.startMarkers.last?.epoch ?? epoch
        else { return completion() }
        var mark = StartOffsetMarker(start, epoch: epoch)
        mark.writer = service.writers.id
        entry.nextStartMarkerAt = service.now + service.interval(divisor: 60, atMost: .seconds(60))
        bucket.send(.put(entry.remote.directory.start(mark), .empty), for: entry.topic) { isWritten in
            if isWritten {
                entry.startMarkers.append(mark)
                entry.remote.state.withLock { $0.savedStart = start }
            }
            completion()
        }
    }

    private func delete(_ objects: [ObjectList.Object], entry: TieredReplica) {
        let directory = entry.remote.directory
        let names = objects.map(\.name)
        let markers = entry.startMarkers.dropLast()
        let requests =
            names.map { BucketRequest.delete(directory.log($0)) } + markers.map { .delete(directory.start($0)) }
        bucket.send(all: requests[...], for: entry.topic) { [self] isDone in
            guard isDone else { return finish(entry) }
            entry.startMarkers.removeAll(where: markers.contains)
            guard let end = names.map(\.end).max() else { return finish(entry) }
            bucket.list(directory.metadata, for: entry.topic, maxCount: 1, decode: { name, _ in ObjectName(name) }) {
                [self] metadata in
                let requests = (metadata ?? []).filter { $0.end <= end && service.writers.trustPredicate($0.writer) }
                    .map {
                        BucketRequest.delete(directory.metadata($0))
                    }
                bucket.send(all: requests[...], for: entry.topic) { [self] isDone in
                    if isDone, metadata != nil { entry.remote.state.withLock { $0.list?.remove(Set(names)) } }
                    finish(entry)
                }
            }
        }
    }

    private func finish(_ entry: TieredReplica) {
        runningCount -= 1
        entry.deleteTask.release(next: service.now + .milliseconds(500))
        if due.count > 0 { service.context.loop.runNext { [weak self] in self?.startPending() } }
    }
}
