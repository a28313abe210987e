// The transactional clients of `ClusterScenario`: writers, and a group that copies their committed records. They crash
// mid-transaction, and successors take over their transactional IDs, possibly with the other protocol version.
//
// - T1: A read-committed consumer gets each record of a committed transaction once, and none of an aborted one.
// - T2: It gets all or none of a transaction whose outcome is unknown.
// - T3: Records that it has read never change.
// - T4: No transaction stays open after the faults stop.
// - T5: Each partition is copied completely, once and in order.
//
// `TransactionStateOracle` checks the coordinators and logs.

import Basics
import Bytes
import ClientCore
import Environment
import KafkaProtocol
import Records

/// Reads committed records from the beginning of each partition.
private final class CommittedReader: ClusterClientProcess {
    private lazy var consumer = Consumer(client, settings: settings)
    let topic: String
    private(set) var values: [Int32: [String]] = [:]
    private(set) var ends: [Int32: Int64] = [:]

    init(
        _ name: String, of topic: String, internet: VirtualInternet, oracle: ClusterOracle, plan: ClusterPlan,
        partitionCount: Int
    ) {
        self.topic = topic
        super.init(name, oracle.simulator, internet, oracle, plan.bootstrap)
        start(partitionCount)
    }

    private var settings: ConsumerSettings {
        var settings = ConsumerSettings()
        settings.fetchWait = .milliseconds(300)
        settings.readsCommitted = true
        return settings
    }

    private func start(_ partitionCount: Int) {
        onLoop { [self] in
            consumer.onEvent = { [weak self] event in self?.handle(event) }
            for number in 0..<partitionCount {
                consumer.assign(TopicPartition(topic, Int32(number)), from: .zero)
            }
        }
    }

    private func handle(_ event: Consumer.Event) {
        switch event {
        case .records(let records):
            var walk = FetchedRecordIterator(records)
            while let record = try? walk.next() {
                values[records.partition.partition, default: []].append(
                    String(decoding: record.value?.array ?? [], as: UTF8.self))
            }
            consumer.release(records)
        case .end(let partition, let end): ends[partition.partition] = end.rawValue
        case .reset(let partition, let from, let to):
            oracle.recordViolation("\(name) moved in \(partition) from \(from) to \(to)")
        case .failed(let partition, let error): oracle.recordViolation("\(name) cannot read \(partition): \(error)")
        }
    }
}

final class ClusterTransactions {
    static let topic = "x"
    static let copiesTopic = "y"
    private static let topics = [topic, copiesTopic]

    /// A transactional id, with the process that has it.
    private struct ProducerSlot {
        var process: TransactionalProcess?
        var startsAt: Int64 = 0
        /// Commits of earlier processes.
        var committedInPast = 0

        var committedCount: Int { committedInPast + (process?.committedCount ?? 0) }
    }

    private let internet: VirtualInternet
    private let oracle: ClusterOracle
    private let plan: ClusterPlan
    private let chance: RandomStream
    private let transactionOracle: TransactionOracle
    let states: TransactionStateOracle
    private let partitionCount: Int
    private let adminProcess: ClusterClientProcess
    private let repeatedMarkers: RepeatedMarkers?
    private let groupProtocol: GroupProtocol
    private var writers = [ProducerSlot(), ProducerSlot()]
    private var copiers = [ProducerSlot(), ProducerSlot()]
    /// Processes whose id another one has taken over.
    private var zombies: [TransactionalProcess] = []
    private var started = 0
    /// One reader per topic runs throughout; `lastReaders` reread the topics at the end.
    private var readers: [CommittedReader] = []
    private var lastReaders: [CommittedReader] = []
    private var isEnding = false
    /// The writers are asked to stop, and nobody takes their place.
    private var areWritersStopping = false
    private var committedBefore = 0

    init(_ internet: VirtualInternet, oracle: ClusterOracle, plan: ClusterPlan) {
        self.internet = internet
        self.oracle = oracle
        self.plan = plan
        chance = RandomStream(seed: oracle.simulator.seed ^ 0x7472_616e)
        transactionOracle = TransactionOracle(oracle)
        states = TransactionStateOracle(oracle)
        partitionCount = chance.number(in: 1...3)
        groupProtocol = chance.chance(50) ? .consumer : .classic
        let adminProcess = ClusterClientProcess("o3", oracle.simulator, internet, oracle, plan.bootstrap)
        self.adminProcess = adminProcess
        repeatedMarkers = (adminProcess.client.loop as? VirtualLoop).map { [chance] loop in
            RepeatedMarkers(VersionedConnections(adminProcess.client, on: loop, internet: internet), chance: chance)
        }
        states.onEnd = { [repeatedMarkers] in repeatedMarkers?.add($0) }
    }

    func start() { adminProcess.onLoop { self.create() } }

    private func create() {
        let client = adminProcess.client
        Admin(client, timeout: .seconds(5)).createTopics(
            ClusterTransactions.topics.map { plan.topic($0, partitions: partitionCount) }
        ) { [self] result in
            let exists = { (error: ClientError?) in
                if case .refused(.topicAlreadyExists, _)? = error { true } else { error == nil }
            }
            guard case .success(let results) = result, results.allSatisfy({ exists($0.error) }) else {
                return adminProcess.onLoop(after: 300_000_000) { self.create() }
            }
            readers = makeReaders("reader")
        }
    }

    private func makeReaders(_ name: String) -> [CommittedReader] {
        ClusterTransactions.topics.map {
            CommittedReader(
                "\($0)-\(name)", of: $0, internet: internet, oracle: oracle, plan: plan, partitionCount: partitionCount)
        }
    }

    // MARK: Processes

    /// Has processes crash, and others take their ids.
    func maintain() {
        guard !readers.isEmpty, lastReaders.isEmpty else { return }
        if !isEnding { disturb() }
        for index in writers.indices where !areWritersStopping {
            maintain(&writers[index]) { name in
                let writer = TransactionalWriter(
                    name, of: "id-\(index)", internet: internet, oracle: oracle, transactionOracle: transactionOracle,
                    plan: plan, chance: chance, partitionCount: partitionCount)
                writer.mayStall = !isEnding
                writer.start()
                return writer
            }
        }
        for index in copiers.indices {
            maintain(&copiers[index]) { name in
                let copier = TransactionalCopier(
                    name, of: "copier-\(index)", internet: internet, oracle: oracle, plan: plan, chance: chance,
                    groupProtocol: groupProtocol)
                copier.mayStall = !isEnding
                copier.start()
                return copier
            }
        }
    }

    private func disturb() {
        if chance.chance(5) {
            adminProcess.onLoop { [states, repeatedMarkers] in repeatedMarkers?.sendOne { states.leaders[$0] } }
        }
        let processes = (writers + copiers).compactMap(\.process)
        guard !processes.isEmpty, chance.number(in: 0...500) == 0 else { return }
        let client = processes[chance.number(in: 0...processes.count - 1)].name
        let node = plan.nodes[chance.number(in: 0...plan.nodes.count - 1)].name
        let (from, to) = chance.chance(50) ? (client, node) : (node, client)
        let milliseconds = chance.number(in: 300...6000)
        oracle.simulator.addTrace("CUT \(from) -> \(to) for \(milliseconds) ms")
        internet.close(from: from, to: to, for: Int64(milliseconds) * 1_000_000)
    }

    private func maintain(_ slot: inout ProducerSlot, make: (String) -> TransactionalProcess) {
        let simulator = oracle.simulator
        if let process = slot.process, process.isOver {
            slot.committedInPast += process.committedCount
            slot.process = nil
            slot.startsAt = simulator.now + Int64(chance.number(in: 10...3000)) * 1_000_000
        }
        if slot.process == nil, slot.startsAt <= simulator.now {
            started += 1
            slot.process = make("x\(started)")
        } else if !isEnding, chance.number(in: 0...1000) == 0, let process = slot.process {
            if chance.chance(50) { return process.crash() }
            // The old process keeps running until it is fenced.
            simulator.addTrace("\(process.name) gets a twin")
            zombies.append(process)
            slot.process = nil
        }
    }

    private var committedCount: Int { writers.reduce(0) { $0 + $1.committedCount } }

    var state: String {
        let copied = copiers.reduce(0) { $0 + $1.committedCount }
        let ends = (lastReaders.isEmpty ? readers : lastReaders).map(\.ends)
        return "\(committedCount) committed, \(committedBefore) before the end, \(copied) copied; read up to \(ends)"
    }

    // MARK: The end

    func settle() {
        isEnding = true
        for zombie in zombies { zombie.crash() }
        for slot in writers + copiers { slot.process?.mayStall = false }
        committedBefore = committedCount
    }

    /// Some more transactions were committed, and then the writers have stopped.
    var isSettled: Bool {
        guard committedCount >= committedBefore + 3 else { return false }
        areWritersStopping = true
        let processes = writers.compactMap { $0.process as? TransactionalWriter }
        for writer in processes { writer.isEnding = true }
        return processes.allSatisfy { $0.isIdle || $0.isOver }
    }

    /// All that was committed has been read, and copied.
    func isCopied(_ end: (TopicPartition) -> Int64?) -> Bool {
        guard let written = readers.first, let copied = readers.last, isAtEnd(written, end: end) else { return false }
        return (0..<Int32(partitionCount)).allSatisfy {
            (copied.values[$0]?.count ?? 0) >= (written.values[$0]?.count ?? 0)
        }
    }

    /// All readers have read each partition to the end of its log.
    func isRead(_ end: (TopicPartition) -> Int64?) -> Bool {
        if lastReaders.isEmpty { lastReaders = makeReaders("last") }
        return (readers + lastReaders).allSatisfy { isAtEnd($0, end: end) }
    }

    private func isAtEnd(_ reader: CommittedReader, end: (TopicPartition) -> Int64?) -> Bool {
        (0..<Int32(partitionCount)).allSatisfy { number in
            end(TopicPartition(reader.topic, number)).map { reader.ends[number] == $0 } ?? false
        }
    }

    func check() {
        for (reader, last) in zip(readers, lastReaders) {
            for number in 0..<Int32(partitionCount) where reader.values[number] ?? [] != last.values[number] ?? [] {
                let was = reader.values[number] ?? []
                let now = last.values[number] ?? []
                oracle.recordViolation("T3 \(reader.topic)-\(number) was read as \(was) and is \(now)")
            }
        }
        guard let written = lastReaders.first, let copied = lastReaders.last else { return }
        transactionOracle.check(written.values.values.flatMap(\.self))
        for number in 0..<Int32(partitionCount) where written.values[number] ?? [] != copied.values[number] ?? [] {
            let difference = zip(written.values[number] ?? [], copied.values[number] ?? []).first { $0 != $1 }
            oracle.recordViolation(
                "T5 partition \(number) has \(written.values[number]?.count ?? 0) records and \(copied.values[number]?.count ?? 0)"
                    + " copies; the first that differ: \(difference.map { "\($0.0) and \($0.1)" } ?? "the last")")
        }
    }
}
