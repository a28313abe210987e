// The calls that wait for their turn: questions of channels, and batches for a queue that rejects what it has no room for.

import Basics
import Bytes
import Environment
import Metadata
import Records

extension WorkQueue {
    func answerRequests() {
        while let (call, guest) = requests.first, !guest.isAttached || handle(call, of: guest) { requests.removeFirst() }
        requests.forgetRemoved()
    }

    /// Returns false if the call must wait.
    private func handle(_ call: QueueCall, of guest: Guest) -> Bool {
        switch call {
        case .append(let number, let batch, _): return admit(batch, number, from: guest)
        case .ask(let number, let question):
            let respond = { [weak self, weak guest] (answer: Answer) in
                var answer = answer
                answer.consumerCount = self?.takers.count ?? 0
                guest?.send(.answer(number: number, answer))
            }
            return answer(question, of: guest, respond)
        default: preconditionFailure("changes have their own list")
        }
    }

    private func answer(_ question: Question, of guest: Guest, _ respond: @escaping (Answer) -> Void) -> Bool {
        switch question {
        case .flush where guest.disposedCount > guest.storedCount:
            guest.flushes.append((guest.disposedCount, { respond(Answer()) }))
            storeNow {}
        case .sync, .flush: respond(Answer())
        case .count:
            // What has expired or has no room does not count, nor what consumers take at once.
            dispatch()
            guard !isAwaitingReservation else { return false }
            markUsed()
            respond(Answer(readyCount: store.readyCount))
        case .purge:
            let count = store.readyCount
            store.purge()
            storeNow { respond(Answer(readyCount: count)) }
        case .consume(let terms):
            // Clients expect the ready messages directly behind consume-ok.
            if case .found(let entry) = store.first(), !isReserved(entry) { return false }
            respond(subscribe(terms, of: guest))
        case .get:
            dispatch()
            guard store.mayDeliver() else { return false }
            var found: QueuedMessage?
            switch mayHoldMore ? head() : .none {
            case .later: return false
            case .none: break
            case .found(let entry):
                guard isReserved(entry) else { return false }
                found = hold(entry, by: guest.node, nil) ? entry : nil
            }
            // What has expired behind it does not count.
            if found != nil { _ = head() }
            markUsed()
            respond(Answer(readyCount: store.readyCount, entry: found))
        }
        return true
    }

    // MARK: Batches

    /// Appends a batch if the queue has room for all of it. Returns false while the length is not known.
    private func admit(_ batch: ByteSlice, _ number: Int64, from guest: Guest) -> Bool {
        dispatch()
        guard !isAwaitingReservation, let readyBytes = settings.bytesMax < .max ? store.readyByteCount() : 0 else { return false }
        // The messages that consumers wait for do not count, whatever the limits are: `count` is below 0 while there are such.
        var count = store.readyCount + appending.count - awaitedCount + (settings.keepsDeadLetters ? burialCount : 0)
        var bytes = count > 0 ? readyBytes + appending.bytes : 0
        var (fitting, fittingBytes, rejected) = ([Int](), 0, [Record]())
        for (index, record) in records(of: batch).enumerated() {
            let size = record.value?.count ?? 0
            guard count < 0 || count < settings.countMax && size <= settings.bytesMax - bytes else {
                rejected.append(record)
                continue
            }
            (count, bytes, fittingBytes) = (count + 1, count < 0 ? 0 : bytes + size, fittingBytes + size)
            fitting.append(index)
        }
        guard rejected.isEmpty else {
            reject(rejected) { guest.send(.appended(number: number, .full(fitting: fitting))) }
            return true
        }
        append(batch, number, weighing: (fitting.count, fittingBytes), isRepeated: false, from: guest)
        return true
    }

    /// The further messages that the consumers take at once.
    private var awaitedCount: Int {
        guard store.readyCount == 0 else { return 0 }
        let most = min(WorkQueue.messagesPerTurn, max(0, store.heldMax - holds.count - burialCount))
        let rooms = activeTakers.lazy.filter { self.host.leaders.hasRoom($0, in: self.queue.id) }
        return min(most, rooms.reduce(0) { $0 + ($1.terms.prefetch == 0 ? most : $1.terms.prefetch - $1.heldCount) })
    }

    /// While many dead letters are under way, `then` waits for these, so that publishers cannot outrun them.
    private func reject(_ records: [Record], then: @escaping () -> Void) {
        guard settings.overflow == .rejectAndBury else { return then() }
        let mustWait = buryingWeight >= WorkQueue.buryingMax
        var remaining = records.count
        for message in records.map({ Message.of($0, in: queue.name) }) {
            buryingWeight += message.weight
            if settings.deadLetterExchange != nil { host.countDeath(in: queue, .length) }
            let (letter, route) = host.deadLetter(of: message, in: queue, .length) ?? (message, Route(queues: []))
            host.publish(letter, by: route) { [self] _ in
                (remaining, buryingWeight) = (remaining - 1, buryingWeight - message.weight)
                if remaining == 0, mustWait { then() }
                host.leaders.markDue(queue.id)
            }
        }
        if !mustWait { then() }
    }

    func append(
        _ batch: ByteSlice, _ number: Int64, weighing: (count: Int, bytes: Int) = (0, 0), isRepeated: Bool, from guest: Guest
    ) {
        if isRepeated, lastBatches[guest.node] == number { return guest.send(.appended(number: number, .stored)) }
        appending = (appending.count + weighing.count, appending.bytes + weighing.bytes)
        appendsInFlight += 1
        store.append(batch) { [self] verdict in
            appendsInFlight -= 1
            appending = (appending.count - weighing.count, appending.bytes - weighing.bytes)
            if case .stored = verdict, queue.home != nil { lastBatches[guest.node] = number }
            queue.countAppend(batch, verdict, at: host.loop.now)
            guest.send(.appended(number: number, verdict))
            host.leaders.markDue(queue.id)
        }
    }
}
