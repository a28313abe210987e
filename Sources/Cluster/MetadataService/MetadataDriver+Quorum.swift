// Carries out the effects that `Quorum` returns: disk work in order, requests to other nodes, responses to theirs, and
// timers.
//
// The pool runs one job at a time, and a sync only if no other job waits, so that a truncation never overlaps a sync.
// `Quorum` itself holds back every message that relies on unfinished disk work.

import Basics
import Bytes
import Controller
import Environment
package import KafkaProtocol
import Log
package import Raft
import Records

/// Disk work of the quorum. `run` returns the metadata if it had to load them again.
struct QuorumJob: Sendable {
    var name: String
    var run: @Sendable () throws(StorageError) -> ReloadedMetadata?
}

extension MetadataDriver {
    /// Delay before a sync or write is tried again when the disk was full.
    private static let retryDelay: Duration = .milliseconds(200)

    // MARK: Inputs

    /// Starts this replica of the quorum.
    package func start() {
        snapshots.onWritten = { id, start, startEpoch in
            self.quorum.snapshotted(id, start: start, startEpoch: startEpoch)
        }
        warnIfConfiguredVotersIgnored()
        // The records in the log are visible when the quorum has committed them.
        pendingCommits.append(
            PendingCommit(
                committedAt: log.endOffset, image: controller.image,
                changedTopics: ChangedTopics(topics: [], everything: true),
                completion: nil))
        execute(quorum.start(now: loop.now))
    }

    /// Warns if `controller.quorum.voters` is ignored because the log has a different voter set. An operator who adds
    /// voters after a single node's first start would otherwise wait for them indefinitely.
    private func warnIfConfiguredVotersIgnored() {
        func text(_ voters: VoterSet) -> String { voters.voters.map(\.key.id.description).joined(separator: ",") }
        let configured = text(node.staticVoters)
        let known = text(quorum.voters)
        guard quorum.voters.isDynamic, !configured.isEmpty, configured != known else { return }
        logger.warning(
            "quorum", message: "controller.quorum.voters has no effect: the metadata log names other voters",
            fields: [("configured", configured), ("voters", known)])
    }

    /// Handles a request of another replica. `reply` runs once, with the result and the records that it carries.
    package func receive(_ request: QuorumRequest, reply: @escaping (QuorumResponse, RecordsField) -> Void) {
        guard !isClosed, failure == nil else {
            return reply(QuorumResponse(error: .other, epoch: epoch, leader: .none), .none)
        }
        let token = nextToken
        nextToken += 1
        replies[token] = reply
        execute(quorum.receive(request, token: token, now: loop.now))
    }

    /// Changes the voters. `completion` runs when the change is committed or, with `finishesWhenWritten`, written, and
    /// when it fails.
    func changeVoters(
        _ change: VoterChange, deadline: Instant, finishesWhenWritten: Bool = false,
        completion: @escaping (VoterChangeError?) -> Void
    ) {
        let token = nextToken
        nextToken += 1
        changeReplies[token] = completion
        execute(
            quorum.changeVoters(
                change, token: token, deadline: deadline, finishesWhenWritten: finishesWhenWritten, now: loop.now))
    }

    /// Resigns as the leader, if this replica is one.
    func resign() { execute(quorum.resign(now: loop.now)) }

    /// Time that a resigning leader waits for the other voters to learn of it.
    private static let resignationTimeout: Duration = .seconds(5)

    /// Resigns as the leader. `completion` runs when the other voters know, or after a timeout.
    package func resign(_ completion: @escaping () -> Void) {
        onResigned = completion
        _ = loop.schedule(at: loop.now + MetadataDriver.resignationTimeout) { self.finishResignation() }
        resign()
    }

    private func finishResignation() {
        let completion = onResigned
        onResigned = nil
        completion?()
    }

    // MARK: Effects

    /// Carries out effects. Records that are appended meanwhile, such as the first ones of a new leader, share one
    /// sync.
    func execute(_ effects: [Quorum.Effect], with payload: QuorumPayload = .none) {
        depth += 1
        for effect in effects where failure == nil { execute(effect, payload: payload) }
        if depth == 1 { reportControllerChange() }
        depth -= 1
        guard depth == 0 else { return }
        setTimer()
        runNext()
        if onResigned != nil, quorum.hasNotifiedVoters { finishResignation() }
    }

    private func reportControllerChange() {
        let leader = quorum.leader ?? .none
        guard leader != reportedLeader || isActive != reportedActive else { return }
        reportedLeader = leader
        reportedActive = isActive
        callbacks.controllerChanged(leader, isActive)
    }

    private func execute(_ effect: Quorum.Effect, payload: QuorumPayload) {
        switch effect {
        case .persist(let state):
            let store = store
            begin("quorum state") { () throws(StorageError) in
                try store.write(state)
                return nil
            }
        case .truncate(let offset): truncate(to: offset)
        case .storeSnapshotChunk(let id, let position): storeSnapshotChunk(id, position: position, payload: payload)
        case .install(let id): install(id)
        case .send(let request, let destination, let id): send(request, to: destination, id: id)
        case .respond(let response, let token): reply(token, response: response, records: .none)
        case .serve(let response, let offset, let token): serve(response, from: offset, token: token)
        case .serveSnapshotChunk(let fetch, let response, let token):
            serveSnapshotChunk(fetch, response: response, token: token)
        case .append: if case .batches(let batches) = payload { appendFetched(batches) }
        case .lead(let epoch, let granting): lead(epoch, granting: granting)
        case .stopLeading: stopLeading()
        case .appendVoters(let voters): append(voters)
        case .finishVoterChange(let error, let token): changeReplies.removeValue(forKey: token)?(error)
        case .commit(let offset): publishCommitted(upTo: offset)
        case .fault(let reason): fail(.malformed(path: store.directory, reason: reason))
        }
    }

    private func setTimer() {
        let deadline = isClosed ? .distantFuture : quorum.deadline
        guard deadline != timerAt || timer == nil else { return }
        if let timer { loop.cancel(timer) }
        timer = nil
        timerAt = deadline
        guard deadline < .distantFuture else { return }
        timer = loop.schedule(at: deadline) {
            self.timer = nil
            guard !self.isClosed, self.failure == nil else { return }
            self.execute(self.quorum.tick(now: max(self.loop.now, deadline)))
        }
    }

    // MARK: Following

    /// Writes batches from the leader. If the disk is full, the batches stay in memory, and nothing more is fetched
    /// until they are durable.
    private func appendFetched(_ batches: [RecordBatch]) {
        unwritten += batches
        writeFetched()
    }

    private func writeFetched() {
        var changed = ChangedTopics()
        let before = log.endOffset
        while let batch = unwritten.first, failure == nil {
            do {
                try store(batch)
            } catch {
                guard error.isOutOfResources else { return fail(error) }
                waitForSpace(error)
                break
            }
            unwritten.removeFirst()
            do {
                for (offset, voters) in try batch.voterSets() { quorum.votersRead(voters, at: offset) }
                changed.formUnion(self.changedTopics(by: try replay(batch)))
            } catch {
                return fail(
                    .malformed(path: store.directory, reason: "a batch at \(batch.header.baseOffset): \(error)"))
            }
        }
        guard log.endOffset > before else { return }
        pendingCommits.append(
            PendingCommit(committedAt: log.endOffset, image: controller.image, changedTopics: changed, completion: nil))
    }

    // MARK: Jobs

    func begin(_ name: String, run: @escaping @Sendable () throws(StorageError) -> ReloadedMetadata?) {
        jobs.append(QuorumJob(name: name, run: run))
    }

    func runNext() {
        guard !isBusy, failure == nil else { return }
        if let job = jobs.first { run(job) } else if !quorum.log.isDurable, unwritten.isEmpty { sync() }
    }

    private func run(_ job: QuorumJob) {
        isBusy = true
        let driver = Confined(self, to: loop)
        environment.pool.run {
            let result = Result(catching: job.run)
            driver.confinement.post { driver.value.finishWork(job, result: result) }
        }
    }

    private func finishWork(_ job: QuorumJob, result: Result<ReloadedMetadata?, StorageError>) {
        guard !isClosed else { return }
        isBusy = false
        switch result {
        case .success(let reloaded):
            lacksSpace = false
            jobs.removeFirst()
            if let reloaded { adopt(reloaded) }
            execute(quorum.workFinished(now: loop.now))
            publishCommitted(upTo: quorum.highWatermark)
        case .failure(let error) where error.isOutOfResources: waitForSpace(error)
        case .failure(let error):
            jobs = []
            logger.error(
                "metadata", message: "cannot write the metadata log or its files",
                fields: [("job", job.name), ("reason", "\(error)")])
            fail(error)
        }
    }

    /// Tries the disk work again until there is free space: the records are already applied, so they cannot be dropped.
    private func waitForSpace(_ error: StorageError) {
        if !lacksSpace {
            logger.warning(
                "metadata", message: "waits for free space on the disk of the metadata log",
                fields: [("reason", "\(error)")])
        }
        lacksSpace = true
        guard !isBusy else { return }
        isBusy = true
        _ = loop.schedule(at: loop.now + MetadataDriver.retryDelay) {
            self.isBusy = false
            guard !self.isClosed, self.failure == nil else { return }
            self.writeFetched()
            self.publishCommitted(upTo: self.quorum.highWatermark)
            self.runNext()
        }
    }

    private func sync() {
        isBusy = true
        let end = log.endOffset
        let log = log
        let driver = Confined(self, to: loop)
        environment.pool.run {
            let failure: StorageError?
            do throws(StorageError) {
                try log.sync()
                failure = nil
            } catch {
                failure = error
            }
            driver.confinement.post { driver.value.synced(upTo: end, failure: failure) }
        }
    }

    private func synced(upTo end: Offset, failure: StorageError?) {
        guard !isClosed else { return }
        isBusy = false
        guard let failure else {
            lacksSpace = false
            return execute(quorum.synced(upTo: end, now: loop.now))
        }
        if failure.isOutOfResources { waitForSpace(failure) } else { fail(failure) }
    }

    // MARK: Truncation and snapshots

    private func truncate(to offset: Offset) {
        unwritten = []
        failPendingCommits(behind: offset)
        let log = log
        let loader = loader
        let checkpoint = callbacks.checkpoint
        begin("truncation") { () throws(StorageError) in
            _ = try log.truncate(to: offset)
            try checkpoint()
            return try loader.reload(log)
        }
        logger.info(
            "metadata", message: "truncated the metadata log: the leader has other records",
            fields: [("offset", "\(offset)")])
    }

    private func storeSnapshotChunk(_ id: OffsetAndEpoch, position: Int, payload: QuorumPayload) {
        guard case .chunk(let bytes) = payload else { return }
        let store = store
        let copy = ByteSlice(bytes.array)
        begin("piece of a snapshot") { () throws(StorageError) in
            try store.writeChunk(copy, of: id, at: position)
            return nil
        }
    }

    private func install(_ id: OffsetAndEpoch) {
        unwritten = []
        failPendingCommits(behind: .none)
        let log = log
        let loader = loader
        let store = store
        let checkpoint = callbacks.checkpoint
        begin("snapshot") { () throws(StorageError) in
            try store.finishTransfer(of: id)
            try log.truncateFully(startingAt: id.end)
            try checkpoint()
            try store.removeSnapshots(below: id.end)
            return try loader.reload(log)
        }
        snapshots.installed(id)
        logger.info("metadata", message: "installs a snapshot from the leader", fields: [("end", "\(id.end)")])
    }

    /// Fails all decisions above `offset`, which this replica can no longer commit.
    private func failPendingCommits(behind offset: Offset) {
        let dropped = pendingCommits.filter { $0.committedAt > offset }
        pendingCommits.removeAll { $0.committedAt > offset }
        for entry in dropped { entry.completion?(.notController) }
    }

    private func adopt(_ reloaded: ReloadedMetadata) {
        let gaps = controller.featureGaps
        controller = Controller(image: reloaded.image, node: node, seed: environment.random.next())
        controller.featureGaps = gaps
        if log.endOffset == log.startOffset, log.startOffset > .zero {
            quorum.votersRead(reloaded.snapshotVoters, at: nil)
        }
        pendingCommits.append(
            PendingCommit(
                committedAt: log.endOffset, image: controller.image,
                changedTopics: ChangedTopics(topics: [], everything: true),
                completion: nil))
    }

    // MARK: Responses

    private func reply(_ token: UInt64, response: QuorumResponse, records: RecordsField) {
        replies.removeValue(forKey: token)?(response, records)
    }

    /// Reads the batches on the pool, since it may wait for the disk.
    private func serve(_ response: QuorumResponse, from offset: Offset, token: UInt64) {
        guard offset < log.endOffset else { return reply(token, response: response, records: .bytes(.empty)) }
        let log = log
        let maxBytes = senderInfo.maxFetchBytes
        let driver = Confined(self, to: loop)
        environment.pool.run {
            let read = try? log.read(from: offset, limit: log.endOffset, maxCount: maxBytes, wholeFirst: true)
            driver.confinement.post {
                guard let region = read?.region else {
                    return driver.value.reply(
                        token, response: QuorumResponse(error: .other, epoch: response.epoch, leader: response.leader),
                        records: .none)
                }
                driver.value.reply(token, response: response, records: .pieces([.file(region)]))
            }
        }
    }

    private func serveSnapshotChunk(_ fetch: QuorumRequest.FetchSnapshot, response: QuorumResponse, token: UInt64) {
        let store = store
        let maxBytes = min(senderInfo.maxSnapshotBytes, max(1, fetch.maxBytes))
        let driver = Confined(self, to: loop)
        environment.pool.run {
            // The checkpoint from formatting is no snapshot for followers: the first leader writes its records to the
            // log.
            let isSnapshot = fetch.snapshot.end > .zero
            let chunk =
                isSnapshot ? try? store.readChunk(of: fetch.snapshot, at: fetch.position, maxBytes: maxBytes) : nil
            driver.confinement.post {
                var response = response
                guard let chunk, chunk.bytes.count > 0 else {
                    response.error = chunk == nil ? .snapshotNotFound : .positionOutOfRange
                    return driver.value.reply(token, response: response, records: .bytes(.empty))
                }
                response.body = .snapshotChunk(
                    fetch.snapshot, position: fetch.position, count: chunk.bytes.count, size: chunk.size)
                driver.value.reply(token, response: response, records: .bytes(chunk.bytes))
            }
        }
    }
}

extension RecordBatch {
    /// Returns the voter sets in a control batch, with their offsets.
    func voterSets() throws -> [(offset: Offset, voters: VoterSet)] {
        guard header.isControl else { return [] }
        return try plainRecords().compactMap { offset, record in
            guard ControlType(key: record.key) == .voters, let value = record.value else { return nil }
            return (offset, VoterSet(try VotersRecord(decoding: ByteSlice(value), version: 0)))
        }
    }
}
