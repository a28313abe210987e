// A transacted JMS session that moves messages to other queues, a few at a time and some with a delay. It rolls back
// some transactions, and loses its connection in the middle of some, or during their commit.
//
// Like ActiveMQ's client, it continues a transaction after a failover if all of its messages are dispatched again, and
// otherwise rolls back. It gives up on messages after a few rollbacks, and the broker then dead-letters them.

import Bytes
import OpenWire

final class JmsMover {
    private static let maxRedeliveries: Int32 = 2

    private let receiver: JmsReceiver
    private let targets: [JmsDestination]
    private let ledger: MessageLedger
    private var transactionNumber: Int64 = 0
    private var sendCount: Int64 = 0
    /// The messages that the open transaction has received, and the names of their copies.
    private var received: [JmsMessage] = []
    private var copies: [String] = []
    /// The received messages that have not been dispatched again since an interruption.
    private var awaited: Set<String> = []

    init(from receiver: JmsReceiver, to targets: [JmsDestination], ledger: MessageLedger) {
        self.receiver = receiver
        self.targets = targets
        self.ledger = ledger
        receiver.onInterruption = { [self] in awaited = Set(received.map(\.text)) }
        receiver.intercept = { [self] message in
            guard awaited.remove(message.text) != nil else { return false }
            receiver.acknowledge([message], as: .delivered)
            return true
        }
    }

    private var connection: FailoverConnection { receiver.connection }
    private var simulator: Simulator { connection.simulator }

    func start() { receiver.open(completion: proceed) }

    private func proceed() {
        connection.after(100_000_000 + simulator.delay(upTo: 400_000)) { [self] in
            guard connection.isConnected else { return proceed() }
            while received.count < 3, let message = receiver.receive() { copy(message) }
            if received.count > 1, simulator.chance(10) { connection.interrupt() }
            guard connection.isConnected, !received.isEmpty, simulator.chance(30) else { return proceed() }
            if awaited.isEmpty, simulator.chance(70) { commit() } else { rollBack() }
        }
    }

    private func copy(_ message: JmsMessage) {
        if received.isEmpty {
            transactionNumber += 1
            connection.sendInTransaction(.transaction(step(TransactionInfo.begin)))
        }
        received.append(message)
        receiver.acknowledge([message], as: .delivered)
        let target = targets[simulator.number(in: 0...targets.count - 1)]
        let name = ledger.send(from: "jms-mover", to: target.name)
        copies.append(name)
        sendCount += 1
        var copy = JmsMessage(name, to: target, from: connection, sequence: sendCount)
        if simulator.chance(20) {
            let delay: Int64 = simulator.chance(50) ? 1 : 2000
            copy.properties = PropertyMap([.init("AMQ_SCHEDULED_DELAY", value: .long(delay))]).encoded
        }
        copy.transaction = TransactionId(transactionNumber)
        connection.sendInTransaction(.message(copy))
    }

    private func commit() {
        let commit = ledger.beginCommit(inputs: received.map(\.text), outputs: copies)
        receiver.acknowledge(received, as: .standard, in: TransactionId(transactionNumber))
        connection.endTransaction(step(TransactionInfo.commit)) { [self] exception in
            if let exception {
                // Every error from a broker must mean that nothing was stored.
                if exception.message != FailoverConnection.inDoubtMessage { ledger.rollBack(commit) }
                return redeliver()
            }
            ledger.confirm(commit)
            finishTransaction()
        }
        if simulator.chance(15) { connection.after(simulator.delay(upTo: 100_000), action: connection.interrupt) }
    }

    private func rollBack() {
        for name in copies { ledger.abort(name) }
        connection.endTransaction(step(TransactionInfo.rollback)) { [self] _ in redeliver() }
    }

    private func redeliver() {
        var held = received.filter { !awaited.contains($0.text) }
        for index in held.indices { held[index].redeliveryCount += 1 }
        if let first = held.first, first.redeliveryCount > JmsMover.maxRedeliveries {
            receiver.acknowledge(held, as: .poison)
        } else {
            receiver.redeliver(held)
        }
        finishTransaction()
    }

    private func finishTransaction() {
        received = []
        copies = []
        awaited = []
        proceed()
    }

    private func step(_ code: UInt8) -> TransactionInfo {
        var info = TransactionInfo()
        info.transaction = TransactionId(transactionNumber)
        info.step = code
        return info
    }
}
