// What must be true of durable queues of AMQP, whatever happens to their brokers:
//
// 1. Confirmed is never lost: in the end a worker of each of its queues has acknowledged the message.
// 2. What is stored as acknowledged never comes again. A client knows that from tx.commit-ok, or from a channel.close-ok in time. Before that
//    its broker repeats the acknowledgement to each new leader, unless it is troubled.
// 3. What is held by the living is held by nobody else. A broker is troubled while it is down, fenced, slow, stands still or is cut off: what
//    its channels hold then may go to others, and what they get then may have gone to others.
// 4. Each delivery of a message after its first is marked. A log has each message once, and those of one channel in their order.
// 5. After bind-ok in calm times a publish at any broker follows the binding.

/// A message in one of its queues. Its body is the name of the channel that has published it, a slash, and its number there.
struct AmqpCopy: Hashable, CustomStringConvertible {
    let queue: String
    let body: String

    var description: String { "\(body) of \(queue)" }
}

final class AmqpOracle {
    /// A client learns within this time that its connection has ended.
    private static let noticeTime: Int64 = 200_000_000
    /// Brokers find each other again within this time after a trouble.
    private static let recoveryTime: Int64 = 2_000_000_000

    private struct Hold {
        let link: AmqpLink
        let tag: Int
        let since: Int64
        /// The broker has the acknowledgement, so that the end of the connection gives nothing back.
        var isSettled = false
    }

    private let world: World
    private(set) var violations: [String] = []
    private var troubledUntil: [String: Int64] = [:]
    private var confirmed: [AmqpCopy] = []
    private var acknowledged: Set<AmqpCopy> = []
    private var storedAt: [AmqpCopy: Int64] = [:]
    private var holds: [AmqpCopy: [Hold]] = [:]
    private var delivered: Set<AmqpCopy> = []
    private var unmarked: Set<AmqpCopy> = []
    /// The number of the last message in the log, by queue and channel.
    private var lastLogged: [[String]: Int] = [:]

    init(_ world: World) { self.world = world }

    func violate(_ text: String) {
        world.addTrace("VIOLATION \(text)")
        if violations.count < 3 { violations.append(text) }
    }

    /// `broker` is troubled from now on for `duration` nanoseconds.
    func trouble(_ broker: Machine, for duration: Int64 = 0) {
        troubledUntil[broker.name] = max(troubledUntil[broker.name] ?? 0, world.now + duration + AmqpOracle.recoveryTime)
    }

    private func wasTroubled(_ link: AmqpLink, since time: Int64) -> Bool { troubledUntil[link.broker.name] ?? 0 >= time }

    // MARK: Publishers and logs

    func confirm(_ body: String, in queues: [String]) { confirmed += queues.map { AmqpCopy(queue: $0, body: body) } }

    /// What is confirmed, and no worker has acknowledged.
    var missing: [AmqpCopy] { confirmed.filter { !acknowledged.contains($0) } }

    /// `copy` is the next record of its log.
    func log(_ copy: AmqpCopy) {
        let parts = copy.body.split(separator: "/").map(String.init)
        guard parts.count == 2, let number = Int(parts[1]) else { return violate("nobody has published \(copy)") }
        guard let last = lastLogged.updateValue(number, forKey: [copy.queue, parts[0]]), last >= number else { return }
        violate("the log has \(copy) behind number \(last) of its channel")
    }

    // MARK: Workers

    func deliver(_ copy: AmqpCopy, to link: AmqpLink, tag: Int, isRedelivered: Bool) {
        world.addTrace("\(link.name) gets \(copy)\(isRedelivered ? " again" : "")")
        let (now, mayBeLate) = (world.now, wasTroubled(link, since: world.now))
        let isKnown = !delivered.insert(copy).inserted
        if !isRedelivered, !unmarked.insert(copy).inserted || isKnown && !mayBeLate {
            violate("\(link.name) gets \(copy) again, and it is not marked")
        }
        if !mayBeLate, storedAt[copy] ?? .max < now - AmqpOracle.noticeTime {
            violate("\(copy) is stored as acknowledged, and goes to \(link.name)")
        }
        for other in holds[copy] ?? [] where !mayBeLate {
            world.after(AmqpOracle.noticeTime) { [self] in
                guard !link.hasEnded, other.isSettled || !other.link.hasEnded, !wasTroubled(other.link, since: other.since) else {
                    return
                }
                violate("\(other.link.name) \(other.isSettled ? "has acknowledged" : "holds") \(copy), and \(link.name) gets it")
            }
        }
        holds[copy, default: []].append(Hold(link: link, tag: tag, since: now))
    }

    /// The client gives the message back.
    func release(_ copy: AmqpCopy, by link: AmqpLink, tag: Int) {
        world.addTrace("\(link.name) gives \(copy) back")
        holds[copy]?.removeAll { $0.link === link && $0.tag == tag }
    }

    /// The client sends its acknowledgement.
    func acknowledge(_ copy: AmqpCopy, by link: AmqpLink) {
        world.addTrace("\(link.name) acknowledges \(copy)")
        acknowledged.insert(copy)
    }

    /// The broker has read the acknowledgement.
    func settle(_ copy: AmqpCopy, by link: AmqpLink, tag: Int) {
        if let index = holds[copy]?.firstIndex(where: { $0.link === link && $0.tag == tag }) {
            holds[copy]?[index].isSettled = true
        }
    }

    /// The broker says that the acknowledgement is stored.
    func store(_ copy: AmqpCopy) {
        world.addTrace("\(copy) is stored as acknowledged")
        storedAt[copy] = storedAt[copy] ?? world.now
    }
}
