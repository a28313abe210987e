// One AMQP connection in transaction mode. Each commit settles all deliveries so far and publishes new messages.

import Basics

final class AmqpMover {
    /// With an `exchange`, the message is delayed there.
    typealias Target = (queue: String, exchange: String)

    private let source: String?
    private let ledger: MessageLedger
    private var link: AmqpLink?
    private var pendingCommit: MessageLedger.Commit?
    private(set) var received: [(name: String, tag: Int)] = []

    /// Without a `source`, the commits only publish.
    init(from source: String?, ledger: MessageLedger) {
        self.source = source
        self.ledger = ledger
    }

    var isCommitting: Bool { pendingCommit != nil }
    var canCommit: Bool { link != nil && !isCommitting }

    func handle(_ link: AmqpLink, event: AmqpLink.Event) {
        switch event {
        case .opened:
            if let source { link.call(.consume, fields: .reserved.shortStrings(source, "").bits(0).long([])) }
            link.call(.selectTransactions) { self.link = link }
        case .delivered(let body, let tag, let isRedelivered):
            ledger.checkDelivery(of: body, isNew: !isRedelivered)
            received.append((body, tag))
        case .ended:
            self.link = nil
            if let commit = pendingCommit.take(), link.closeReason.contains("nothing was stored") {
                ledger.rollBack(commit)
            }
        case .returned(let body): ledger.recordViolation("\(body) has no route")
        case .confirmed: ledger.recordViolation("\(link.name) gets a confirm in transaction mode")
        }
    }

    /// Sends one message to each target. Does nothing unless `canCommit`.
    func commit(to targets: [Target], rejecting rejected: String? = nil, onSuccess: @escaping () -> Void = {}) {
        guard let link, canCommit else { return }
        let inputs = exchange(&received, with: [])
        let outputs = targets.map { ledger.send(from: "amqp-mover", to: $0.queue) }
        let commit = ledger.beginCommit(inputs: inputs.map(\.name), outputs: outputs)
        pendingCommit = commit
        link.after(0) { [self] in
            let simulator = link.broker.simulator
            // The short delay expires before the commit is decided.
            let headers = AmqpFields().field("x-delay", value: simulator.chance(50) ? 1 : 2000)
            for (name, target) in zip(outputs, targets) {
                link.publish(name, to: target.exchange, key: target.queue, headers: headers)
            }
            for input in inputs {
                link.send(
                    input.name == rejected ? .nack : .ack, fields: AmqpFields().number(input.tag, width: 8).bits(0))
            }
            link.call(.commit) { [self] in
                pendingCommit = nil
                ledger.confirm(commit)
                onSuccess()
            }
        }
    }
}
