// Lists a replica's objects in tiered storage: for each leader, for a follower that serves remote reads, and for an
// empty or uncleanly elected replica before it leads (the bucket check). Foreign objects, written by a cluster started
// from a copy of this one's disks, are ignored. A start marker is an object whose name records the log start offset.
//
// A gap between the log start offset and the local segments is reported once two listings have shown it, and consumers
// get an error there. It never moves the log start offset: the objects may come back, and would then be deleted.
//
// Owner: event loop 0.

import Basics
import ClusterImage
import Configuration
import DataPath
import Environment
import Log
import MetadataService
import Partitions
import Records
import ReplicaManagement
import Synchronization

final class Listings {
    private enum Listed: Sendable {
        case object(ObjectList.Object)
        case start(StartOffsetMarker)
        case foreign(WriterId, end: Offset)
    }

    /// How long a gap must persist before it is reported, because some stores have eventually consistent listings.
    private static let gapConfirmationDelay = Duration.seconds(5)
    /// A periodic listing finds late uploads by former leaders.
    private static let lifetime = Duration.seconds(86_400)
    /// How long an uncleanly elected leader waits for the bucket. It is bounded because unclean elections favor
    /// availability.
    private static let maxUncleanWait = Duration.seconds(20)

    private unowned let service: BucketService
    /// Listings that a consumer or election is waiting for. They take priority.
    private var urgent = Deque<TieredReplica>()
    private var background = Deque<TieredReplica>()
    private var running: Set<ObjectIdentifier> = []

    init(_ service: BucketService) { self.service = service }

    private var bucket: BucketClient { service.bucket }

    /// Queues a listing if the replica needs one. Called periodically by `BucketService`. An elected replica with
    /// records leads without its bucket check after `maxUncleanWait`; an empty one waits indefinitely.
    func visit(_ entry: TieredReplica) {
        let awaitsBucket = entry.role.epoch == nil && service.local.isAwaitingBucketCheck(entry.replica)
        entry.awaitsBucketSince = awaitsBucket && entry.hasRecords ? entry.awaitsBucketSince ?? service.now : nil
        if let since = entry.awaitsBucketSince, service.now - since > Listings.maxUncleanWait {
            entry.awaitsBucketSince = nil
            service.context.logger.warning(
                "bucket",
                message: """
                    timed out checking the bucket after an unclean election; leading without any records that \
                    exist only in tiered storage
                    """,
                fields: entry.logFields)
            restart(entry, initialState: nil) {}
        } else if !entry.requests.isEmpty || awaitsBucket {
            request(entry)
        } else if entry.role.isLeader || entry.remote.list != nil, entry.listExpiry <= service.now,
            entry.listTask.acquire(at: service.now)
        {
            // A follower that has served remote reads also lists again, because only that clears a reported gap.
            background.append(entry)
        }
    }

    /// Requests an urgent listing.
    func request(_ entry: TieredReplica) {
        guard !running.contains(ObjectIdentifier(entry)), !entry.isUrgent,
            entry.listTask.isTaken || entry.listTask.acquire(at: service.now)
        else {
            return
        }
        entry.isUrgent = true
        urgent.append(entry)
        startPending()
    }

    func startPending() {
        while running.count < bucket.concurrency, bucket.isReady(.list),
            let entry = urgent.popFirst() ?? background.popFirst()
        {
            entry.isUrgent = false
            // A replica may be in both queues.
            guard entry.listTask.isTaken, entry.isCurrent, running.insert(ObjectIdentifier(entry)).inserted else {
                continue
            }
            list(entry)
        }
    }

    private func list(_ entry: TieredReplica) {
        entry.unlisted = []
        let localStart = entry.log.localStartOffset
        let ownsBucket = service.ownership.state == .owned || service.ownership.isReadOnly
        let isTrusted = service.writers.trustPredicate
        bucket.list(entry.remote.directory.logs, for: entry.topic) { name, size -> Listed? in
            if let start = StartOffsetMarker(name) { return isTrusted(start.writer) ? .start(start) : nil }
            guard name.hasSuffix(".log"), size > 0, let object = ObjectName(name) else { return nil }
            return isTrusted(object.writer)
                ? .object(ObjectList.Object(object, size: size)) : object.writer.map { .foreign($0, end: object.end) }
        } completion: { [self] listed in
            guard let listed, entry.isCurrent else { return finish(entry) }
            // Objects without metadata are ignored so that they are uploaded again, which is possible only while their
            // records are still on disk.
            entry.incomplete = entry.incomplete.filter { $0.base >= entry.log.localStartOffset }
            let objects = listed.compactMap {
                if case .object(let object) = $0, !entry.incomplete.contains(object.name) { object } else { nil }
            }
            entry.startMarkers = listed.compactMap { if case .start(let marker) = $0 { marker } else { nil } }
            recordForeignWriters(in: listed, entry: entry)
            guard !entry.log.needsBucketCheck else { return resumeAfterObjects(objects, entry: entry) }
            matchAgainstLog(objects, entry: entry) { [self] objects in
                let log = entry.log
                let known = entry.shortObjects
                let isLeader = entry.role.isLeader
                service.context.runOnPool {
                    // An interrupted upload can leave a short object at the end. `TieredRetention` measures the others.
                    let latest = isLeader ? Array(objects.reversed().prefix(while: log.isShort)) : []
                    let short = known.intersection(objects).union(latest)
                    return (ObjectList(objects.filter { !short.contains($0) }), short)
                } completion: { [self] list, short in
                    entry.shortObjects = short
                    if entry.isCurrent { applyListing(list, below: localStart, ownsBucket: ownsBucket, entry: entry) }
                    finish(entry)
                }
            }
        }
    }

    private func recordForeignWriters(in listed: [Listed], entry: TieredReplica) {
        entry.foreignEnds = [:]
        for case .foreign(let writer, let end) in listed {
            entry.foreignEnds[writer] = max(entry.foreignEnds[writer] ?? end, end)
        }
        guard !entry.foreignEnds.isEmpty, !service.ownership.isReadOnly else { return }
        let patterns = entry.foreignEnds.keys.map { "\(entry.remote.directory.logs)*-\($0)*" }.sorted().prefix(10)
        service.context.logger.warning(
            "bucket", message: "ignoring objects written by a copy of this cluster",
            fields: entry.logFields + [("objects", patterns.joined(separator: " "))],
            atMostEvery: .seconds(60))
    }

    private func finish(_ entry: TieredReplica) {
        running.remove(ObjectIdentifier(entry))
        entry.listTask.release(next: service.now + .seconds(1))
        startPending()
    }

    /// Finds how much of each object matches this log. The whole object matches if the epoch at its last offset does;
    /// otherwise the epochs in its metadata are compared.
    private func matchAgainstLog(
        _ listed: [ObjectList.Object], entry: TieredReplica, completion: @escaping ([ObjectList.Object]) -> Void
    ) {
        let view = entry.log.view
        let epochs = entry.log.epochs
        var objects = listed
        var mismatched = objects.indices.filter { index in
            let name = objects[index].name
            return name.end > view.end || epochs.epoch(at: name.end + -1) ?? name.epoch != name.epoch
        }
        for index in mismatched { objects[index].usableEnd = objects[index].name.base }
        mismatched.removeAll { objects[$0].name.base >= view.end || objects[$0].name.end <= view.startOffset }
        func next() {
            guard let index = mismatched.popLast() else { return completion(objects) }
            let name = objects[index].name
            metadata(of: name, entry: entry) { metadata in
                let commonEnd = metadata.map {
                    epochs.commonPrefixEnd(with: $0.epochs, in: name.base..<min(name.end, view.end))
                }
                objects[index].usableEnd = commonEnd ?? name.base
                next()
            }
        }
        next()
    }

    /// Reports nil for missing or damaged metadata. A request error ends the listing without calling back.
    private func metadata(
        of name: ObjectName, entry: TieredReplica, completion: @escaping (RemoteSegmentMetadata?) -> Void
    ) {
        bucket.send(.get(entry.remote.directory.metadata(name)), for: entry.topic, expecting: [.notFound]) {
            try? RemoteSegmentMetadata(decoding: $0.body)
        } completion: { [self] result in
            if case .failure(let error) = result, error.kind != .notFound { return finish(entry) }
            completion(try? result.get())
        }
    }

    private func applyListing(_ listed: ObjectList, below localStart: Offset, ownsBucket: Bool, entry: TieredReplica) {
        let log = entry.log
        let now = service.now
        var list = listed
        for object in entry.unlisted { list.insert(object) }
        if entry.role.isLeader, ownsBucket, let marker = entry.startMarkers.last?.offset(in: log.epochs),
            marker > log.startOffset
        {
            service.local.advanceStart(of: entry.replica, to: min(marker, localStart))
        }
        let gaps = list.gaps(in: min(log.startOffset, localStart)..<localStart)
        entry.gaps = (ownsBucket ? gaps : []).map { gap in
            (gap, entry.gaps.first { $0.offsets.contains(gap.lowerBound) }?.since ?? now)
        }
        let newestGapAge = entry.gaps.map { now - $0.since }.min() ?? .zero
        entry.listExpiry =
            now
            + (gaps.isEmpty ? Listings.lifetime : min(max(newestGapAge, Listings.gapConfirmationDelay), .seconds(60)))
        let missing = entry.gaps.filter { now - $0.since >= Listings.gapConfirmationDelay }.map(\.offsets)
        if let first = missing.first {
            logGap(
                first,
                text: "records are missing from both local disk and the bucket: fetches of these offsets will fail",
                entry: entry)
        }
        entry.remote.state.withLock {
            $0.list = list
            $0.missing = missing
        }
        entry.retentionTask.next = now
        service.downloads.resume(entry)
    }

    private func logGap(_ gap: Range<Offset>, text: String, entry: TieredReplica) {
        let fields = [
            ("offsets", "\(gap.lowerBound)-\(gap.upperBound + -1)"), ("help", BucketError(.notFound).remedy),
        ]
        service.context.logger.error("bucket", message: text, fields: entry.logFields + fields)
    }

    // MARK: Empty replicas and unclean leaders

    /// Restarts a replica's log after the latest leader's last object, whose metadata has the epoch history.
    private func resumeAfterObjects(_ objects: [ObjectList.Object], entry: TieredReplica) {
        let partition = service.context.view.topic(entry.replica.topicId)?.image.partitions[entry.replica.id.partition]
        // An empty listing proves nothing if the bucket may be the wrong one.
        guard let epoch = partition?.leaderEpoch, partition?.leader == service.context.node.nodeId,
            service.ownership.isExpectedBucket, service.local.isAwaitingBucketCheck(entry.replica)
        else {
            return finish(entry)
        }
        guard entry.foreignEnds.isEmpty || entry.configuration.firstEpoch == 0 || !service.writers.isEmpty else {
            service.context.logger.warning(
                "bucket",
                message:
                    """
                    a restored topic has objects from unknown writers; repeat the restore with this release's \
                    martlet command
                    """,
                fields: entry.logFields, atMostEvery: .seconds(60))
            return finish(entry)
        }
        // Only the first leader of a partition can expect an empty listing.
        if objects.isEmpty, entry.startMarkers.isEmpty, !entry.hasRecords,
            epoch.rawValue > entry.configuration.firstEpoch
        {
            let since = entry.emptyListingSince ?? service.now
            entry.emptyListingSince = since
            guard service.now - since >= Listings.gapConfirmationDelay * 2 else { return finish(entry) }
        }
        let marker = entry.startMarkers.last ?? StartOffsetMarker(.zero, epoch: .none)
        let names = objects.map(\.name).filter { $0.epoch <= epoch }
        let last = names.max { ($0.epoch, $0.end) < ($1.epoch, $1.end) }
        if entry.hasRecords, !continuesLog(of: entry, upTo: last, objects: objects, marker: marker) {
            return restart(entry, initialState: nil) { self.finish(entry) }
        }
        guard let last, last.end > entry.log.startOffset, last.end > marker.offset || last.epoch > marker.epoch else {
            let start = max(marker.offset, entry.log.startOffset)
            return restart(
                entry, initialState: InitialLogState(startOffset: start, offset: start, epochs: LeaderEpochs())
            ) {
                self.finish(entry)
            }
        }
        findMetadata(in: names.sorted { ($0.epoch, $0.end) < ($1.epoch, $1.end) }[...], entry: entry) {
            [self] metadata, unreadable in
            var epochs = metadata?.epochs ?? LeaderEpochs()
            // Keep the offsets of these objects, whose metadata may become readable again. A name has the epoch of the
            // object's last batch, which is taken for the whole object.
            for name in unreadable.reversed() {
                epochs.truncate(to: name.base)
                epochs.recordIfNewer(name.epoch, at: name.base)
            }
            if let first = unreadable.last {
                logGap(
                    first.base..<last.end, text: "the metadata of the last objects is missing or damaged", entry: entry)
                // An unclean leader does not exchange its own records for unreadable ones.
                if entry.hasRecords, first.base < entry.log.endOffset {
                    return restart(entry, initialState: nil) { self.finish(entry) }
                }
            }
            // Older releases wrote no marker for a start offset at an object boundary.
            let firstBase = last.writer == nil ? names.map(\.base).min() ?? .zero : .zero
            let start = max(marker.offset(in: epochs), entry.log.startOffset, metadata?.logStart ?? .zero, firstBase)
            var initialState = InitialLogState(startOffset: start, offset: last.end, epochs: epochs)
            if let metadata, unreadable.isEmpty {
                initialState.missingMarkers = metadata.missingMarkers(after: last, leaderEpoch: epoch)
            }
            restart(entry, initialState: initialState) { self.finish(entry) }
        }
    }

    /// Searches backward from the last of `names` for readable metadata. Reports it, and the objects after it, latest
    /// first.
    private func findMetadata(
        in names: ArraySlice<ObjectName>, entry: TieredReplica, unreadable: [ObjectName] = [],
        completion: @escaping (RemoteSegmentMetadata?, _ unreadable: [ObjectName]) -> Void
    ) {
        let limit = unreadable.last?.base ?? Offset(.max)
        guard let index = names.lastIndex(where: { $0.base < limit }) else { return completion(nil, unreadable) }
        metadata(of: names[index], entry: entry) { [self] metadata in
            guard metadata == nil else { return completion(metadata, unreadable) }
            findMetadata(
                in: names[..<index], entry: entry, unreadable: unreadable + [names[index]], completion: completion)
        }
    }

    /// Whether an unclean leader can replace its local segments with the objects. The objects must extend beyond the
    /// local log, cover all of its offsets, and not come from an abandoned history.
    private func continuesLog(
        of entry: TieredReplica, upTo last: ObjectName?, objects: [ObjectList.Object], marker: StartOffsetMarker
    )
        -> Bool
    {
        let view = entry.log.view
        guard let last, last.end > view.end, last.epoch >= entry.log.epochs.epoch(at: view.end + -1) ?? .none else {
            return false
        }
        return ObjectList(objects).end(from: max(view.localStartOffset, marker.offset(in: entry.log.epochs)))
            >= view.end
    }

    /// Resets the log to `initialState` so that the replica can lead. If that is nil, the replica keeps its current
    /// log.
    private func restart(_ entry: TieredReplica, initialState: InitialLogState?, completion: @escaping () -> Void) {
        let local = service.local
        let replica = entry.replica
        let context = service.context
        context.run(on: local.work(in: replica.directory).logChanges) {
            Result { () throws(StorageError) in try local.resumeAfterTieredRecords(replica, beginning: initialState) }
        } completion: { result in
            if case .failure(let error) = result {
                context.logger.error(
                    "bucket", message: "cannot resume a log after its records in tiered storage",
                    fields: entry.logFields + [("reason", "\(error)")])
            } else if let initialState, initialState.offset > .zero, !replica.log.needsBucketCheck {
                let fields = [("start", "\(initialState.startOffset)"), ("end", "\(initialState.offset)")]
                context.logger.info(
                    "bucket", message: "resumed a log after its records in tiered storage",
                    fields: entry.logFields + fields)
            }
            context.replicas.reapplyImage()
            completion()
        }
    }
}
