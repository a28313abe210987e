// Lists the objects of replicas: of each leader, of a follower when a consumer needs them, and of an empty replica before it leads.
//
// A hole between the log start offset and the disk counts when two lists of the cluster's own bucket have had it. If the oldest records are
// gone, the log starts behind them. Any other hole is reported, and readers get an error there.
//
// Owner: the loop of the `BucketService`.

import Basics
import ClusterImage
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
    }

    /// The lists of some stores are late.
    private static let holeDelay = Duration.seconds(5)
    /// Then a leader finds what former ones have uploaded late.
    private static let lifetime = Duration.seconds(86_400)

    private unowned let service: BucketService
    /// Those that readers wait for come first.
    private var (urgent, others) = (Line<TieredReplica>(), Line<TieredReplica>())
    private var running: Set<ObjectIdentifier> = []

    init(_ service: BucketService) { self.service = service }

    private var bucket: BucketLink { service.bucket }

    func visit(_ entry: TieredReplica) {
        if !entry.orders.isEmpty || entry.role.epoch == nil && service.local.awaitsBucket(entry.replica) {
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
        let (localStart, isOwn) = (entry.log.localStartOffset, service.ownership.state == .own)
        bucket.list(entry.remote.folder.logs, for: entry.topic) { name, size -> Listed? in
            if let start = StartMark(name) { return .start(start) }
            return name.hasSuffix(".log") && size > 0 ? ObjectName(name).map { .object(ObjectList.Object($0, size: size)) } : nil
        } then: { [self] listed in
            guard let listed, entry.isCurrent else { return finish(entry) }
            let objects = listed.compactMap { if case .object(let object) = $0 { object } else { nil } }
            entry.startMarks = listed.compactMap { if case .start(let mark) = $0 { mark } else { nil } }
            guard !entry.log.isUnseen else { return beginBehind(objects, entry) }
            compare(objects, entry) { [self] objects in
                service.context.runOnPool({ ObjectList(objects) }) { [self] list in
                    if entry.isCurrent { accept(list, below: localStart, isOwn: isOwn, entry) }
                    finish(entry)
                }
            }
        }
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
        var holes = list.holes(in: min(log.startOffset, localStart)..<localStart)
        entry.holeSince = holes.isEmpty || !isOwn ? nil : entry.holeSince ?? now
        let isCertain = entry.holeSince.map { now - $0 >= Listings.holeDelay } ?? false
        entry.listExpiry = now + (holes.isEmpty ? Listings.lifetime : Listings.holeDelay * (isCertain ? 12 : 1))
        if isCertain, let first = holes.first, first.lowerBound <= log.startOffset {
            holes.removeFirst()
            if entry.role.leads {
                report(first, "the oldest records are not in the bucket any more: the log starts behind them", entry)
                service.local.advanceStart(of: entry.replica, to: first.upperBound)
            }
        }
        let missing = isCertain ? holes : []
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

    // MARK: Empty replicas

    /// Lets an empty replica go on behind the last object of the latest leader, which has the history of all records before.
    private func beginBehind(_ objects: [ObjectList.Object], _ entry: TieredReplica) {
        let partition = service.context.view.topic(entry.replica.topicId)?.image.partitions[entry.replica.id.partition]
        // An empty list says nothing if it may be that of another bucket.
        guard let epoch = partition?.leaderEpoch, service.ownership.isRightBucket, service.local.awaitsBucket(entry.replica) else {
            return finish(entry)
        }
        let mark = entry.startMarks.last ?? StartMark(.zero, epoch: .none)
        let names = objects.map(\.name).filter { $0.epoch <= epoch }
        guard let last = names.max(by: { ($0.epoch, $0.end) < ($1.epoch, $1.end) }), last.end > entry.log.startOffset,
            last.end > mark.offset || last.epoch > mark.epoch
        else {
            let start = max(mark.offset, entry.log.startOffset)
            return restart(entry, LogBeginning(startOffset: start, offset: start, epochs: LeaderEpochs()))
        }
        facts(of: last, entry) { [self] facts in
            guard let facts else { return beginBehind(objects.filter { $0.name != last }, entry) }
            let start = max(mark.offset(in: facts.epochs), entry.log.startOffset, facts.logStart, names.map(\.base).min() ?? .zero)
            restart(entry, LogBeginning(startOffset: start, offset: last.end, epochs: facts.epochs))
        }
    }

    private func restart(_ entry: TieredReplica, _ beginning: LogBeginning) {
        let (local, replica, context) = (service.local, entry.replica, service.context)
        context.runOnPool {
            Result { () throws(StorageError) in try local.beginBehindBucket(replica, beginning) }
        } then: { [self] result in
            if case .failure(let error) = result {
                context.logger.error(
                    "bucket", "cannot begin a log behind its records in the bucket", entry.fields + [("reason", "\(error)")])
            } else if beginning.offset > .zero, !replica.log.isUnseen {
                let fields = [("start", "\(beginning.startOffset)"), ("end", "\(beginning.offset)")]
                context.logger.info("bucket", "an empty log goes on behind its records in the bucket", entry.fields + fields)
            }
            context.replicas.reapplyImage()
            finish(entry)
        }
    }
}
