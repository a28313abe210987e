// The JMS operations of `QueueModelScenario`. They run in the background, and report to the `QueueHistory`.

import Basics
import OpenWire

final class ModelJmsClients {
    private let cluster: QueueCluster
    private let history: QueueHistory
    /// A failover connection never closes, so the operations share a few.
    private var idleConnections: [FailoverConnection] = []
    private var serial: Int64 = 0

    init(_ cluster: QueueCluster, history: QueueHistory) {
        self.cluster = cluster
        self.history = history
    }

    private var simulator: Simulator { cluster.simulator }

    private func nextSerial() -> Int64 {
        serial += 1
        return serial
    }

    private func withConnection(_ work: @escaping (FailoverConnection) -> Void) {
        let connection = idleConnections.popLast() ?? FailoverConnection("jms\(nextSerial())", to: cluster)
        func start() { connection.isConnected ? work(connection) : connection.after(100_000_000, action: start) }
        connection.after(0, action: start)
    }

    private func encode(_ message: ModelMessage, on connection: FailoverConnection) -> JmsMessage {
        let destination = JmsDestination(.queue, name: message.queue.plan.name)
        var encoded = JmsMessage(message.body, to: destination, from: connection, sequence: nextSerial())
        encoded.priority = .init(clamping: message.priority ?? 0)
        encoded.group = message.group?.id
        if message.group?.isLast == true { encoded.groupSequence = -1 }
        return encoded
    }

    /// `next` runs after a successful send.
    func send(message makeMessage: @escaping () -> ModelMessage, then next: @escaping () -> Void) {
        withConnection { [self] connection in
            let message = makeMessage()
            let request = history.beginRequest("JMS send", to: message.queue)
            connection.request(.message(encode(message, on: connection))) { [self] exception in
                request.end = history.now
                history.finish([message], as: exception == nil ? .confirmed(at: history.now) : .nacked(at: history.now))
                idleConnections.append(connection)
                if exception == nil { next() }
            }
        }
    }

    func commit(messages makeMessages: @escaping () -> [ModelMessage], then next: @escaping () -> Void) {
        withConnection { [self] connection in
            var step = TransactionInfo()
            step.transaction = TransactionId(nextSerial())
            step.step = TransactionInfo.begin
            connection.sendInTransaction(.transaction(step))
            let messages = makeMessages()
            for message in messages {
                var encoded = encode(message, on: connection)
                encoded.transaction = step.transaction
                message.releasedAt = history.now
                connection.sendInTransaction(.message(encoded))
            }
            step.step = TransactionInfo.commit
            let request = history.beginRequest("JMS commit", to: nil)
            connection.endTransaction(step) { [self] exception in
                request.end = history.now
                idleConnections.append(connection)
                guard exception?.message != FailoverConnection.inDoubtMessage else { return }
                guard exception == nil else {
                    return history.finish(messages, as: .aborted(at: history.now, isFull: false))
                }
                history.finish(messages, as: .confirmed(at: history.now))
                next()
            }
        }
    }

    private func makeReceiver(
        of queue: ModelQueue, prefetch: Int, isBrowser: Bool = false, on connection: FailoverConnection
    ) -> JmsReceiver {
        var info = ConsumerInfo()
        info.consumer.number = nextSerial() * 1000
        info.destination = JmsDestination(.queue, name: queue.plan.name)
        info.prefetch = Int32(clamping: prefetch)
        info.isBrowser = isBrowser
        return JmsReceiver(info, on: connection)
    }

    private func close(_ receiver: JmsReceiver) {
        receiver.close { self.idleConnections.append(receiver.connection) }
    }

    func browse(_ queue: ModelQueue, prefetch: Int) {
        withConnection { [self] connection in
            let receiver = makeReceiver(of: queue, prefetch: prefetch, isBrowser: true, on: connection)
            let request = history.beginRequest("JMS browse", to: queue, mayWaitForMemory: true)
            var names: Set<String> = []
            receiver.intercept = { [history, unowned receiver] copy in
                history.recordBrowsed(copy.text)
                names.insert(copy.text.messageName)
                receiver.acknowledge([copy], as: .standard)
                return true
            }
            receiver.onEmptyDispatch = { [self, unowned receiver] in
                request.end = history.now
                queue.browses.append((names, request))
                close(receiver)
            }
            receiver.open {}
        }
    }

    /// Calls `receiveNoWait` on a new consumer without a prefetch.
    func poll(_ queue: ModelQueue) {
        withConnection { [self] connection in
            let receiver = makeReceiver(of: queue, prefetch: 0, on: connection)
            let consumer = history.addConsumer(.get, to: queue)
            let request = history.beginRequest("JMS poll", to: queue, mayWaitForMemory: true)
            var isInterrupted = false
            func finishRequest() {
                guard request.end == .max else { return }
                request.end = history.now
                // A message can follow an empty response, because the leader learns later that the pull has ended.
                connection.after(QueueHistory.latency) { [self] in
                    consumer.mayHaveLostMessages = isInterrupted
                    consumer.end(at: history.now)
                    close(receiver)
                }
            }
            receiver.intercept = { [history] delivered in
                if let message = history.deliver(delivered.text, to: consumer) {
                    history.settle(message, as: .ack, by: consumer)
                }
                receiver.acknowledge([delivered], as: .standard)
                finishRequest()
                return true
            }
            receiver.onEmptyDispatch = {
                queue.counts.append((0, request))
                finishRequest()
            }
            receiver.open {
                receiver.onInterruption = {
                    isInterrupted = true
                    finishRequest()
                }
                receiver.pull(timeout: -1)
            }
        }
    }

    func consume(_ queue: ModelQueue, prefetch: Int, for duration: Int64) {
        withConnection { [self] connection in
            let receiver = makeReceiver(of: queue, prefetch: prefetch, on: connection)
            let consumer = history.addConsumer(.subscription(prefetch: prefetch), to: queue)
            receiver.intercept = { [history, unowned receiver] delivered in
                guard let message = history.deliver(delivered.text, to: consumer) else { return true }
                history.settle(message, as: .ack, by: consumer)
                receiver.acknowledge([delivered], as: .standard)
                return true
            }
            receiver.open { [self] in
                consumer.subscribedAt = history.now
                consumer.updateWait(at: history.now)
                connection.after(duration) { [self] in
                    consumer.end(at: history.now)
                    close(receiver)
                }
            }
        }
    }
}
