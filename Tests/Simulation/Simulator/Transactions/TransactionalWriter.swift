// Simulated processes with a transactional ID. Each chooses its transaction protocol version at random, independently
// of its predecessor.

import Basics
import Bytes
import ClientCore
import Environment

/// A process that writes in transactions.
class TransactionalProcess: ClusterClientProcess {
    let internet: VirtualInternet
    let chance: RandomStream
    let transactionalId: String
    var olderProtocolPercent = 50
    private(set) var isOver = false
    /// Asked to stop between two transactions.
    var isEnding = false
    private(set) var committedCount = 0
    private(set) lazy var producer = makeProducer()

    init(
        _ name: String, of transactionalId: String, _ internet: VirtualInternet, _ oracle: ClusterOracle,
        _ plan: ClusterPlan, _ chance: RandomStream
    ) {
        self.internet = internet
        self.chance = chance
        self.transactionalId = transactionalId
        super.init(name, oracle.simulator, internet, oracle, plan.bootstrap)
    }

    private func makeProducer() -> any TransactionalProducer {
        let timeout = Duration.seconds(chance.chance(50) ? 8 : 20)
        guard chance.chance(olderProtocolPercent), let loop = client.loop as? VirtualLoop else {
            return TransactionV2Producer(client, transactionalId: transactionalId, timeout: timeout)
        }
        simulator.addTrace("\(name) speaks the older protocol")
        let connections = VersionedConnections(client, on: loop, internet: internet)
        return TransactionV1Producer(
            client, connections: connections, transactionalId: transactionalId, chance: chance, timeout: timeout
        ) { [unowned self] in mayStall }
    }

    func deadline() -> Instant { client.loop.now + .seconds(20) }

    /// Takes over the transactional id.
    func start(_ completion: @escaping () -> Void) {
        onLoop { [self] in
            producer.begin(deadline: deadline()) { [self] result in
                guard !isOver else { return }
                if case .failure(let error) = result {
                    simulator.addTrace("\(name) gets no identity: \(error)")
                    return crash()
                }
                completion()
            }
        }
    }

    func recordCommit() { committedCount += 1 }

    /// Whether the process may pause and delay requests. True until fault injection ends.
    var mayStall = true

    /// Nothing of the process runs for a while, and then it goes on where it was.
    func stall(milliseconds: Int) {
        simulator.addTrace("\(name) stands still for \(milliseconds) ms")
        lifetime.stalledUntil = simulator.now + Int64(milliseconds) * 1_000_000
    }

    func crash() {
        guard !isOver else { return }
        simulator.addTrace("\(name) ends")
        isOver = true
        lifetime.isAlive = false
        internet.died(lifetime)
    }
}

/// Writes a few records in each transaction.
final class TransactionalWriter: TransactionalProcess {
    private let transactionOracle: TransactionOracle
    private let partitionCount: Int
    private(set) var isIdle = true
    private var number = 0

    init(
        _ name: String, of transactionalId: String, internet: VirtualInternet, oracle: ClusterOracle,
        transactionOracle: TransactionOracle, plan: ClusterPlan, chance: RandomStream, partitionCount: Int
    ) {
        self.transactionOracle = transactionOracle
        self.partitionCount = partitionCount
        super.init(name, of: transactionalId, internet, oracle, plan, chance)
    }

    func start() { start { self.next() } }

    private func next() {
        isIdle = true
        guard !isOver, !isEnding else { return }
        onLoop(after: Int64(chance.number(in: 1...300)) * 1_000_000) { self.write() }
    }

    private func write() {
        guard !isOver, !isEnding else { return }
        isIdle = false
        number += 1
        let transaction = "\(name).\(number)"
        let count = chance.number(in: 1...6)
        let commits = !chance.chance(25)
        transactionOracle.begin(transaction, count: count)
        for index in 0..<count {
            let partition = Int32(chance.number(in: 0...partitionCount - 1))
            producer.send(
                ByteSlice(Array("\(transaction)/\(index)".utf8)),
                to: TopicPartition(ClusterTransactions.topic, partition))
        }
        // Some transactions stay open for a while, and some for too long.
        let pause = chance.chance(5) ? 12_000 : chance.number(in: 0...400)
        onLoop(after: Int64(pause) * 1_000_000) { self.end(transaction, commits: commits) }
    }

    private func end(_ transaction: String, commits: Bool) {
        guard !isOver else { return }
        guard commits else { return abort(transaction) }
        producer.commit(deadline: deadline()) { [self] result in
            guard !isOver else { return }
            switch result {
            case .success:
                transactionOracle.end(transaction, end: .committed)
                recordCommit()
                next()
            case .failure(.timedOut):
                // The transaction may have committed.
                simulator.addTrace("unknown \(transaction)")
                next()
            case .failure(let error):
                simulator.addTrace("\(transaction): \(error)")
                abort(transaction)
            }
        }
    }

    private func abort(_ transaction: String) {
        producer.abort(deadline: deadline()) { [self] result in
            guard !isOver else { return }
            switch result {
            case .success:
                transactionOracle.end(transaction, end: .aborted)
                next()
            case .failure(let error):
                simulator.addTrace("\(name) cannot abort: \(error)")
                crash()
            }
        }
    }
}
