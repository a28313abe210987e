// The consumers of a queue at its leader: their order, and the rules for exclusive and single active consumers.
//
// The leader gives each new consumer a rank, which the consumer's broker repeats to every later leader. So the order of subscription,
// and with it the single active consumer, survives a change of leader without being stored.

import Basics
import Metadata

extension WorkQueue {
    func subscribe(_ terms: ConsumerTerms, of guest: Guest) -> Answer {
        guard !violatesExclusiveUse(terms) else { return Answer(rejection: .exclusiveUse) }
        guard takers.count < QueueLeaders.consumersMax else { return Answer(rejection: .tooManyConsumers) }
        // The time keeps the rank above those of consumers whose brokers are unreachable at the moment.
        lastRank = max(lastRank + 1, host.node.wallClock.milliseconds)
        var ranked = terms
        ranked.start = .offset(lastRank)
        add(Taker(guest, ranked, start: host.node.wallClock))
        return Answer(start: lastRank)
    }

    private func violatesExclusiveUse(_ terms: ConsumerTerms) -> Bool {
        takers.first?.terms.isExclusive == true || terms.isExclusive && (!takers.isEmpty || settings.hasOneActiveConsumer)
    }

    /// Adds a consumer that this or an earlier leader has accepted, unless another one has taken its place while its broker was away.
    /// `active` is the consumer that has been receiving messages; nil during the roll call.
    func restore(_ taker: Taker, active: Taker?) {
        let rank = taker.terms.rank
        var isDisplaced = violatesExclusiveUse(taker.terms)
        if settings.hasOneActiveConsumer, let active, rank > 0, !ordersByPriority || taker.terms.priority == active.terms.priority {
            isDisplaced = isDisplaced || rank < active.terms.rank
        }
        guard !isDisplaced else {
            if host.mailroom.supportsQueueRecovery(taker.guest.node) {
                return taker.guest.send(.displaced(consumer: taker.terms.id))
            }
            // An older broker cannot be told to close the connection.
            if settings.hasOneActiveConsumer { takers.append(taker) }
            return
        }
        lastRank = max(lastRank, rank)
        // Consumers that subscribed at an older release all have rank 0. The one with unacknowledged messages was active.
        let wasActive = active.map { $0.guest.node == taker.guest.node && $0.terms.id == taker.terms.id } ?? (taker.heldCount > 0)
        add(taker, winsTie: wasActive)
    }

    private var ordersByPriority: Bool { !settings.hasOneActiveConsumer || settings.kind == .quorum }

    /// Inserts a consumer behind those of its priority, or by rank if only one consumer is active.
    func add(_ taker: Taker, winsTie: Bool = false) {
        hadConsumer = true
        let terms = taker.terms
        let predecessor = takers.lastIndex { other in
            if ordersByPriority, other.terms.priority != terms.priority { return other.terms.priority > terms.priority }
            guard settings.hasOneActiveConsumer else { return true }
            return other.terms.rank == terms.rank ? !winsTie : other.terms.rank < terms.rank
        }
        takers.insert(taker, at: predecessor.map { $0 + 1 } ?? 0)
    }
}

extension ConsumerTerms {
    /// The consumer of a queue has its rank where the consumer of a stream has its offset.
    fileprivate var rank: Int64 { if case .offset(let rank) = start { min(rank, 1 << 61) } else { 0 } }
}
