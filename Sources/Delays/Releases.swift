// Brings the due records of one waiting log to their targets: decides the releases, and sends each until it has arrived.
//
// Rules: no release has a record whose time has not come. None is sent before the log has committed it.
//
// Owner: the loop of the queues. It ends with the state of its log.

import Basics
import Channel
import Configuration
import Environment
import Metadata
import Operations
import Records
import Replicas

final class Releases {
    /// Of one release; a larger record has its own.
    private static let countMax = 10_000
    private static let bytesMax = 1 << 20
    /// Releases in one write, and bytes that are on their way.
    private static let perWrite = 64
    private static let sentMax = 16 << 20
    /// A clock that differs by more milliseconds is another one.
    private static let skewMax: Int64 = 60_000

    /// The owner of this object. Closures that wait have references of their own.
    private unowned let log: WaitingLog
    /// Targets whose release is committed, and waits for room.
    private var ready: ArraySlice<(target: DelayTarget, backoff: Backoff)> = []
    private var sentBytes = 0
    /// Targets whose last release has arrived, which the log does not say yet, and since when there are some.
    private var arrived: Set<DelayTarget> = []
    private var arrivedSince = Instant.distantFuture
    private var isAskingForId = false
    /// While the guarded clock does not believe a jump of the wall clock: the targets whose senders all had the wall clock's time.
    private var byWallClock: Set<DelayTarget> = []

    init(_ log: WaitingLog) { self.log = log }

    private var context: LoopContext { log.context }

    /// For how long the first record is due that has not arrived.
    var lateness: Duration {
        let first = log.state.targets.values.compactMap { $0.release?.firstDue ?? $0.window.first?.key.due }.min()
        return .milliseconds(first.map { max(0, log.delays.time.milliseconds - $0) } ?? 0)
    }

    /// After a long stop, or a sleep of the machine, new records need not wait until the guarded clock has caught up.
    func chooseClock(for parcel: Parcel) {
        let wall = context.node.wallClock.milliseconds
        guard abs(wall - max(0, parcel.sentAt.milliseconds)) <= Releases.skewMax else {
            return _ = byWallClock.remove(parcel.target)
        }
        let isDoubted = wall - log.delays.time.milliseconds > Releases.skewMax
        if isDoubted, log.state.targets[parcel.target]?.waitingCount ?? 0 == 0 { byWallClock.insert(parcel.target) }
    }

    // MARK: Deciding

    /// Returns the notes for the next write, and the targets that get a release by them. `hasWrite` says that there is a write anyway.
    func decide(hasWrite: Bool) -> (notes: [WaitingNote], released: [DelayTarget]) {
        let (guarded, wall) = (log.delays.time, context.node.wallClock)
        if wall.milliseconds - guarded.milliseconds <= Releases.skewMax { byWallClock = [] }
        var (due, wait) = ([(first: DueKey, target: DelayTarget, now: Timestamp)](), Int64.max)
        for (id, target) in log.state.targets where target.release == nil {
            guard let first = target.window.first?.key else { continue }
            let now = byWallClock.contains(id) ? wall : guarded
            if first.due <= now.milliseconds {
                due.append((first, id, now))
            } else {
                wait = min(wait, first.due - now.milliseconds)
            }
        }
        // The wall clock may be set meanwhile.
        if wait < .max { log.wake(after: .milliseconds(min(wait, 5000))) }
        var notes: [WaitingNote] = []
        for (_, id, now) in due.sorted(by: { $0.first < $1.first }).prefix(Releases.perWrite) {
            if log.state.targets[id]?.producerId == -1 { fetchProducerId(for: id) }
            let (countMax, bytesMax) = limits(of: id)
            guard let release = log.state.nextRelease(of: id, now: now, countMax: countMax, bytesMax: bytesMax) else { continue }
            notes.append(WaitingNote(id, .release(release)))
            arrived.remove(id)
        }
        return (arrivalNotes(hasWrite: hasWrite || !notes.isEmpty) + notes, notes.map(\.target))
    }

    /// A release is stored whole or not at all, so a queue that rejects gets small ones.
    private func limits(of target: DelayTarget) -> (count: Int, bytes: Int) {
        let topic = context.view.topic(target.id)?.configuration
        let queue = topic.flatMap { $0.queue.rejects ? $0.queue : nil }
        let bytes = min(Releases.bytesMax, topic?.messageBytesMax ?? .max, (queue?.bytesMax ?? .max) / 10)
        return (max(1, min(Releases.countMax, (queue?.recordsMax ?? .max) / 10)), bytes * 7 / 8)
    }

    private func arrivalNotes(hasWrite: Bool) -> [WaitingNote] {
        guard !arrived.isEmpty else { return [] }
        guard hasWrite || context.loop.now - arrivedSince >= .seconds(1) else {
            log.wake(after: arrivedSince + .seconds(1) - context.loop.now)
            return []
        }
        return exchange(&arrived, with: []).sorted().map { WaitingNote($0, .arrived) }
    }

    /// The id may come at once.
    private func fetchProducerId(for target: DelayTarget) {
        guard !exchange(&isAskingForId, with: true) else { return }
        log.delays.producerIds.next { [self, log, generation = log.generation] id in
            guard generation == log.generation else { return }
            isAskingForId = false
            guard let id else { return log.wake(after: .milliseconds(200)) }
            log.state.setProducerId(id, of: target)
            log.wake()
        }
    }

    // MARK: Sending

    /// The log has committed the releases of these targets.
    func send(_ targets: [DelayTarget]) {
        ready += targets.map { ($0, Backoff(from: .milliseconds(20), to: .milliseconds(500))) }
        sendReady()
    }

    private func sendReady() {
        while sentBytes < Releases.sentMax, let (id, backoff) = ready.popFirst() {
            guard let target = log.state.targets[id], let release = target.release else { continue }
            let (byteCount, knownAt) = (release.byteCount, target.knownAt)
            sentBytes += byteCount
            let finish = { [self, log, generation = log.generation] (reply: DelayReply) in
                guard generation == log.generation else { return }
                sentBytes -= byteCount
                reply == .done ? arrive(id, count: Int(release.count)) : retry(id, backoff, reply)
                sendReady()
            }
            log.read(Gathering(release, at: max(context.node.wallClock, Timestamp(milliseconds: release.last.due)))) {
                [log] gathered in
                guard let gathered else { return finish(.again) }
                guard let batch = gathered.batch else { return finish(.done) }
                log.delays.release(batch, to: id, knownAt: knownAt, then: finish)
            }
        }
        ready.forgetRemoved()
    }

    private func arrive(_ target: DelayTarget, count: Int) {
        log.state.finishRelease(of: target)
        if arrived.isEmpty { arrivedSince = context.loop.now }
        arrived.insert(target)
        log.delays.releasedCount += count
        log.wake()
    }

    private func retry(_ target: DelayTarget, _ backoff: Backoff, _ reply: DelayReply) {
        var backoff = backoff
        let delay = backoff.next()
        if backoff.failures > 20 {
            let name = context.view.topic(target.id).map { "\($0.name)-\(target.partition)" } ?? "an exchange of AMQP"
            let reason =
                reply == .refused ? "it is a full queue" : "it has no leader, too few replicas in sync, or no room on a disk"
            context.logger.warning(
                "log", "delayed records are due, and their target does not take them; trying again",
                [("target", name), ("reason", reason)], atMostEvery: .seconds(30))
        }
        log.after(delay) { [self, backoff] in
            ready.append((target, backoff))
            sendReady()
        }
    }
}
