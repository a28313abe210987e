// The programs in a world of AMQP. Each has one connection at a time, to any broker, and tells `AmqpOracle` what it sees.

/// Publishes with confirms, a few messages at a time. It repeats none.
final class AmqpPublisher {
    private static let unconfirmedMax = 12

    private let name: String
    private unowned let owner: AmqpWorld
    private var link: AmqpLink?
    private var linkCount = 0
    private var lastTag = 0
    private var unconfirmed: [Int] = []
    /// When it last got basic.ack.
    private(set) var confirmedAt: Int64 = 0
    var isStopped = false

    init(_ name: String, at broker: Machine, _ owner: AmqpWorld) {
        (self.name, self.owner) = (name, owner)
        connect(to: broker)
    }

    var isWaiting: Bool { !unconfirmed.isEmpty }

    private func body(_ tag: Int) -> String { "\(name).\(linkCount)/\(tag)" }

    private func connect(to broker: Machine) {
        linkCount += 1
        _ = AmqpLink("\(name).\(linkCount)", to: broker) { [self] link, event in
            switch event {
            case .opened:
                link.call(.selectConfirms, AmqpFields().bits(0)) { [self] in
                    self.link = link
                    goOn()
                }
            case .confirmed(let last, let isMultiple, let isStored):
                let tags = unconfirmed.filter { $0 == last || isMultiple && $0 < last }
                unconfirmed.removeAll(where: tags.contains)
                owner.world.addTrace("\(link.name) gets \(isStored ? "ack" : "nack") for \(tags)")
                guard isStored else { return }
                confirmedAt = owner.world.now
                for tag in tags { owner.oracle.confirm(body(tag), in: AmqpWorld.queues) }
            case .returned(let body), .delivered(let body, _, _): owner.oracle.violate("\(body) comes back to its publisher")
            case .ended:
                (self.link, lastTag, unconfirmed) = (nil, 0, [])
                owner.reconnect(connect)
            }
        }
    }

    private func goOn() {
        hurry()
        link?.after(owner.world.delay(upTo: 4_000_000), goOn)
    }

    /// Publishes within the next milliseconds.
    func hurry() {
        for _ in 0..<owner.world.number(in: 1...3) {
            link?.after(owner.world.delay(upTo: 5000)) { [self] in
                guard !isStopped, unconfirmed.count < AmqpPublisher.unconfirmedMax else { return }
                lastTag += 1
                unconfirmed.append(lastTag)
                link?.publish(body(lastTag), to: AmqpWorld.exchange, key: AmqpWorld.key)
            }
        }
    }
}

/// One connection of a worker. It holds its messages for a moment or for long, acknowledges most, and after a while makes way for the next.
final class AmqpWorker {
    private let queue: String
    private unowned let owner: AmqpWorld
    private let isTransactional: Bool
    private let prefetch: AmqpFields
    private var held: [Int: AmqpCopy] = [:]
    private var acknowledged: [AmqpCopy] = []
    private var isClosing = false

    private var world: World { owner.world }
    private var oracle: AmqpOracle { owner.oracle }

    static func begin(_ queue: String, at broker: Machine, _ owner: AmqpWorld) {
        _ = AmqpLink(owner.nextName("w"), to: broker, onEvent: AmqpWorker(queue, owner).handle)
    }

    private init(_ queue: String, _ owner: AmqpWorld) {
        (self.queue, self.owner, isTransactional) = (queue, owner, owner.world.chance(40))
        prefetch = AmqpFields().number(0, width: 4).number(owner.world.number(in: 2...8), width: 2).bits(0)
    }

    private func handle(_ link: AmqpLink, _ event: AmqpLink.Event) {
        switch event {
        case .opened:
            if isTransactional { link.call(.selectTransactions) }
            link.call(.qos, prefetch)
            link.call(.consume, .reserved.names(queue, "").bits(0).long([]))
            link.after(world.delay(upTo: 60_000_000)) { self.leave(link) }
        case .delivered(let body, let tag, let isRedelivered):
            guard !isClosing else { return }
            let copy = AmqpCopy(queue: queue, body: body)
            held[tag] = copy
            oracle.deliver(copy, to: link, tag: tag, isRedelivered: isRedelivered)
            let time = !owner.isEnding && world.chance(20) ? 20_000_000 : world.chance(50) ? 500_000 : 3000
            link.after(world.delay(upTo: time)) { self.finish(tag, link) }
        case .returned, .confirmed: oracle.violate("\(link.name) hears of a publish, and has made none")
        case .ended: owner.reconnect { [self] in AmqpWorker.begin(queue, at: $0, owner) }
        }
    }

    private func finish(_ tag: Int, _ link: AmqpLink) {
        guard let copy = held.removeValue(forKey: tag) else { return }
        guard owner.isEnding || world.chance(80) else {
            oracle.release(copy, by: link, tag: tag)
            link.send(.nack, AmqpFields().number(tag, width: 8).bits(2))
            return isTransactional ? link.call(.commit) : ()
        }
        oracle.acknowledge(copy, by: link)
        acknowledged.append(copy)
        link.send(.ack, AmqpFields().number(tag, width: 8).bits(0))
        // The response to any method shows that the broker has read those before it.
        guard isTransactional else { return link.call(.qos, prefetch) { self.oracle.settle(copy, by: link, tag: tag) } }
        link.call(.commit) { self.oracle.store(copy) }
    }

    private func leave(_ link: AmqpLink) {
        isClosing = true
        for (tag, copy) in held.sorted(by: { $0.key < $1.key }) { oracle.release(copy, by: link, tag: tag) }
        held = [:]
        guard world.chance(70) else { return link.end() }
        let start = world.now
        link.call(.closeChannel, AmqpFields().number(200, width: 2).names("").number(0, width: 4)) { [self] in
            // After ten seconds the response comes in any case.
            if world.now - start < 10_000_000_000 { for copy in acknowledged { oracle.store(copy) } }
            link.end()
        }
    }
}
