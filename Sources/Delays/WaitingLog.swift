// The leader of one partition of a topic for delayed records. It is the only writer of the log, and has one write in flight at a time: all
// that comes meanwhile shares the next one. `WaitingState` changes when a write is decided; senders and targets hear of it when it is
// committed. After a failed write the state is read from the log again.
//
// Owner: the loop of the queues.

import Basics
import Bytes
import Environment
import Log
import Metadata
import Operations
import Records
import Replication
import Synchronization

final class WaitingLog {
    /// Bytes of parcels that wait for the next write; a larger parcel waits alone.
    private static let intakeMax = 16 << 20
    /// Milliseconds before its day from which on a log has records in memory.
    private static let lead: Int64 = 60_000
    /// Milliseconds after its day until which a log takes parcels, and from which on its topic may go. Between both, clocks may differ.
    private static let lastParcel = DueDay.overdueMax * 3 / 2
    static let retirement = DueDay.overdueMax * 2

    let replica: Partition
    let day: DueDay
    unowned let delays: LoopDelays
    /// Meaningless unless `isLoaded`.
    var state = WaitingState()
    private(set) var isLoaded = false
    private var epoch: LeaderEpoch?
    /// Rises when the state is dropped. What was begun for a former state has no effect.
    private(set) var generation = 0
    private var isLoading = false
    private var isWriting = false
    private var isSearching = false
    private var willStep = false
    private var isClosed = false
    private var timer: (token: TimerToken, deadline: Instant)?
    private var intake: [(parcel: Parcel, then: (DelayReply) -> Void)] = []
    /// What needs the state, when all of it is committed. Each gets false if the state is dropped before.
    private var questions: [(Bool) -> Void] = []
    /// What returns the notes of a cancellation, and then learns whether they are committed.
    var cancellations: [(notes: () -> [WaitingNote], then: (Bool) -> Void)] = []
    lazy var releases = Releases(self)

    init(_ replica: Partition, _ day: DueDay, _ delays: LoopDelays) {
        (self.replica, self.day, self.delays) = (replica, day, delays)
    }

    var context: LoopContext { delays.context }
    private var isNear: Bool { context.node.wallClock.milliseconds >= day.start.milliseconds - WaitingLog.lead }
    /// Whether nothing waits, and nothing can come any more.
    var isRetired: Bool {
        isLoaded && !isWriting && replica.leaderEpoch == epoch && state.isDone
            && delays.time.milliseconds >= day.end.milliseconds + WaitingLog.retirement
    }

    func take(_ parcel: Parcel, then: @escaping (DelayReply) -> Void) {
        guard delays.time.milliseconds < day.end.milliseconds + WaitingLog.lastParcel else { return then(.refused) }
        guard intake.count < 10_000, intake.reduce(0, { $0 + $1.parcel.records.bytes.count }) < WaitingLog.intakeMax else {
            return then(.again)
        }
        intake.append((parcel, then))
        wake()
    }

    /// Calls `question` when all of the state is committed; with false if that does not come within twenty seconds.
    func whenReady(_ question: @escaping (Bool) -> Void) {
        guard !isClosed, questions.count < 100 else { return question(false) }
        var waiter: ((Bool) -> Void)? = question
        let timer = context.loop.schedule(at: context.loop.now + .seconds(20)) { waiter.take()?(false) }
        questions.append { [loop = context.loop] isReady in
            guard let question = waiter.take() else { return }
            loop.cancel(timer)
            question(isReady)
        }
        wake()
    }

    /// Whether the role of the replica has changed since the last step.
    var isBehindLeadership: Bool { replica.leaderEpoch != epoch }

    func close() {
        isClosed = true
        dropState()
    }

    // MARK: Steps

    /// Has `step` run at the end of this turn of the loop.
    func wake() {
        guard !willStep, !isClosed else { return }
        willStep = true
        context.loop.runNext { self.step() }
    }

    func wake(after delay: Duration) {
        let deadline = context.loop.now + delay
        guard !isClosed, deadline < timer?.deadline ?? .distantFuture else { return }
        if let timer { context.loop.cancel(timer.token) }
        let token = context.loop.schedule(at: deadline) { [self] in
            timer = nil
            wake()
        }
        timer = (token, deadline)
    }

    /// Runs `action` after `delay`, unless the state is dropped by then.
    func after(_ delay: Duration, _ action: @escaping () -> Void) {
        _ = context.loop.schedule(at: context.loop.now + delay) { [weak self, generation] in
            if self?.generation == generation { action() }
        }
    }

    private func step() {
        willStep = false
        guard !isClosed, !isWriting else { return }
        let leader = replica.leader
        if leader == nil || (epoch != nil && leader?.epoch != epoch) { dropState() }
        epoch = leader?.epoch
        guard let leader else { return }
        guard isLoaded else { return load() }
        for question in exchange(&questions, with: []) { question(true) }
        if isNear { search() } else if state.waitingCount > 0 { wake(after: .milliseconds(WaitingLog.lead / 2)) }
        guard leader.hasEnoughInSync else {
            refuseWrites()
            return wake(after: .milliseconds(200))
        }
        write()
    }

    private func refuseWrites() {
        for (_, then) in exchange(&intake, with: []) { then(.again) }
        for (_, then) in exchange(&cancellations, with: []) { then(false) }
    }

    private func dropState() {
        (state, releases, generation) = (WaitingState(), Releases(self), generation + 1)
        (isLoaded, isLoading, isSearching) = (false, false, false)
        if let timer = timer.take() { context.loop.cancel(timer.token) }
        refuseWrites()
        for question in exchange(&questions, with: []) { question(false) }
    }

    // MARK: Reading

    /// Does a reading on the pool. `then` gets nil if it has failed, or if the state was dropped meanwhile.
    func read<Work: Reading>(_ work: Work, then: @escaping (Work?) -> Void) {
        let finish = Confined(
            { [self, generation] (result: Result<Work, LogReadError>) in
                guard generation == self.generation else { return then(nil) }
                if case .failure(let error) = result, replica.leaderEpoch == epoch {
                    context.logger.warning(
                        "log", "cannot read delayed records; they wait until this node or another leader can",
                        [("partition", "\(replica.id)"), ("reason", "\(error)")], atMostEvery: .seconds(30))
                }
                then(try? result.get())
            }, to: context.loop)
        ReadingRun(work, replica, epoch, context.node.environment.pool, finish).advance()
    }

    /// What a former leader has written counts only when it is committed.
    private func load() {
        guard !isLoading else { return }
        isLoading = true
        let (end, generation) = (replica.log.endOffset, generation)
        let retry = { [self] in
            guard generation == self.generation else { return }
            isLoading = false
            wake()
        }
        if case let committed = replica.highWatermark, committed < end {
            let woken = Confined(retry, to: context.loop)
            if replica.watch(above: committed, notify: { woken.confinement.post { woken.value() } }) == nil { retry() }
            return
        }
        read(Loading(end: end)) { [self] loaded in
            guard generation == self.generation else { return }
            guard let loaded else { return after(.seconds(5), retry) }
            (state, isLoaded) = (loaded.state, true)
            state.retireProducerIds()
            releases.send(state.targets.filter { $1.release != nil }.keys.sorted())
            retry()
        }
    }

    private func search() {
        guard !isSearching else { return }
        state.limitWindows()
        guard case let wanted = state.beginSearch(), !wanted.isEmpty else { return }
        isSearching = true
        read(Search(wanted, in: state)) { [self, generation] search in
            guard generation == self.generation else { return }
            let finish = { [self] in
                isSearching = false
                wake()
            }
            guard let search else { return after(.seconds(5), finish) }
            state.finishSearch(search.wanted)
            finish()
        }
    }

    // MARK: Writing

    private func write() {
        let time = context.node.wallClock
        let (cancelled, parcels) = (exchange(&cancellations, with: []), exchange(&intake, with: []))
        var batches = cancelled.compactMap { cancellation in
            let notes = cancellation.notes()
            return notes.isEmpty ? nil : state.write(notes, at: time)
        }
        let (notes, released) = releases.decide(hasWrite: !batches.isEmpty || !parcels.isEmpty)
        if !notes.isEmpty { batches.append(state.write(notes, at: time)) }
        for (parcel, _) in parcels {
            releases.chooseClock(for: parcel)
            if let batch = state.take(parcel, isNear: isNear) { batches.append(batch) }
        }
        append(batches) { [self] isCommitted in
            for (_, then) in parcels { then(isCommitted ? .done : .unknown) }
            for (_, then) in cancelled { then(isCommitted) }
            if isCommitted, !isClosed { releases.send(released) }
        }
    }

    private func append(_ batches: [RecordBatch], then: @escaping (Bool) -> Void) {
        guard !batches.isEmpty else { return then(true) }
        var (remaining, isCommitted) = (batches.count, true)
        let finish = Confined(
            { [self] (isInPlace: Bool) in
                (remaining, isCommitted) = (remaining - 1, isCommitted && isInPlace)
                guard remaining == 0 else { return }
                isWriting = false
                then(isCommitted)
                guard !isCommitted else { return wake() }
                dropState()
                // A full disk would refuse the next write, too.
                isLoading = true
                after(.milliseconds(200)) { [self] in
                    isLoading = false
                    wake()
                }
                wake()
            }, to: context.loop)
        isWriting = true
        for batch in batches {
            let expected = batch.header.baseOffset
            let request = AppendRequest(batch, acks: -1, from: .trusted) { progress in
                guard case .done(let result) = progress else { return }
                let isInPlace = if case .appended(expected, _) = result { true } else { false }
                finish.confinement.post { finish.value(isInPlace) }
            }
            replica.append(request, on: context.loop)
        }
    }
}

/// A reading on the pool. It ends early when the leader epoch does.
private final class ReadingRun<Work: Reading>: Sendable {
    private let work: Mutex<Work?>
    private let replica: Partition
    private let epoch: LeaderEpoch?
    private let pool: any Pool
    private let finish: Confined<(Result<Work, LogReadError>) -> Void>

    init(
        _ work: Work, _ replica: Partition, _ epoch: LeaderEpoch?, _ pool: any Pool,
        _ finish: Confined<(Result<Work, LogReadError>) -> Void>
    ) {
        self.work = Mutex(work)
        (self.replica, self.epoch, self.pool, self.finish) = (replica, epoch, pool, finish)
    }

    func advance() {
        pool.run { [self] in
            guard let result = readPiece() else { return advance() }
            finish.confinement.post { [finish] in finish.value(result) }
        }
    }

    private func readPiece() -> Result<Work, LogReadError>? {
        guard var taken = work.withLock({ $0.take() }) else { preconditionFailure("one piece is read at a time") }
        do throws(LogReadError) {
            let isLast = try taken.advance(in: replica.log)
            guard replica.leaderEpoch == epoch else { throw .storage(.closed) }
            if isLast { return .success(taken) }
        } catch {
            return .failure(error)
        }
        work.withLock { [taken] in $0 = taken }
        return nil
    }
}
