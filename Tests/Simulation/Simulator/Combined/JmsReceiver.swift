// The client side of a JMS consumer: its prefetch buffer, pulls and acknowledgements. An interruption empties the
// buffer, because the broker dispatches those messages again.

import Basics
import OpenWire

final class JmsReceiver {
    let connection: FailoverConnection
    /// Returns true for a dispatched message that must not reach the buffer.
    var intercept: (JmsMessage) -> Bool = { _ in false }
    /// Runs when a browse ends, or a pull finds no message.
    var onEmptyDispatch: () -> Void = {}
    var onInterruption: () -> Void = {}
    private var info: ConsumerInfo
    private var buffer: [JmsMessage] = []
    private var isPulling = false
    private var lastDelivered: Int64 = -1

    init(_ info: ConsumerInfo, on connection: FailoverConnection) {
        self.info = info
        self.info.consumer.connection = connection.name
        self.connection = connection
        connection.onDispatch = { [self] dispatch in
            isPulling = false
            guard let message = dispatch.message?.body else { return onEmptyDispatch() }
            if !intercept(message) { buffer.append(message) }
        }
        connection.onInterruption = { [self] in
            buffer = []
            isPulling = false
            onInterruption()
        }
    }

    /// Creates the consumer, and tries again after an error.
    func open(completion: @escaping () -> Void) {
        info.consumer.number += 1
        connection.consumer = info
        connection.request(.consumer(info)) { [self] exception in
            guard exception != nil else { return completion() }
            connection.consumer = nil
            connection.after(QueueCluster.second) { self.open(completion: completion) }
        }
    }

    /// Closes the consumer with its prefetched messages and creates another, as Spring does without a consumer cache.
    func reopen(completion: @escaping () -> Void) { close { self.open(completion: completion) } }

    func close(completion: @escaping () -> Void) {
        var removal = RemoveInfo()
        removal.object = .consumer(info.consumer)
        removal.lastDelivered = exchange(&lastDelivered, with: -1)
        connection.consumer = nil
        buffer = []
        isPulling = false
        connection.request(.remove(removal)) { _ in completion() }
    }

    /// Without a prefetch, an empty buffer starts a pull, which returns immediately, waits forever or has a timeout.
    func receive() -> JmsMessage? {
        guard buffer.isEmpty else {
            lastDelivered = buffer[0].id.brokerSequence
            return buffer.removeFirst()
        }
        guard info.prefetch == 0, connection.isConnected, !isPulling else { return nil }
        pull(timeout: [-1, 0, 1000][connection.simulator.number(in: 0...2)])
        return nil
    }

    /// `timeout` is in milliseconds. -1 returns immediately, and 0 waits forever.
    func pull(timeout: Int64) {
        isPulling = true
        var pull = MessagePull()
        pull.consumer = info.consumer
        pull.timeout = timeout
        connection.send(.pull(pull))
    }

    /// Redelivers messages from the client's memory, as after a rollback.
    func redeliver(_ messages: [JmsMessage]) { buffer.insert(contentsOf: messages, at: 0) }

    /// Acknowledges consecutive messages as one range. Deliveries are reported singly, without a first message.
    func acknowledge(_ messages: [JmsMessage], as kind: MessageAck.Kind, in transaction: TransactionId? = nil) {
        var ack = MessageAck()
        ack.consumer = info.consumer
        ack.kindCode = kind.rawValue
        ack.transaction = transaction
        ack.first = kind == .delivered ? nil : messages.first?.id
        ack.last = messages.last?.id
        ack.count = Int32(clamping: messages.count)
        connection.send(.ack(ack))
    }
}
