// Simulates the Raft state machines of one to seven voters and some observers. The network drops, duplicates, delays
// and reorders messages, and disks lose unsynced data. A minority of the voters also loses its disk, its quorum state
// or the end of its log. Invariants:
//
// - I1: Committed entries are permanent and identical everywhere.
// - I2: Logs that agree on an entry agree on all earlier ones.
// - I3: An epoch has one leader.
// - I4: A high watermark never decreases.
// - An isolated replica does not raise its epoch (KIP-996), and soon resigns if it leads (KIP-595).
// - A fetch offset covers only synced entries, because the leader commits based on it (KIP-595).

package import Basics
import Raft

package struct QuorumScenario {
    package struct Faults {
        package var lossPercent = 0
        package var duplicatePercent = 0
        package var maxDelay: Duration = .milliseconds(20)
        package var maxSync: Duration = .milliseconds(30)
        package var kills = false
        package var partitions = false
        package var changes = false
        package var snapshots = false
        /// Cannot be combined with `changes`, which could turn the affected voters into a majority.
        package var diskLoss = false

        package init() {}
    }

    private enum Event {
        case wake(Int, incarnation: Int)
        case diskWorkDone(Int, incarnation: Int)
        case synced(Int, incarnation: Int, round: Int, count: Int)
        case request(QuorumRequest, from: Int, incarnation: Int, to: Int, id: UInt64)
        case response(QuorumResponse, [QuorumEntry], VoterSet?, to: Int, incarnation: Int, id: UInt64)
        case timeout(Int, incarnation: Int, id: UInt64)
        case propose
        case injectFault
        case restart(Int)
        case loseDisk(Int)
        case killDuringVote(Int, incarnation: Int)
    }

    private struct PendingRequest {
        var from: Int
        var incarnation: Int
        var id: UInt64
        var by: Int
    }

    private struct Timed {
        var at: Instant
        var event: Event
    }

    private(set) var replicas: [QuorumReplica]
    package private(set) var now = Instant(nanoseconds: 1)
    private(set) var committed: [QuorumEntry] = []
    package var committedCount: Int { committed.count }
    package private(set) var violations: [String] = []
    /// One line per notable event.
    package private(set) var trace: [String] = []
    package private(set) var eventCount = 0
    package private(set) var elections = 0
    package private(set) var changesDone = 0
    package private(set) var installs = 0
    package private(set) var truncations = 0
    package private(set) var diskLosses = 0
    private var votersAt: [VoterSet] = []
    private var leaders: [LeaderEpoch: NodeId] = [:]
    private var events: [Timed] = []
    private var pending: [UInt64: PendingRequest] = [:]
    private var completed: Set<UInt64> = []
    private var nextToken: UInt64 = 1
    private var nextValue: UInt64 = 1
    private var cut: Set<Int> = []
    /// Replicas that are cut off from all others, and since when.
    private var aloneSince: [Int: Instant] = [:]
    private var oneWay: (from: Int, to: Int)?
    private var random: SeededRandom
    private var faults: Faults
    private let settings: QuorumSettings
    private let firstVoters: VoterSet

    /// In a static quorum, the voter set has no directory IDs.
    package init(seed: UInt64, voters voterCount: Int, observers: Int, faults: Faults, isStatic: Bool = false) {
        Assertions.enable()
        random = SeededRandom(seed: seed)
        self.faults = faults
        var settings = QuorumSettings()
        settings.bootstrapCount = voterCount
        self.settings = settings
        let keys = (1...(voterCount + observers)).map {
            ReplicaKey(id: NodeId(Int32($0)), directory: Uuid(high: 7, low: UInt64($0)))
        }
        let voters = VoterSet(keys.prefix(voterCount).map { Voter(key: isStatic ? ReplicaKey(id: $0.id) : $0) })
        firstVoters = voters
        replicas = keys.map { QuorumReplica(key: $0, voters: voters) }
        for index in replicas.indices {
            if faults.kills, chance(30) {
                after(randomDelay(.seconds(10)), event: .restart(index))
            } else {
                start(index)
            }
        }
        after(.milliseconds(100), event: .propose)
        after(.milliseconds(500), event: .injectFault)
    }

    private mutating func addTrace(_ text: String) { trace.append("\(now.nanoseconds / 1000) \(text)") }

    package mutating func recordViolation(_ text: String) {
        addTrace("VIOLATION \(text)")
        violations.append(text)
    }

    // MARK: Time

    private mutating func after(_ delay: Duration, event: Event) {
        let timed = Timed(at: now + delay, event: event)
        var low = 0
        var high = events.count
        while low < high {
            let middle = (low + high) / 2
            // The earliest is last.
            if events[middle].at > timed.at { low = middle + 1 } else { high = middle }
        }
        events.insert(timed, at: low)
    }

    private mutating func chance(_ percent: Int) -> Bool { Int.random(in: 0..<100, using: &random) < percent }

    private mutating func randomDelay(_ most: Duration) -> Duration {
        .nanoseconds(Int64.random(in: 1...max(most.wholeNanoseconds, 1), using: &random))
    }

    package mutating func run(for duration: Duration) {
        let end = now + duration
        while violations.isEmpty, let first = events.last, first.at <= end {
            events.removeLast()
            now = first.at
            eventCount += 1
            handle(first.event)
        }
        now = max(now, end)
    }

    /// Ends all faults; nobody stays down or cut off.
    package mutating func heal() {
        faults = Faults()
        addTrace("HEAL")
        cut = []
        oneWay = nil
        aloneSince = [:]
        for index in replicas.indices where replicas[index].quorum == nil { start(index) }
    }

    // MARK: Events

    private mutating func handle(_ event: Event) {
        switch event {
        case .wake(let index, let incarnation):
            step(index, incarnation: incarnation) { quorum, now in quorum.tick(now: now) }
        case .diskWorkDone(let index, let incarnation): diskWorkDone(index, incarnation: incarnation)
        case .synced(let index, let incarnation, let round, let count):
            if replicas[index].syncRound == round { synced(index, incarnation: incarnation, count: count) }
        case .request(let request, let from, let incarnation, let to, let id):
            guard isConnected(from, to: to), replicas[to].quorum != nil else { return }
            let token = nextToken
            nextToken += 1
            pending[token] = PendingRequest(from: from, incarnation: incarnation, id: id, by: to)
            step(to, incarnation: replicas[to].incarnation) { quorum, now in
                quorum.receive(request, token: token, now: now)
            }
        case .response(let response, let entries, let voters, let to, let incarnation, let id):
            guard completed.insert(UInt64(to) << 48 | UInt64(incarnation) << 32 | id).inserted else { return }
            step(to, incarnation: incarnation, entries: entries, voters: voters) { quorum, now in
                quorum.receive(response, to: id, now: now)
            }
        case .timeout(let index, let incarnation, let id):
            guard completed.insert(UInt64(index) << 48 | UInt64(incarnation) << 32 | id).inserted else { return }
            step(index, incarnation: incarnation) { quorum, now in quorum.requestFailed(id, now: now) }
        case .propose: propose()
        case .injectFault: injectFault()
        case .restart(let index): if replicas[index].quorum == nil { start(index) }
        case .loseDisk(let index): loseDisk(index)
        case .killDuringVote(let index, let incarnation):
            if replicas[index].incarnation == incarnation { killDuringVote(index) }
        }
    }

    private mutating func start(_ index: Int) {
        addTrace("START \(replicas[index].key.id)")
        replicas[index].start(settings, seed: random.next())
        step(index, incarnation: replicas[index].incarnation) { quorum, now in quorum.start(now: now) }
    }

    private mutating func step(
        _ index: Int, incarnation: Int, entries: [QuorumEntry] = [], voters: VoterSet? = nil,
        body: (inout Quorum, Instant) -> [Quorum.Effect]
    ) {
        guard replicas[index].incarnation == incarnation, var quorum = replicas[index].quorum else { return }
        let before = quorum.highWatermark
        let epoch = quorum.epoch
        let effects = body(&quorum, now)
        if quorum.highWatermark < before { recordViolation("I4 the high watermark of \(index) fell") }
        checkAlone(index, quorum: quorum, epoch: epoch)
        replicas[index].quorum = quorum
        for effect in effects { perform(effect, index: index, entries: entries, voters: voters) }
        wake(index)
    }

    private mutating func wake(_ index: Int) {
        guard let deadline = replicas[index].quorum?.deadline, deadline < .distantFuture else { return }
        let at = max(deadline, now + .microseconds(1))
        if let planned = replicas[index].wake, planned <= at, planned > now { return }
        replicas[index].wake = at
        after(at - now, event: .wake(index, incarnation: replicas[index].incarnation))
    }

    // MARK: Effects

    private mutating func perform(_ effect: Quorum.Effect, index: Int, entries: [QuorumEntry], voters: VoterSet?) {
        let incarnation = replicas[index].incarnation
        switch effect {
        case .persist, .truncate, .storeSnapshotChunk, .install:
            if case .install = effect { snapshotVoters[index] = voters }
            if case .persist = effect, faults.kills, chance(5) {
                after(randomDelay(faults.maxSync), event: .killDuringVote(index, incarnation: incarnation))
            }
            // Let a voter forget a vote that it has just granted.
            if case .persist(let state) = effect, state.vote != nil, faults.diskLoss, chance(15) {
                after(faults.maxSync + randomDelay(faults.maxDelay), event: .loseDisk(index))
            }
            replicas[index].pendingDiskEffects.append(effect)
            guard replicas[index].pendingDiskEffects.count == 1 else { return }
            after(randomDelay(faults.maxSync), event: .diskWorkDone(index, incarnation: incarnation))
        case .send(let request, let destination, let id):
            checkFetchOffset(request, index: index)
            send(request, destination: destination, id: id, from: index)
        case .respond(let response, let token): reply(response, entries: [], voters: nil, token: token)
        case .serve(var response, let from, let token):
            // Serve few entries, so that a follower may have earlier leaders' entries without any of this leader's.
            let found = replicas[index].batches(from: from, count: Int.random(in: 1...5, using: &random))
            guard case .entries(_, let mark) = response.body else { return }
            let replica = replicas[index]
            response.body = .entries(found.map { replica.batch(at: $0) }, highWatermark: mark)
            reply(response, entries: found.map { replica.entries[$0] }, voters: nil, token: token)
        case .serveSnapshotChunk(let fetch, let response, let token):
            servePiece(fetch, response: response, token: token, index: index)
        case .append:
            for entry in entries {
                let end = replicas[index].end
                if let voters = entry.voters { replicas[index].quorum?.votersRead(voters, at: end) }
                replicas[index].entries.append(entry)
            }
            sync(index)
        case .lead(let epoch, _): lead(epoch, index: index)
        case .stopLeading: replicas[index].isLeading = false
        case .appendVoters(let voters):
            addTrace("\(replicas[index].key.id) proposes the voters \(voters.voters.map { "\($0.key.id)" })")
            append(QuorumEntry(epoch: replicas[index].quorum?.epoch ?? .none, value: 0, voters: voters), index: index)
        case .finishVoterChange(let error, _): if error == nil { changesDone += 1 }
        case .commit(let offset): commit(offset, index: index)
        case .fault(let reason): recordViolation("replica \(index): \(reason)")
        }
    }

    private var snapshotVoters: [Int: VoterSet] = [:]

    private mutating func diskWorkDone(_ index: Int, incarnation: Int) {
        guard replicas[index].incarnation == incarnation, replicas[index].quorum != nil else { return }
        switch replicas[index].pendingDiskEffects.removeFirst() {
        case .persist(let state): replicas[index].state = state
        case .truncate(let offset):
            truncations += 1
            addTrace("\(replicas[index].key.id) cuts its log at \(offset)")
            replicas[index].truncate(to: offset)
        case .install(let id):
            installs += 1
            addTrace("\(replicas[index].key.id) takes the snapshot at \(id.end)")
            replicas[index].install(id, voters: snapshotVoters[index] ?? firstVoters)
        default: break
        }
        if !replicas[index].pendingDiskEffects.isEmpty {
            after(randomDelay(faults.maxSync), event: .diskWorkDone(index, incarnation: incarnation))
        }
        step(index, incarnation: incarnation) { quorum, now in quorum.diskOperationFinished(now: now) }
    }

    private mutating func sync(_ index: Int) {
        guard !replicas[index].isSyncing else { return }
        replicas[index].isSyncing = true
        let incarnation = replicas[index].incarnation
        let end = Int(replicas[index].end.rawValue)
        let round = replicas[index].syncRound
        after(randomDelay(faults.maxSync), event: .synced(index, incarnation: incarnation, round: round, count: end))
    }

    /// `count`: the end of the log when the sync began.
    private mutating func synced(_ index: Int, incarnation: Int, count: Int) {
        guard replicas[index].incarnation == incarnation, replicas[index].quorum != nil else { return }
        replicas[index].isSyncing = false
        let inLog = min(count - Int(replicas[index].base.rawValue), replicas[index].entries.count)
        replicas[index].syncedCount = max(replicas[index].syncedCount, inLog)
        step(index, incarnation: incarnation) { quorum, now in quorum.synced(upTo: Offset(Int64(count)), now: now) }
        if replicas[index].syncedCount < replicas[index].entries.count { sync(index) }
    }

    private mutating func lead(_ epoch: LeaderEpoch, index: Int) {
        elections += 1
        let id = replicas[index].key.id
        addTrace("\(id) leads in epoch \(epoch) from \(replicas[index].end)")
        if let other = leaders[epoch], other != id { recordViolation("I3 \(other) and \(id) lead in epoch \(epoch)") }
        leaders[epoch] = id
        if replicas[index].end.rawValue < Int64(committed.count) {
            recordViolation("I1 the leader \(id) of epoch \(epoch) lacks what was committed")
        }
        compare(index, upTo: min(replicas[index].end, Offset(Int64(committed.count))))
        replicas[index].isLeading = true
        append(QuorumEntry(epoch: epoch, value: 0), index: index)
        if faults.partitions, chance(20) { isolate(index) }
    }

    private mutating func append(_ entry: QuorumEntry, index: Int) {
        guard replicas[index].quorum?.isLeader ?? false else { return }
        replicas[index].entries.append(entry)
        let batch = replicas[index].batch(at: replicas[index].entries.count - 1)
        sync(index)
        step(index, incarnation: replicas[index].incarnation) { quorum, now in
            quorum.appended(batch, voters: entry.voters, now: now)
        }
    }

    // MARK: Oracle

    /// Checks that an isolated replica keeps its epoch and resigns, after a grace period for messages in flight.
    private mutating func checkAlone(_ index: Int, quorum: Quorum, epoch: LeaderEpoch) {
        guard let since = aloneSince[index], quorum.voters.voters.count > 1 else { return }
        // These limits allow for an election already in progress and for the leader's timeout.
        // A voter with an empty log may form a cluster, and keeps its pre-votes for a whole election timeout.
        let mayFormCluster = quorum.state.standing == .new || replicas[index].end == .zero
        let gracePeriod: Duration = mayFormCluster ? .seconds(3) : .seconds(1)
        if quorum.epoch > epoch, !quorum.isLeader, quorum.role != .unattached, now - since > gracePeriod {
            recordViolation("\(replicas[index].key.id) raised its epoch to \(quorum.epoch), and nobody heard it")
        }
        if quorum.isLeader, now - since > .seconds(8) {
            recordViolation("\(replicas[index].key.id) leads, and nobody hears it")
        }
    }

    private mutating func checkFetchOffset(_ request: QuorumRequest, index: Int) {
        let durable = replicas[index].base + Int64(replicas[index].syncedCount)
        guard case .fetch(let fetch) = request, fetch.offset > durable else { return }
        recordViolation(
            "\(replicas[index].key.id) fetches from \(fetch.offset), and its log is durable below \(durable)")
    }

    private mutating func noteAlone() {
        for index in replicas.indices {
            let side = replicas.indices.count { cut.contains($0) == cut.contains(index) }
            aloneSince[index] = side == 1 ? aloneSince[index] ?? now : nil
        }
    }

    private mutating func commit(_ offset: Offset, index: Int) {
        guard offset <= replicas[index].end else {
            if replicas[index].pendingDiskEffects.contains(where: { if case .install = $0 { true } else { false } }) {
                return
            }
            return recordViolation("replica \(index) commits to \(offset), behind its end")
        }
        compare(index, upTo: min(offset, Offset(Int64(committed.count))))
        for position in committed.count..<max(committed.count, Int(offset.rawValue)) {
            let entry = replicas[index].entries[position - Int(replicas[index].base.rawValue)]
            committed.append(entry)
            votersAt.append(entry.voters ?? votersAt.last ?? firstVoters)
        }
        // Isolate the leader before any follower learns of the commit.
        if replicas[index].isLeading, faults.partitions, chance(3) { isolate(index) }
    }

    private mutating func compare(_ index: Int, upTo end: Offset) {
        let replica = replicas[index]
        var position = replica.base
        while position < end {
            let own = replica.entries[Int(position - replica.base)]
            if own != committed[Int(position.rawValue)] {
                return recordViolation("I1 replica \(index) has another entry at \(position) than was committed")
            }
            position = position + 1
        }
    }

    /// Logs that agree on an entry agree on all before it.
    package mutating func checkMatching() {
        for (left, one) in replicas.enumerated() {
            for other in replicas[(left + 1)...] {
                let end = min(one.end, other.end)
                let base = max(one.base, other.base)
                var agrees = false
                for position in stride(from: end.rawValue - 1, through: base.rawValue, by: -1) {
                    let a = one.entries[Int(position - one.base.rawValue)]
                    let b = other.entries[Int(position - other.base.rawValue)]
                    if a.epoch == b.epoch { agrees = true }
                    if agrees, a != b { recordViolation("I2 \(one.key.id) and \(other.key.id) differ at \(position)") }
                }
            }
        }
    }

    // MARK: Network

    private func isConnected(_ from: Int, to: Int) -> Bool {
        if let oneWay, oneWay == (from: from, to: to) { return false }
        return cut.contains(from) == cut.contains(to)
    }

    private mutating func send(_ request: QuorumRequest, destination: Quorum.Destination, id: UInt64, from: Int) {
        let to =
            switch destination {
            case .voter(let id): replicas.firstIndex { $0.key.id == id } ?? from
            case .bootstrap(let number): number
            }
        let incarnation = replicas[from].incarnation
        after(.seconds(2), event: .timeout(from, incarnation: incarnation, id: id))
        guard to != from, !chance(faults.lossPercent) else { return }
        for _ in 0..<(chance(faults.duplicatePercent) ? 2 : 1) {
            after(
                randomDelay(faults.maxDelay),
                event: .request(request, from: from, incarnation: incarnation, to: to, id: id))
        }
    }

    private mutating func reply(_ response: QuorumResponse, entries: [QuorumEntry], voters: VoterSet?, token: UInt64) {
        guard let pending = pending.removeValue(forKey: token), isConnected(pending.by, to: pending.from),
            !chance(faults.lossPercent)
        else { return }
        // Martlet's followers ignore a lower high watermark, but Apache Kafka's crash. This is checked on sending,
        // because a later response may overtake the response to an abandoned fetch, which both ignore.
        if case .entries(_, let sent) = response.body, let follower = replicas[pending.from].quorum,
            response.epoch == follower.state.epoch, sent >= .zero, sent < follower.highWatermark
        {
            recordViolation("replica \(pending.from) was sent high watermark \(sent) after \(follower.highWatermark)")
        }
        after(
            randomDelay(faults.maxDelay),
            event: .response(
                response, entries, voters, to: pending.from, incarnation: pending.incarnation, id: pending.id))
    }

    private mutating func servePiece(
        _ fetch: QuorumRequest.FetchSnapshot, response: QuorumResponse, token: UInt64, index: Int
    ) {
        var response = response
        guard replicas[index].snapshot == fetch.snapshot else {
            response.error = .snapshotNotFound
            return reply(response, entries: [], voters: nil, token: token)
        }
        response.body = .snapshotChunk(fetch.snapshot, position: fetch.position, count: 50, size: 100)
        reply(response, entries: [], voters: replicas[index].voters, token: token)
    }

    // MARK: Workload and faults

    private mutating func propose() {
        for index in replicas.indices where replicas[index].isLeading {
            append(QuorumEntry(epoch: replicas[index].quorum?.epoch ?? .none, value: nextValue), index: index)
            nextValue += 1
        }
        after(randomDelay(.milliseconds(200)), event: .propose)
    }

    private mutating func injectFault() {
        after(randomDelay(.milliseconds(1500)), event: .injectFault)
        let index = Int.random(in: replicas.indices, using: &random)
        if faults.kills, chance(30), replicas[index].quorum != nil {
            addTrace("KILL \(replicas[index].key.id)")
            replicas[index].kill(survivors: Int.random(in: 0...3, using: &random))
            after(randomDelay(.seconds(3)), event: .restart(index))
        }
        if faults.partitions, chance(30) {
            cut = chance(40) ? [] : Set(replicas.indices.filter { _ in chance(40) })
            let other = Int.random(in: replicas.indices, using: &random)
            oneWay = chance(30) ? (from: index, to: other) : nil
            addTrace("CUT \(cut.sorted()), one way \(oneWay.map { "\($0)" } ?? "none")")
            noteAlone()
        }
        if faults.snapshots, chance(40), let mark = replicas[index].quorum?.highWatermark,
            replicas[index].pendingDiskEffects.isEmpty
        {
            replicas[index].makeSnapshot(at: mark)
        }
        if faults.changes, chance(40) { changeVoters(index) }
        if faults.diskLoss, chance(40) { loseDisk(Int.random(in: replicas.indices, using: &random)) }
    }

    /// Destroys state of a replica, unless more voters would then lack an intact log than the quorum tolerates.
    private mutating func loseDisk(_ index: Int) {
        let voterCount = firstVoters.voters.count
        let tolerated = voterCount == 2 && !firstVoters.isDynamic ? 1 : (voterCount - 1) / 2
        let affected = (0..<voterCount).count { $0 == index || !replicas[$0].hasIntactLog }
        guard faults.diskLoss, affected <= tolerated else { return }
        diskLosses += 1
        replicas[index].kill(survivors: 0)
        let key = replicas[index].key
        switch Int.random(in: 0..<5, using: &random) {
        case 0:
            addTrace("\(key.id) LOSES ITS QUORUM STATE")
            replicas[index].loseState()
        case 1:
            addTrace("\(key.id) LOSES THE END OF ITS LOG")
            replicas[index].loseEntries(count: Int.random(in: 1...30, using: &random))
        default:
            addTrace("\(key.id) LOSES ITS DISK")
            // A dynamic voter is formatted with the same initial controllers, and so with the same directory ID.
            let directory = firstVoters.isDynamic ? key.directory : Uuid.random(using: &random)
            replicas[index].replaceDisk(directory: directory, voters: firstVoters)
        }
        after(randomDelay(chance(50) ? .milliseconds(100) : .seconds(3)), event: .restart(index))
        // Leave the replica alone with one other, which may be stale or a deposed leader.
        guard faults.partitions, chance(50) else { return }
        let other = cut.count == 1 ? cut.first : nil
        cut = [index, other ?? Int.random(in: replicas.indices, using: &random)]
        addTrace("CUT \(cut.sorted())")
        noteAlone()
    }

    /// Kills a replica while it persists a vote and isolates its candidate, to provoke a second vote.
    private mutating func killDuringVote(_ index: Int) {
        guard faults.kills, let quorum = replicas[index].quorum else { return }
        addTrace("KILL \(replicas[index].key.id), which voted for \(quorum.state.votedFor)")
        replicas[index].kill(survivors: Int.random(in: 0...3, using: &random))
        after(randomDelay(.milliseconds(500)), event: .restart(index))
        guard faults.partitions, chance(70),
            let voted = replicas.firstIndex(where: { $0.key.id == quorum.state.votedFor })
        else {
            return
        }
        isolate(voted)
    }

    /// Isolates a replica, so that it keeps unreplicated entries while others lead.
    private mutating func isolate(_ index: Int) {
        addTrace("CUT \(replicas[index].key.id) from all others")
        cut = [index]
        oneWay = nil
        noteAlone()
    }

    private mutating func changeVoters(_ subject: Int) {
        let key = replicas[subject].key
        for index in replicas.indices where replicas[index].isLeading {
            guard let quorum = replicas[index].quorum else { continue }
            let change: VoterChange = quorum.voters.contains(key) ? .remove(key) : .add(Voter(key: key))
            let deadline = now + .seconds(5)
            step(index, incarnation: replicas[index].incarnation) { quorum, now in
                quorum.changeVoters(change, token: 1, deadline: deadline, now: now)
            }
        }
    }

    // MARK: Liveness

    /// A readable summary of each replica's state.
    package var summary: String {
        replicas.map { replica in
            guard let quorum = replica.quorum else { return "\(replica.key.id): down" }
            let voters = quorum.voters.voters.map { "\($0.key.id)" }.joined(separator: ",")
            return
                "\(replica.key.id): \(quorum.role) epoch \(quorum.epoch) leader \(quorum.state.leader) voted \(quorum.state.votedFor)"
                + " log \(quorum.log.start)-\(quorum.log.durableEnd)-\(quorum.log.end) epoch \(quorum.log.lastEpoch)"
                + " committed \(quorum.highWatermark) voters \(voters) \(quorum.state.standing)"
        }.joined(separator: "; ")
    }

    /// Whether all replicas are intact, follow one leader and are within 20 entries of its high watermark.
    package var isSettled: Bool {
        let leading = replicas.filter(\.isLeading)
        guard leading.count == 1, let mark = leading[0].quorum?.highWatermark else { return false }
        return replicas.allSatisfy {
            ($0.quorum?.highWatermark ?? .none) >= mark + -20 && $0.quorum?.leader == leading[0].key.id
                && $0.state.standing == .intact
        }
    }
}
