// Consumer ordering on the queue leader, and the rules for exclusive, standby and single active consumers.
//
// The leader assigns each new consumer a rank, which the consumer's broker resends to every later leader. The
// subscription order, and therefore the single active consumer, survives a leader change without being stored.

import Basics
import CoordinatorKit
import MetadataService

extension WorkQueue {
    func subscribe(_ options: ConsumerOptions, of broker: AttachedBroker) -> QueueResponse {
        guard !violatesExclusiveUse(options) else { return QueueResponse(rejection: .exclusiveUse) }
        guard consumers.count + browsers.count < LeaderConsumer.maxPerQueue else {
            return QueueResponse(rejection: .tooManyConsumers)
        }
        guard !options.isBrowser else {
            var bounded = options
            bounded.browseEnd = store.end
            addBrowser(bounded, of: broker)
            return QueueResponse(start: store.end)
        }
        guard !exceedsSelectorLimit(options) else { return QueueResponse(rejection: .tooManySelectors) }
        // Using the wall clock keeps the rank above those of consumers whose brokers are currently unreachable.
        lastRank = max(lastRank + 1, moment.wallClock.milliseconds)
        var ranked = options
        ranked.rank = lastRank
        register(LeaderConsumer(broker, options: ranked, registeredAt: moment.wallClock))
        return QueueResponse(start: lastRank)
    }

    private func violatesExclusiveUse(_ options: ConsumerOptions) -> Bool {
        guard !options.isBrowser else { return false }
        return consumers.first?.options.isExclusive == true
            || options.isExclusive && (!consumers.isEmpty || settings.declaresSingleActiveConsumer)
    }

    /// Restores a previously accepted consumer. If another became the exclusive or active consumer while its broker was
    /// unreachable, it is displaced instead, and its broker closes its connection. `active` is the consumer that has
    /// been receiving messages, or nil while brokers reattach to a new leader.
    func restore(_ consumer: LeaderConsumer, active: LeaderConsumer?) {
        guard !consumer.options.isBrowser else { return addBrowser(consumer.options, of: consumer.broker) }
        guard !consumer.options.isCanceled else { return restoreDeparture(of: consumer) }
        let rank = consumer.options.rank
        var isDisplaced = violatesExclusiveUse(consumer.options)
        if settings.hasSingleActiveConsumer, let active, rank > 0,
            !ordersByPriority || consumer.options.priority == active.options.priority
        {
            isDisplaced = isDisplaced || rank < active.options.rank
        }
        guard !isDisplaced else {
            if consumer.broker.supportsDisplacement {
                return emit(.send(.consumerDisplaced(consumer: consumer.options.id), to: consumer.broker))
            }
            // An older broker cannot be told to close the connection.
            if settings.hasSingleActiveConsumer { consumers.insert(consumer, at: consumers.count) }
            return
        }
        lastRank = max(lastRank, rank)
        // Consumers that subscribed under an older release all have rank 0. Among them, the consumer with unacked
        // messages was the active one.
        let wasActive =
            active.map { $0.broker.node == consumer.broker.node && $0.options.id == consumer.options.id }
            ?? (consumer.unackedCount > 0)
        register(consumer, winsTie: wasActive)
        if consumer.options.usesGroups, consumer.unackedCount > 0 { selection.ownerRecoveryId = 0 }
    }

    /// Makes the successors of a canceled consumer wait for its unacked messages again.
    private func restoreDeparture(of consumer: LeaderConsumer) {
        openCursor(for: consumer)
        departing.append(consumer)
        if consumer.options.usesGroups { selection.ownerRecoveryId = 0 }
    }

    private func register(_ consumer: LeaderConsumer, winsTie: Bool = false) {
        add(consumer, winsTie: winsTie)
        openCursor(for: consumer)
        if consumer.options.isStandby { chooseActiveStandby() }
    }

    /// Removes a consumer or a browser.
    func removeConsumer(_ id: Int64, of broker: AttachedBroker) {
        if !browsers.isEmpty { browsers.removeAll { $0.broker === broker && $0.options.id == id } }
        remove(consumers.withId(id, of: broker))
    }

    /// Removes a broker's consumers and browsers. Returns whether it had consumers.
    func removeConsumers(of node: NodeId) -> Bool {
        if !browsers.isEmpty { browsers.removeAll { $0.broker.node == node } }
        let ended = consumers.filter { $0.broker.node == node }
        remove(ended)
        return !ended.isEmpty
    }

    private func remove(_ ended: [LeaderConsumer]) {
        guard !ended.isEmpty else { return }
        for consumer in ended.reversed() {
            if let index = consumers.position(of: consumer) { consumers.remove(at: index) }
        }
        if ended.contains(where: \.options.isStandby) { chooseActiveStandby() }
        departing += ended.filter { $0.ownsGroups || $0.options.isStandby }
        handingOver += ended.filter {
            $0.broker.repeatsCancels && (settings.hasSingleActiveConsumer || $0.options.isExclusive)
        }
        closeCursors(of: ended.filter { !$0.ownsGroups && !$0.options.isStandby })
        markUsed()
    }

    /// Ends the departing consumers whose messages have all been settled or requeued.
    func finishDepartures() {
        guard !departing.isEmpty || !handingOver.isEmpty else { return }
        let isFinished = { (consumer: LeaderConsumer) in consumer.unackedCount == 0 || !consumer.broker.isAttached }
        handingOver.removeAll(where: isFinished)
        closeCursors(of: departing.filter(isFinished))
        departing.removeAll(where: isFinished)
    }

    /// Settles with the share partition whether the single active consumer is among `consumers`. Until the brokers have
    /// reattached, it may be one that has not been reported yet.
    func competeWithShareConsumers() {
        let isCompeting =
            settings.hasSingleActiveConsumer
            && (!consumers.isEmpty || !handingOver.isEmpty || !hasFinishedReattach && store.readyCount > 0)
        let isChosen = store.competeForSingleActive(isCompeting)
        yieldsToShareConsumer = isCompeting && !isChosen
        // A Kafka consumer also loses its place by not polling.
        if yieldsToShareConsumer { wake(at: now + .seconds(1)) }
    }

    func reorderConsumers() {
        let all = Array(consumers)
        for index in all.indices.reversed() { consumers.remove(at: index) }
        for consumer in all { add(consumer) }
    }

    /// The highest priority wins, then the earliest subscription.
    private func chooseActiveStandby() {
        activeStandby = consumers.lazy.filter(\.options.isStandby).min {
            ($1.options.priority, $0.options.rank) < ($0.options.priority, $1.options.rank)
        }
    }

    private var ordersByPriority: Bool { !settings.hasSingleActiveConsumer || settings.kind == .quorum }

    /// Inserts a consumer after those with the same priority and no more message groups, or by rank in
    /// single-active-consumer mode.
    func add(_ consumer: LeaderConsumer, winsTie: Bool = false) {
        usage.hadConsumer = true
        let options = consumer.options
        let end = settings.hasSingleActiveConsumer ? consumers.count : consumers.endOfPriority(options.priority)
        let predecessor = consumers[..<end].lastIndex { other in
            if ordersByPriority, other.options.priority != options.priority {
                return other.options.priority > options.priority
            }
            guard settings.hasSingleActiveConsumer else { return other.groupCount <= consumer.groupCount }
            return other.options.rank == options.rank ? !winsTie : other.options.rank < options.rank
        }
        consumers.insert(consumer, at: predecessor.map { $0 + 1 } ?? 0)
    }
}

extension ConsumerOptions {
    /// A queue consumer's place in the subscription order. In peer messages, it shares the field of a stream consumer's
    /// offset.
    fileprivate var rank: Int64 {
        get { if case .offset(let rank) = start { min(rank, 1 << 61) } else { 0 } }
        set { start = .offset(newValue) }
    }
}
