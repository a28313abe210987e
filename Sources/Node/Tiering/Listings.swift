// Lists a tiered replica's objects: for each leader, for a follower that serves remote reads, and for an empty replica
// before it leads.
//
// A gap between the log start offset and the local segments is reported once two listings have shown it, and consumers
// get an error there. It never moves the log start offset: the objects may come back, and would then be deleted.
//
// Owner: loop 0.

import Basics
import ClusterImage
import Configuration
import DataPath
import Environment
import Log
import Partitions
import ReplicaManagement
import Synchronization

final class Listings {
    private enum Listed: Sendable {
        case object(ObjectList.Object)
        case start(StartOffsetMarker)
        case foreign(WriterId, end: Offset)
    }

    /// Listings are eventually consistent in some stores.
    private static let holeDelay = Duration.seconds(5)
    /// A periodic listing finds late uploads by former leaders.
    private static let lifetime = Duration.seconds(86_400)
    /// An unclean election puts availability first.
    private static let maxUncleanWait = Duration.seconds(20)

    private unowned let service: BucketService
    /// Listings that a consumer or election waits for. They go first.
    private var urgent = Deque<TieredReplica>()
    private var others = Deque<TieredReplica>()
    private var running: Set<ObjectIdentifier> = []

    init(_ service: BucketService) { self.service = service }

    private var bucket: BucketClient { service.bucket }

    func visit(_ entry: TieredReplica) {
        let awaitsBucket = entry.role.epoch == nil && service.local.isAwaitingBucketCheck(entry.replica)
        entry.awaitsBucketSince = awaitsBucket && entry.hasRecords ? entry.awaitsBucketSince ?? service.now : nil
        if let since = entry.awaitsBucketSince, service.now - since > Listings.maxUncleanWait {
            entry.awaitsBucketSince = nil
            service.context.logger.warning(
                "bucket", message: "an unclean leader starts without the records that only the bucket may have",
                fields: entry.fields)
            restart(entry, beginning: nil) {}
        } else if !entry.requests.isEmpty || awaitsBucket {
            request(entry)
        } else if entry.role.isLeader, entry.listExpiry <= service.now, entry.listing.take(at: service.now) {
            others.append(entry)
        }
    }

    /// Requests an urgent listing.
    func request(_ entry: TieredReplica) {
        guard !running.contains(ObjectIdentifier(entry)), !entry.isUrgent,
            entry.listing.isTaken || entry.listing.take(at: service.now)
        else {
            return
        }
        entry.isUrgent = true
        urgent.append(entry)
        begin()
    }

    func begin() {
        while running.count < bucket.concurrency, bucket.isReady(.list),
            let entry = urgent.popFirst() ?? others.popFirst()
        {
            entry.isUrgent = false
            // A replica may be in both queues.
            guard entry.listing.isTaken, entry.isCurrent, running.insert(ObjectIdentifier(entry)).inserted else {
                continue
            }
            list(entry)
        }
    }

    private func list(_ entry: TieredReplica) {
        entry.unlisted = []
        let localStart = entry.log.localStartOffset
        let isOwn = service.ownership.state == .own || service.ownership.isReadOnly
        let isTrusted = service.writers.filter
        bucket.list(entry.remote.directory.logs, for: entry.topic) { name, size -> Listed? in
            if let start = StartOffsetMarker(name) { return isTrusted(start.writer) ? .start(start) : nil }
            guard name.hasSuffix(".log"), size > 0, let object = ObjectName(name) else { return nil }
            return isTrusted(object.writer)
                ? .object(ObjectList.Object(object, size: size)) : object.writer.map { .foreign($0, end: object.end) }
        } completion: { [self] listed in
            guard let listed, entry.isCurrent else { return finish(entry) }
            // Ignoring an object causes another upload, which needs the local copy.
            entry.incomplete = entry.incomplete.filter { $0.base >= entry.log.localStartOffset }
            let objects = listed.compactMap {
                if case .object(let object) = $0, !entry.incomplete.contains(object.name) { object } else { nil }
            }
            entry.startMarks = listed.compactMap { if case .start(let mark) = $0 { mark } else { nil } }
            recordForeignWriters(in: listed, entry: entry)
            guard !entry.log.needsBucketCheck else { return resumeAfterObjects(objects, entry: entry) }
            compare(objects, entry: entry) { [self] objects in
                service.context.runOnPool({ ObjectList(objects) }) { [self] list in
                    if entry.isCurrent { accept(list, below: localStart, isOwn: isOwn, entry: entry) }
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
            "bucket", message: "ignoring objects that a copy of this cluster has written",
            fields: entry.fields + [("objects", patterns.joined(separator: " "))],
            atMostEvery: .seconds(60))
    }

    private func finish(_ entry: TieredReplica) {
        running.remove(ObjectIdentifier(entry))
        entry.listing.end(next: service.now + .seconds(1))
        begin()
    }

    /// Finds how much of each object matches this log. All of it does if the epoch at its last offset matches;
    /// otherwise its metadata decides.
    private func compare(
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
                let agreed = metadata.map {
                    epochs.commonPrefixEnd(with: $0.epochs, in: name.base..<min(name.end, view.end))
                }
                objects[index].usableEnd = agreed ?? name.base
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

    private func accept(_ listed: ObjectList, below localStart: Offset, isOwn: Bool, entry: TieredReplica) {
        let log = entry.log
        let now = service.now
        var list = listed
        for object in entry.unlisted { list.insert(object) }
        if entry.role.isLeader, isOwn, let mark = entry.startMarks.last?.offset(in: log.epochs), mark > log.startOffset
        {
            service.local.advanceStart(of: entry.replica, to: min(mark, localStart))
        }
        let holes = list.gaps(in: min(log.startOffset, localStart)..<localStart)
        entry.holes = (isOwn ? holes : []).map { hole in
            (hole, entry.holes.first { $0.offsets.contains(hole.lowerBound) }?.since ?? now)
        }
        let newestHoleAge = entry.holes.map { now - $0.since }.min() ?? .zero
        entry.listExpiry =
            now + (holes.isEmpty ? Listings.lifetime : min(max(newestHoleAge, Listings.holeDelay), .seconds(60)))
        let missing = entry.holes.filter { now - $0.since >= Listings.holeDelay }.map(\.offsets)
        if let first = missing.first {
            report(
                first, text: "records are neither on the disk nor in the bucket: readers get an error there",
                entry: entry)
        }
        entry.remote.state.withLock {
            $0.list = list
            $0.missing = missing
        }
        entry.trimming.next = now
        service.downloads.resume(entry)
    }

    private func report(_ hole: Range<Offset>, text: String, entry: TieredReplica) {
        let fields = [
            ("offsets", "\(hole.lowerBound)-\(hole.upperBound + -1)"), ("help", BucketError(.notFound).remedy),
        ]
        service.context.logger.error("bucket", message: text, fields: entry.fields + fields)
    }

    // MARK: Empty replicas and unclean leaders

    /// Restarts a replica's log after the latest leader's last object, whose metadata has the epoch history.
    private func resumeAfterObjects(_ objects: [ObjectList.Object], entry: TieredReplica) {
        let partition = service.context.view.topic(entry.replica.topicId)?.image.partitions[entry.replica.id.partition]
        // An empty listing proves nothing if the bucket may be the wrong one.
        guard let epoch = partition?.leaderEpoch, service.ownership.isRightBucket,
            service.local.isAwaitingBucketCheck(entry.replica)
        else {
            return finish(entry)
        }
        guard entry.foreignEnds.isEmpty || entry.configuration.firstEpoch == 0 || !service.writers.isEmpty else {
            service.context.logger.warning(
                "bucket",
                message:
                    "a restored topic has objects of unknown writers; repeat the restore with this release's martlet command",
                fields: entry.fields, atMostEvery: .seconds(60))
            return finish(entry)
        }
        // Only the first leader of a partition can expect an empty listing.
        if objects.isEmpty, entry.startMarks.isEmpty, !entry.hasRecords, epoch.rawValue > entry.configuration.firstEpoch
        {
            let since = entry.emptyListingSince ?? service.now
            entry.emptyListingSince = since
            guard service.now - since >= Listings.holeDelay * 2 else { return finish(entry) }
        }
        let mark = entry.startMarks.last ?? StartOffsetMarker(.zero, epoch: .none)
        let names = objects.map(\.name).filter { $0.epoch <= epoch }
        let last = names.max { ($0.epoch, $0.end) < ($1.epoch, $1.end) }
        if entry.hasRecords, !continuesLog(of: entry, upTo: last, objects: objects, mark: mark) {
            return restart(entry, beginning: nil) { self.finish(entry) }
        }
        guard let last, last.end > entry.log.startOffset, last.end > mark.offset || last.epoch > mark.epoch else {
            let start = max(mark.offset, entry.log.startOffset)
            return restart(entry, beginning: InitialLogState(startOffset: start, offset: start, epochs: LeaderEpochs()))
            {
                self.finish(entry)
            }
        }
        metadata(of: last, entry: entry) { [self] metadata in
            guard let metadata else { return resumeAfterObjects(objects.filter { $0.name != last }, entry: entry) }
            // Older releases wrote no start mark where an object begins.
            let firstBase = last.writer == nil ? names.map(\.base).min() ?? .zero : .zero
            let start = max(mark.offset(in: metadata.epochs), entry.log.startOffset, metadata.logStart, firstBase)
            restart(entry, beginning: InitialLogState(startOffset: start, offset: last.end, epochs: metadata.epochs)) {
                self.finish(entry)
            }
        }
    }

    /// Whether an unclean leader can replace its segments with the objects: they reach further, are not from an
    /// abandoned history, and have all offsets of those segments.
    private func continuesLog(
        of entry: TieredReplica, upTo last: ObjectName?, objects: [ObjectList.Object], mark: StartOffsetMarker
    )
        -> Bool
    {
        let view = entry.log.view
        guard let last, last.end > view.end, last.epoch >= entry.log.epochs.epoch(at: view.end + -1) ?? .none else {
            return false
        }
        return ObjectList(objects).end(from: max(view.localStartOffset, mark.offset(in: entry.log.epochs))) >= view.end
    }

    /// Without a `beginning`, the replica leads with the log that it has.
    private func restart(_ entry: TieredReplica, beginning: InitialLogState?, completion: @escaping () -> Void) {
        let local = service.local
        let replica = entry.replica
        let context = service.context
        context.runOnPool {
            Result { () throws(StorageError) in try local.resumeAfterTieredRecords(replica, beginning: beginning) }
        } completion: { result in
            if case .failure(let error) = result {
                context.logger.error(
                    "bucket", message: "cannot begin a log behind its records in the bucket",
                    fields: entry.fields + [("reason", "\(error)")])
            } else if let beginning, beginning.offset > .zero, !replica.log.needsBucketCheck {
                let fields = [("start", "\(beginning.startOffset)"), ("end", "\(beginning.offset)")]
                context.logger.info(
                    "bucket", message: "an empty log goes on behind its records in the bucket",
                    fields: entry.fields + fields)
            }
            context.replicas.reapplyImage()
            completion()
        }
    }
}
