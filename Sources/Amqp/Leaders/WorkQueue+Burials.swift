// Messages that a queue has given up. Each stays held until its dead letter is stored, so that a new leader finds it again.

import Basics
import Environment
import Metadata

/// A held message that waits for its dead letter.
struct Burial {
    let id: Int64
    let reason: DeadLetter.Reason
    /// The queues that have the letter, or had its chance; nil before the first attempt.
    var served: Set<Uuid>?
}

extension WorkQueue {
    /// The weight of the dead letters that are under way.
    static let buryingMax = 1 << 20
    /// The pause before dead letters that are not stored are sent again. It grows with their number.
    private static let repeatDelay = (least: Duration.seconds(1), forEach: Duration.milliseconds(2))

    var burialCount: Int { burials.count + keptBurials.count }

    /// Gives up held messages. They are done when their dead letters are stored.
    func giveUp(_ ids: [Int64], _ reason: DeadLetter.Reason) {
        guard !ids.isEmpty else { return }
        traffic.finished.add(ids.count, at: host.loop.now)
        guard settings.deadLetterExchange == nil else { return burials += ids.map { Burial(id: $0, reason: reason) } }
        store.finish(ids, reason)
        storeSoon(0)
    }

    func bury() {
        defer { burials.forgetRemoved() }
        for _ in 0..<WorkQueue.messagesPerTurn {
            guard buryingWeight < WorkQueue.buryingMax, let burial = burials.first else { return }
            switch store.held(burial.id) {
            case .later: return
            case .none: finishBurial(burial.id)
            case .found(let entry): send(entry.message, burial)
            }
            burials.removeFirst()
        }
        host.leaders.markDue(queue.id)
    }

    private func send(_ message: Message, _ given: Burial) {
        guard host.hasSession else { return keep(given, after: .failed) }
        var burial = given
        if burial.served == nil { host.countDeath(in: queue, burial.reason) }
        guard let (letter, route) = host.deadLetter(of: message, in: queue, burial.reason) else { return finishBurial(burial.id) }
        let (served, weight, mustArrive) = (burial.served ?? [], message.weight, settings.keepsDeadLetters)
        let parts = route.parts.filter { !served.contains($0.id) }
        var (remaining, worst) = (parts.count + 1, route.isEmpty && served.isEmpty ? Fate.rejected : .stored)
        (burial.served, buryingWeight) = (served, buryingWeight + weight)
        let finish = { [self] in
            remaining -= 1
            guard remaining == 0, !isClosed else { return }
            buryingWeight -= weight
            if worst == .stored || worst == .rejected && !mustArrive { finishBurial(burial.id) } else { keep(burial, after: worst) }
            host.leaders.markDue(queue.id)
        }
        for part in parts {
            host.publish(letter, by: part.route) { fate in
                if fate == .stored || fate == .rejected && !mustArrive { burial.served?.insert(part.id) }
                worst = max(worst, fate)
                finish()
            }
        }
        finish()
    }

    private func keep(_ burial: Burial, after fate: Fate) {
        if fate == .rejected {
            // That may take for ever, and the rejecting channel must not wait for it.
            forgetRejection(of: burial.id)
            host.logger.warning(
                "share",
                "dead letters of an at-least-once queue wait: bind a queue to its dead letter exchange, or make room there",
                [("queue", "\(queue.name)")], atMostEvery: .seconds(60))
        }
        burialsFailingSince = burialsFailingSince ?? host.loop.now
        keptBurials.append(burial)
        if !exchange(&willRepeatBurials, with: true) { after(WorkQueue.repeatDelay.least) { $0.repeatBurials() } }
    }

    private func repeatBurials() {
        let due = exchange(&keptBurials, with: [])
        guard !due.isEmpty else { return willRepeatBurials = false }
        burials += due
        after(WorkQueue.repeatDelay.least + WorkQueue.repeatDelay.forEach * due.count) { $0.repeatBurials() }
    }

    private func finishBurial(_ id: Int64) {
        if keptBurials.isEmpty { burialsFailingSince = nil }
        store.finish([id], nil)
        forgetRejection(of: id)
        storeSoon(0)
    }

    private func forgetRejection(of id: Int64) {
        for guest in guests.all where guest.rejections.removeValue(forKey: id) != nil { storeSoon(0) }
    }
}
