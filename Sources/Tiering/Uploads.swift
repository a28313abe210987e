// Copies the records of leaders to the bucket: a sealed segment at once, and what the active one has before it is as old as
// `martlet.remote.roll.ms`. An upload goes on where the bucket's records end.
//
// Order: the facts; the batches; a list that shows their size. Only then the object counts.
//
// Owner: the loop of the `BucketService`.

import Basics
import Bytes
import Channel
import ClusterImage
import Configuration
import Environment
import Log
import Metadata
import Monitoring
import Operations
import Replicas
import Replication
import Synchronization

final class Uploads {
    private static let runningMax = 4
    /// Then the object is given up, and a later one gets its records.
    private static let attemptsMax = 5

    /// A lower quota makes pauses between objects, so that none is in flight for hours.
    private static let rateMin = 1 << 20

    private struct Upload {
        let entry: TieredReplica
        let object: ObjectUpload
        /// When the end of the object was chosen.
        let chosenAt: Instant
        var attempts = 0
        /// Only the list is missing.
        var isWritten = false
        /// Listings that did not show the object.
        var missCount = 0
    }

    private unowned let service: BucketService
    private var due = Line<TieredReplica>()
    /// Uploads that have failed. They keep their names, so that they leave no facts behind.
    private var failed = Line<Upload>()
    private var runningCount = 0
    /// The pool checks one object at a time.
    private var isChecking = false
    private var pace = Pace()
    /// Set while the store accepts uploads that its listings do not show.
    private var unconfirmed: (since: Instant, last: Instant, backoff: Backoff, retryAt: Instant)?

    init(_ service: BucketService) { self.service = service }

    private var bucket: BucketLink { service.bucket }
    private var rate: Int { service.context.replicas.dynamicInt("remote.log.manager.copy.max.bytes.per.second") }

    func visit(_ entry: TieredReplica) {
        if dueOffsets(of: entry) != nil, service.writers.isReady(for: entry), entry.uploading.take(at: service.now) {
            due.append(entry)
        }
    }

    /// The records that should be uploaded now. Only committed records of transactions that have ended never change.
    private func dueOffsets(of entry: TieredReplica) -> Range<Offset>? {
        let (view, stable, now) = (entry.log.view, entry.replica.lastStableOffset, service.now)
        let list = entry.remote.list
        let (unreadable, flushEnd) = entry.remote.state.withLock { ($0.unreadable, $0.flush?.end ?? .none) }
        var first = list?.end(from: view.localStartOffset) ?? view.localStartOffset
        for damaged in unreadable where damaged.contains(first) { first = list?.end(from: damaged.upperBound) ?? first }
        let sealed = view.segments.dropLast().reversed().prefix { $0.base >= first }
        (entry.sizes.pendingSegments, entry.sizes.pendingBytes) = (sealed.count, sealed.reduce(0) { $0 + $1.sealedSize })
        if let list { entry.uploadedEnd = list.end(from: view.localStartOffset) }
        guard first < stable, entry.configuration.uploads else {
            (entry.pendingSince, entry.activeSince, entry.sizes.lateness) = (nil, nil, .zero)
            return nil
        }
        let (roll, since) = (Duration.milliseconds(entry.configuration.rollMilliseconds), entry.pendingSince ?? now)
        entry.pendingSince = since
        if stable > view.active.base, entry.activeSince?.base != view.active.base { entry.activeSince = (view.active.base, now) }
        entry.sizes.lateness = max(.zero, now - since - roll)
        guard let list else { return nil }
        var age = now - since
        if let leader = entry.replica.leader, first < leader.epochStart {
            // A former leader has got the record, soon after the last one in the bucket at the earliest.
            let last = list.object(holding: first + -1)?.name.time.milliseconds ?? 0
            age = max(age, .milliseconds(max(0, service.context.node.wallClock.milliseconds - last)))
        }
        let end = first < flushEnd || age >= roll - min(roll / 10, .seconds(300)) ? stable : sealedEnd(view, stable)
        return first < end ? first..<end : nil
    }

    /// The end of the last segment that lies wholly below `limit`.
    private func sealedEnd(_ view: PartitionLog.Published, _ limit: Offset) -> Offset {
        view.segments.last { $0.base <= limit }?.base ?? .zero
    }

    func begin() {
        // One upload at a time keeps a quota in each second.
        while runningCount < (rate < .max ? 1 : min(Uploads.runningMax, bucket.concurrency)), bucket.isReady(.write),
            bucket.isReady(.list),
            pace.next(at: rate) <= service.now, unconfirmed?.retryAt ?? service.now <= service.now,
            service.ownership.state == .own
        {
            if let upload = failed.next() {
                runningCount += 1
                send(upload)
                continue
            }
            guard !isChecking, let entry = due.next() else { return }
            guard entry.isCurrent, service.writers.isReady(for: entry), let offsets = dueOffsets(of: entry) else {
                entry.uploading.end(next: service.now)
                continue
            }
            check(offsets, of: entry)
        }
    }

    private func check(_ offsets: Range<Offset>, of entry: TieredReplica) {
        let (log, node, chosenAt) = (entry.log, service.context.node, service.now)
        let (pieceBytes, random) = (node.configuration.int("martlet.remote.piece.bytes"), node.environment.random.next())
        let writer = service.writers.id
        (isChecking, runningCount) = (true, runningCount + 1)
        service.context.runOnPool {
            Result { () throws(StorageError) in try log.nextObject(of: offsets, pieceBytes: pieceBytes, random: random) }
        } then: { [self] result in
            isChecking = false
            if case .failure(let error) = result, error != .closed {
                node.logger.error("bucket", "cannot read records for their upload", entry.fields + [("reason", "\(error)")])
            }
            // Followers of an older release would delete their copies of skipped records.
            if case .failure(.corrupt) = result, writer != nil { return skipDamage(in: offsets, of: entry) }
            guard var object = try? result.get() else { return finish(entry, after: .seconds(10)) }
            if let writer { object.name.sign(as: writer) }
            send(Upload(entry: entry, object: object, chosenAt: chosenAt))
            begin()
        }
    }

    /// The records behind a damaged batch still need their backup. All replicas keep the skipped ones on disk.
    private func skipDamage(in offsets: Range<Offset>, of entry: TieredReplica) {
        service.context.runOnPool({ [log = entry.log] in log.endOfDamage(in: offsets) }) { [self] end in
            entry.remote.state.withLock {
                $0.unreadable.append(offsets.lowerBound..<end)
                $0.unreadable.sort { $0.lowerBound < $1.lowerBound }
            }
            finish(entry, after: .zero)
        }
    }

    private func send(_ upload: Upload) {
        let (entry, object) = (upload.entry, upload.object)
        guard entry.isCurrent, object.name.end > entry.log.startOffset else { return finish(entry, after: .zero) }
        guard !upload.isWritten else { return confirm(upload) }
        let (log, folder, count) = (entry.log, entry.remote.folder, entry.role.truncationCount)
        let batches = BucketRequest.Upload(object.file, object.range, bytesPerSecond: max(rate, Uploads.rateMin)) {
            log.view.truncationCount == count
        }
        pace.record(object.range.count, at: service.now)
        var requests: [BucketRequest] = [
            .put(folder.facts(object.name), object.facts.encoded), .upload(folder.log(object.name), batches),
        ]
        // A topic that is deleted soon after its creation has no description yet.
        if entry.remote.state.withLock({ $0.flush?.end ?? .none > object.name.base }),
            let topic = service.context.view.image.topics[entry.replica.topicId]
        {
            let description = ClusterDescription(service).describe(topic).text
            requests.insert(.put("topics/\(entry.role.id)", ByteSlice(Array(description.utf8))), at: 0)
        }
        bucket.send(all: requests[...], for: entry.topic) { [self] isWritten in
            if isWritten { confirm(upload) } else { retry(upload) }
        }
    }

    private func confirm(_ upload: Upload) {
        let (entry, object) = (upload.entry, upload.object)
        bucket.list(entry.remote.folder.log(object.name), for: entry.topic, read: { $0.isEmpty ? $1 : nil }) { [self] sizes in
            guard sizes != [object.range.count] else { return accept(upload) }
            var upload = upload
            if sizes != nil {
                upload.missCount += 1
                pauseAfterMiss(of: entry)
            }
            // Some listings are late, so the object is looked for twice before it is sent again.
            upload.isWritten = sizes == nil || !upload.missCount.isMultiple(of: 2)
            retry(upload)
        }
    }

    private func pauseAfterMiss(of entry: TieredReplica) {
        let now = service.now
        var state = unconfirmed ?? (now, now, Backoff(from: bucket.delays.lowerBound, to: bucket.delays.upperBound), now)
        if state.retryAt <= now { state.retryAt = now + state.backoff.next() }
        state.last = now
        unconfirmed = state
        let error = BucketError(.unconfirmed)
        service.context.logger.warning(
            "bucket", "\(error.cause); retrying", entry.fields + [("help", error.remedy)], atMostEvery: .seconds(30))
    }

    var problem: (cause: String, remedy: String, age: Duration)? {
        guard let unconfirmed, service.now < unconfirmed.retryAt + .seconds(90) else { return nil }
        return (BucketError(.unconfirmed).cause, BucketError(.unconfirmed).remedy, unconfirmed.last - unconfirmed.since)
    }

    private func retry(_ upload: Upload) {
        var upload = upload
        if !upload.isWritten { upload.attempts += 1 }
        guard upload.attempts < Uploads.attemptsMax else {
            // The object may be there in spite of all.
            upload.entry.listExpiry = service.now
            return finish(upload.entry, after: .seconds(1))
        }
        // The next tick sends it again.
        runningCount -= 1
        failed.append(upload)
    }

    private func accept(_ upload: Upload) {
        let (entry, name) = (upload.entry, upload.object.name)
        let object = ObjectList.Object(name, size: upload.object.range.count)
        unconfirmed = nil
        entry.incomplete.remove(name)
        entry.remote.state.withLock { $0.list?.insert(object) }
        if entry.listing.isTaken { entry.unlisted.append(object) }
        if let active = entry.activeSince, name.end >= active.base {
            entry.pendingSince = name.end > active.base ? upload.chosenAt : active.since
            entry.activeSince?.since = entry.pendingSince ?? active.since
        }
        finish(entry, after: .zero)
    }

    private func finish(_ entry: TieredReplica, after delay: Duration) {
        runningCount -= 1
        entry.uploading.end(next: service.now + delay)
        if entry.isCurrent { visit(entry) }
        begin()
    }
}
