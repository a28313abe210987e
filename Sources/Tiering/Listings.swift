// Lists the objects of replicas: of each leader, of a follower when a consumer needs them, and of an empty replica before it leads.
//
// A hole between the log start offset and the disk is reported when two listings have shown it, and readers get an error there. It never
// moves the log start offset: the objects may come back, and would then be deleted.
//
// Owner: the loop of the `BucketService`.

import Basics
import ClusterImage
import Configuration
import Environment
import Log
import Operations
import Replicas
import Replication
import Synchronization

final class Listings {
    private enum Listed: Sendable {
        case object(ObjectList.Object)
        case start(StartMark)
        case foreign(WriterId, end: Offset)
    }

    /// The lists of some stores are late.
    private static let holeDelay = Duration.seconds(5)
    /// Then a leader finds what former ones have uploaded late.
    private static let lifetime = Duration.seconds(86_400)
    /// An unclean election puts availability first.
    private static let uncleanWaitMax = Duration.seconds(20)

    private unowned let service: BucketService
    /// Those that readers wait for come first.
    private var (urgent, others) = (Line<TieredReplica>(), Line<TieredReplica>())
    private var running: Set<ObjectIdentifier> = []

    init(_ service: BucketService) { self.service = service }

    private var bucket: BucketLink { service.bucket }

    func visit(_ entry: TieredReplica) {
        let awaitsBucket = entry.role.epoch == nil && service.local.awaitsBucket(entry.replica)
        entry.awaitsBucketSince = awaitsBucket && entry.hasRecords ? entry.awaitsBucketSince ?? service.now : nil
        if let since = entry.awaitsBucketSince, service.now - since > Listings.uncleanWaitMax {
            entry.awaitsBucketSince = nil
            service.context.logger.warning(
                "bucket", "an unclean leader starts without the records that only the bucket may have", entry.fields)
            restart(entry, nil) {}
        } else if !entry.orders.isEmpty || awaitsBucket {
            request(entry)
        } else if entry.role.leads, entry.listExpiry <= service.now, entry.listing.take(at: service.now) {
            others.append(entry)
        }
    }

    /// Somebody waits for the list.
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
        while running.count < bucket.concurrency, bucket.isReady(.list), let entry = urgent.next() ?? others.next() {
            entry.isUrgent = false
            // It may be in both lines.
            guard entry.listing.isTaken, entry.isCurrent, running.insert(ObjectIdentifier(entry)).inserted else { continue }
            list(entry)
        }
    }

    private func list(_ entry: TieredReplica) {
        entry.unlisted = []
        let localStart = entry.log.localStartOffset
        let isOwn = service.ownership.state == .own || service.ownership.isReadOnly
        let isTrusted = service.writers.filter
        bucket.list(entry.remote.folder.logs, for: entry.topic) { name, size -> Listed? in
            if let start = StartMark(name) { return isTrusted(start.writer) ? .start(start) : nil }
            guard name.hasSuffix(".log"), size > 0, let object = ObjectName(name) else { return nil }
            return isTrusted(object.writer)
                ? .object(ObjectList.Object(object, size: size)) : object.writer.map { .foreign($0, end: object.end) }
        } then: { [self] listed in
            guard let listed, entry.isCurrent else { return finish(entry) }
            // Ignoring an object causes another upload, which needs the local copy.
            entry.incomplete = entry.incomplete.filter { $0.base >= entry.log.localStartOffset }
            let objects = listed.compactMap {
                if case .object(let object) = $0, !entry.incomplete.contains(object.name) { object } else { nil }
            }
            entry.startMarks = listed.compactMap { if case .start(let mark) = $0 { mark } else { nil } }
            recordForeignWriters(in: listed, entry)
            guard !entry.log.isUnseen else { return beginBehind(objects, entry) }
            compare(objects, entry) { [self] objects in
                service.context.runOnPool({ ObjectList(objects) }) { [self] list in
                    if entry.isCurrent { accept(list, below: localStart, isOwn: isOwn, entry) }
                    finish(entry)
                }
            }
        }
    }

    private func recordForeignWriters(in listed: [Listed], _ entry: TieredReplica) {
        entry.foreignEnds = [:]
        for case .foreign(let writer, let end) in listed { entry.foreignEnds[writer] = max(entry.foreignEnds[writer] ?? end, end) }
        guard !entry.foreignEnds.isEmpty, !service.ownership.isReadOnly else { return }
        let patterns = entry.foreignEnds.keys.map { "\(entry.remote.folder.logs)*-\($0)*" }.sorted().prefix(10)
        service.context.logger.warning(
            "bucket", "ignoring objects that a copy of this cluster has written",
            entry.fields + [("objects", patterns.joined(separator: " "))],
            atMostEvery: .seconds(60))
    }

    private func finish(_ entry: TieredReplica) {
        running.remove(ObjectIdentifier(entry))
        entry.listing.end(next: service.now + .seconds(1))
        begin()
    }

    /// Finds out how far each object has the records of this log. The same epoch at its last offset says that all are; else its facts tell.
    private func compare(_ listed: [ObjectList.Object], _ entry: TieredReplica, then: @escaping ([ObjectList.Object]) -> Void) {
        let (view, epochs) = (entry.log.view, entry.log.epochs)
        var objects = listed
        var doubtful = objects.indices.filter { index in
            let name = objects[index].name
            return name.end > view.end || epochs.epoch(at: name.end + -1) ?? name.epoch != name.epoch
        }
        for index in doubtful { objects[index].usableEnd = objects[index].name.base }
        doubtful.removeAll { objects[$0].name.base >= view.end || objects[$0].name.end <= view.startOffset }
        func next() {
            guard let index = doubtful.popLast() else { return then(objects) }
            let name = objects[index].name
            facts(of: name, entry) { facts in
                let agreed = facts.map { epochs.agreement(with: $0.epochs, in: name.base..<min(name.end, view.end)) }
                objects[index].usableEnd = agreed ?? name.base
                next()
            }
        }
        next()
    }

    /// `then` gets nil if the facts are missing or damaged. It is not called if the bucket does not tell: the list has failed then.
    private func facts(of name: ObjectName, _ entry: TieredReplica, then: @escaping (ObjectFacts?) -> Void) {
        bucket.send(.get(entry.remote.folder.facts(name)), for: entry.topic, expecting: [.notFound]) {
            try? ObjectFacts(decoding: $0.body)
        } then: { [self] result in
            if case .failure(let error) = result, error.kind != .notFound { return finish(entry) }
            then(try? result.get())
        }
    }

    private func accept(_ listed: ObjectList, below localStart: Offset, isOwn: Bool, _ entry: TieredReplica) {
        let (log, now) = (entry.log, service.now)
        var list = listed
        for object in entry.unlisted { list.insert(object) }
        if entry.role.leads, isOwn, let mark = entry.startMarks.last?.offset(in: log.epochs), mark > log.startOffset {
            service.local.advanceStart(of: entry.replica, to: min(mark, localStart))
        }
        let holes = list.holes(in: min(log.startOffset, localStart)..<localStart)
        entry.holes = (isOwn ? holes : []).map { hole in
            (hole, entry.holes.first { $0.offsets.contains(hole.lowerBound) }?.since ?? now)
        }
        let newestHoleAge = entry.holes.map { now - $0.since }.min() ?? .zero
        entry.listExpiry = now + (holes.isEmpty ? Listings.lifetime : min(max(newestHoleAge, Listings.holeDelay), .seconds(60)))
        let missing = entry.holes.filter { now - $0.since >= Listings.holeDelay }.map(\.offsets)
        if let first = missing.first {
            report(first, "records are neither on the disk nor in the bucket: readers get an error there", entry)
        }
        entry.remote.state.withLock { ($0.list, $0.missing) = (list, missing) }
        entry.trimming.next = now
        service.downloads.resume(entry)
    }

    private func report(_ hole: Range<Offset>, _ text: String, _ entry: TieredReplica) {
        let fields = [("offsets", "\(hole.lowerBound)-\(hole.upperBound + -1)"), ("help", BucketError(.notFound).remedy)]
        service.context.logger.error("bucket", text, entry.fields + fields)
    }

    // MARK: Empty replicas and unclean leaders

    /// Lets a replica go on behind the last object of the latest leader, which has the history of all records before.
    private func beginBehind(_ objects: [ObjectList.Object], _ entry: TieredReplica) {
        let partition = service.context.view.topic(entry.replica.topicId)?.image.partitions[entry.replica.id.partition]
        // An empty list says nothing if it may be that of another bucket.
        guard let epoch = partition?.leaderEpoch, service.ownership.isRightBucket, service.local.awaitsBucket(entry.replica) else {
            return finish(entry)
        }
        guard entry.foreignEnds.isEmpty || entry.configuration.firstEpoch == 0 || !service.writers.isEmpty else {
            service.context.logger.warning(
                "bucket", "a restored topic has objects of unknown writers; repeat the restore with this release's martlet command",
                entry.fields, atMostEvery: .seconds(60))
            return finish(entry)
        }
        // Only the first leader of a partition can expect an empty listing.
        if objects.isEmpty, entry.startMarks.isEmpty, !entry.hasRecords, epoch.rawValue > entry.configuration.firstEpoch {
            let since = entry.emptyListingSince ?? service.now
            entry.emptyListingSince = since
            guard service.now - since >= Listings.holeDelay * 2 else { return finish(entry) }
        }
        let mark = entry.startMarks.last ?? StartMark(.zero, epoch: .none)
        let names = objects.map(\.name).filter { $0.epoch <= epoch }
        let last = names.max { ($0.epoch, $0.end) < ($1.epoch, $1.end) }
        if entry.hasRecords, !continuesLog(of: entry, upTo: last, objects, mark) {
            return restart(entry, nil) { self.finish(entry) }
        }
        guard let last, last.end > entry.log.startOffset, last.end > mark.offset || last.epoch > mark.epoch else {
            let start = max(mark.offset, entry.log.startOffset)
            return restart(entry, LogBeginning(startOffset: start, offset: start, epochs: LeaderEpochs())) { self.finish(entry) }
        }
        facts(of: last, entry) { [self] facts in
            guard let facts else { return beginBehind(objects.filter { $0.name != last }, entry) }
            // Older releases wrote no start mark where an object begins.
            let firstBase = last.writer == nil ? names.map(\.base).min() ?? .zero : .zero
            let start = max(mark.offset(in: facts.epochs), entry.log.startOffset, facts.logStart, firstBase)
            restart(entry, LogBeginning(startOffset: start, offset: last.end, epochs: facts.epochs)) { self.finish(entry) }
        }
    }

    /// Whether an unclean leader can replace its segments with the objects: they reach further, are not from an abandoned history, and have
    /// all offsets of those segments.
    private func continuesLog(of entry: TieredReplica, upTo last: ObjectName?, _ objects: [ObjectList.Object], _ mark: StartMark)
        -> Bool
    {
        let view = entry.log.view
        guard let last, last.end > view.end, last.epoch >= entry.log.epochs.epoch(at: view.end + -1) ?? .none else { return false }
        return ObjectList(objects).end(from: max(view.localStartOffset, mark.offset(in: entry.log.epochs))) >= view.end
    }

    /// Without a `beginning`, the replica leads with the log that it has.
    private func restart(_ entry: TieredReplica, _ beginning: LogBeginning?, then: @escaping () -> Void) {
        let (local, replica, context) = (service.local, entry.replica, service.context)
        context.runOnPool {
            Result { () throws(StorageError) in try local.beginBehindBucket(replica, beginning) }
        } then: { result in
            if case .failure(let error) = result {
                context.logger.error(
                    "bucket", "cannot begin a log behind its records in the bucket", entry.fields + [("reason", "\(error)")])
            } else if let beginning, beginning.offset > .zero, !replica.log.isUnseen {
                let fields = [("start", "\(beginning.startOffset)"), ("end", "\(beginning.offset)")]
                context.logger.info("bucket", "an empty log goes on behind its records in the bucket", entry.fields + fields)
            }
            context.replicas.reapplyImage()
            then()
        }
    }
}
