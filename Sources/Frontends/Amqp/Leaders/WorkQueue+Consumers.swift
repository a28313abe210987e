// The consumers of a queue at its leader: their order, and the rules for exclusive and single active consumers.
//
// The leader gives each new consumer a rank, which the consumer's broker repeats to every later leader. So the order of
// subscription, and with it the single active consumer, survives a change of leader without being stored.

import Basics
import MetadataService

extension WorkQueue {
    func subscribe(_ options: ConsumerOptions, of broker: AttachedBroker) -> QueueResponse {
        guard !violatesExclusiveUse(options) else { return QueueResponse(rejection: .exclusiveUse) }
        guard consumers.count < QueueLeaders.maxConsumers else { return QueueResponse(rejection: .tooManyConsumers) }
        // The time keeps the rank above those of consumers whose brokers are unreachable at the moment.
        lastRank = max(lastRank + 1, engine.node.wallClock.milliseconds)
        var ranked = options
        ranked.start = .offset(lastRank)
        add(LeaderConsumer(broker, options: ranked, start: engine.node.wallClock))
        return QueueResponse(start: lastRank)
    }

    private func violatesExclusiveUse(_ options: ConsumerOptions) -> Bool {
        consumers.first?.options.isExclusive == true
            || options.isExclusive && (!consumers.isEmpty || settings.hasSingleActiveConsumer)
    }

    /// Restores a previously accepted consumer, unless another took its place while its broker was unreachable.
    /// `active` is the consumer that has been receiving messages, or nil while brokers reattach to a new leader.
    func restore(_ leaderConsumer: LeaderConsumer, active: LeaderConsumer?) {
        let rank = leaderConsumer.options.rank
        var isDisplaced = violatesExclusiveUse(leaderConsumer.options)
        if settings.hasSingleActiveConsumer, let active, rank > 0,
            !ordersByPriority || leaderConsumer.options.priority == active.options.priority
        {
            isDisplaced = isDisplaced || rank < active.options.rank
        }
        guard !isDisplaced else {
            if engine.peerTransport.supportsQueueRecovery(leaderConsumer.broker.node) {
                return leaderConsumer.broker.send(.displaced(consumer: leaderConsumer.options.id))
            }
            // An older broker cannot be told to close the connection.
            if settings.hasSingleActiveConsumer { consumers.append(leaderConsumer) }
            return
        }
        lastRank = max(lastRank, rank)
        // Consumers that subscribed at an older release all have rank 0. The one with unacknowledged messages was
        // active.
        let wasActive =
            active.map { $0.broker.node == leaderConsumer.broker.node && $0.options.id == leaderConsumer.options.id }
            ?? (leaderConsumer.unackedCount > 0)
        add(leaderConsumer, winsTie: wasActive)
    }

    private var ordersByPriority: Bool { !settings.hasSingleActiveConsumer || settings.kind == .quorum }

    /// Inserts a consumer behind those of its priority, or by rank if only one consumer is active.
    func add(_ leaderConsumer: LeaderConsumer, winsTie: Bool = false) {
        hadConsumer = true
        let options = leaderConsumer.options
        let predecessor = consumers.lastIndex { other in
            if ordersByPriority, other.options.priority != options.priority {
                return other.options.priority > options.priority
            }
            guard settings.hasSingleActiveConsumer else { return true }
            return other.options.rank == options.rank ? !winsTie : other.options.rank < options.rank
        }
        consumers.insert(leaderConsumer, at: predecessor.map { $0 + 1 } ?? 0)
    }
}

extension ConsumerOptions {
    /// Queue consumers store their rank in the field that stream consumers use for their offset.
    fileprivate var rank: Int64 { if case .offset(let rank) = start { min(rank, 1 << 61) } else { 0 } }
}
