// The Kafka operations of `QueueModelScenario`. They run in the background, and report to the `QueueHistory`.

import Basics
import Bytes
import ClientCore
import KafkaProtocol

final class ModelKafkaClients {
    private let cluster: QueueCluster
    private let history: QueueHistory
    private let clients: CombinedClients
    private lazy var client = clients.makeClient("transactions")
    private var transactionCount = 0

    init(_ cluster: QueueCluster, history: QueueHistory) {
        self.cluster = cluster
        self.history = history
        clients = CombinedClients(cluster, ledger: MessageLedger(cluster.simulator))
    }

    private var simulator: Simulator { cluster.simulator }

    func produce(_ message: ModelMessage) {
        let queue = message.queue.plan.name
        let request = CombinedClients.produceRequest(message.body, headers: [], to: queue, in: simulator)
        clients.withLeader(of: queue, completion: {}) { [history] peer, finish in
            peer.call(request, version: 9) { response in
                let code = response?.responses.first?.partitionResponses.first?.errorCode
                if code == ErrorCode.none { history.finish([message], as: .confirmed(at: history.now)) }
                finish()
            }
        }
    }

    /// Keeps a transaction open for up to eight seconds, and then commits, aborts or abandons it.
    func transact(messages makeMessages: @escaping () -> [ModelMessage]) {
        guard let loop = client.loop as? VirtualLoop else { preconditionFailure("the client runs in the simulator") }
        transactionCount += 1
        let producer = TransactionV2Producer(client, transactionalId: "x\(transactionCount)", timeout: .seconds(10))
        func end(_ messages: [ModelMessage]) {
            let deadline = loop.now + .seconds(10)
            guard simulator.chance(60) else {
                guard simulator.chance(70) else { return }
                return producer.abort(deadline: deadline) { [history] result in
                    if case .success = result { history.finish(messages, as: .aborted(at: history.now, isFull: false)) }
                }
            }
            for message in messages { message.releasedAt = history.now }
            producer.commit(deadline: deadline) { [history] result in
                if case .success = result { history.finish(messages, as: .confirmed(at: history.now)) }
            }
        }
        loop.enter(after: 0) { [self] in
            producer.begin(deadline: loop.now + .seconds(10)) { [self] result in
                guard case .success = result else { return }
                let messages = makeMessages()
                for message in messages {
                    producer.send(ByteSlice(message.body.utf8), to: TopicPartition(message.queue.plan.topic, 0))
                }
                loop.enter(after: simulator.delay(upTo: simulator.pick([100_000, 8_000_000]))) { end(messages) }
            }
        }
    }

    /// Fetches and accepts records in one share session.
    func consume(_ queue: ModelQueue) {
        let consumer = history.addConsumer(.shareGroup, to: queue)
        var isWanted = true
        let takeTurn = { [history] in
            if !isWanted { consumer.end(at: history.now) }
            return exchange(&isWanted, with: false)
        }
        clients.consumeAsShareGroup(queue.plan.name, while: takeTurn) { [history] body in
            guard let message = history.deliver(body, to: consumer) else { return }
            history.settle(message, as: .uncertainAck, by: consumer)
        }
    }
}
