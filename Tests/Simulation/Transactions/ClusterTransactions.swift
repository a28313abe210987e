// Clients of transactions in a world of clusters: writers, and a group that copies what they have committed. They crash in the middle, and
// others take over their transactional ids, perhaps in the other protocol.
//
// T1   a reader of committed records gets all records of a committed transaction, once each, and none of an aborted one
// T2   of a transaction whose end is unknown it gets all or none
// T3   what it has read stays so for ever
// T4   no transaction stays open when the faults have stopped
// T5   each partition is copied whole, once and in order
//
// `TransactionStateOracle` has those of the coordinators and logs.

import Basics
import Bytes
import Client
import Environment
import Records
import WireProtocol

/// Reads committed records from the beginning of each partition.
private final class CommittedReader: ClusterClientProcess {
    private lazy var consumer = Consumer(client, settings)
    let topic: String
    private(set) var values: [Int32: [String]] = [:]
    private(set) var ends: [Int32: Int64] = [:]

    init(
        _ name: String, of topic: String, _ internet: VirtualInternet, _ oracle: ClusterOracle, _ plan: ClusterPlan,
        _ partitionCount: Int
    ) {
        self.topic = topic
        super.init(name, oracle.world, internet, oracle, plan.bootstrap)
        start(partitionCount)
    }

    private var settings: ConsumerSettings {
        var settings = ConsumerSettings()
        settings.fetchWait = .milliseconds(300)
        settings.readsCommitted = true
        return settings
    }

    private func start(_ partitionCount: Int) {
        inside { [self] in
            consumer.onEvent = { [weak self] event in self?.take(event) }
            for number in 0..<partitionCount {
                consumer.assign(TopicPartition(topic, Int32(number)), from: .zero)
            }
        }
    }

    private func take(_ event: Consumer.Event) {
        switch event {
        case .records(let records):
            var walk = RecordWalk(records)
            while let record = try? walk.next() {
                values[records.partition.partition, default: []].append(String(decoding: record.value?.array ?? [], as: UTF8.self))
            }
            consumer.release(records)
        case .end(let partition, let end): ends[partition.partition] = end.rawValue
        case .reset(let partition, let from, let to): oracle.violate("\(name) moved in \(partition) from \(from) to \(to)")
        case .failed(let partition, let error): oracle.violate("\(name) cannot read \(partition): \(error)")
        }
    }
}

/// The transactional clients of a world.
final class ClusterTransactions {
    static let topic = "x"
    static let copiesTopic = "y"
    private static let topics = [topic, copiesTopic]

    /// A transactional id, with the process that has it.
    private struct Seat {
        var process: TransactionalProcess?
        var startsAt: Int64 = 0
        /// Commits of earlier processes.
        var committedInPast = 0

        var committedCount: Int { committedInPast + (process?.committedCount ?? 0) }
    }

    private let internet: VirtualInternet
    private let oracle: ClusterOracle
    private let plan: ClusterPlan
    private let chance: Chance
    private let truth: TransactionOracle
    let states: TransactionStateOracle
    private let partitionCount: Int
    private let maker: ClusterClientProcess
    private let repeatedMarkers: RepeatedMarkers?
    private let groupProtocol: GroupProtocol
    private var writers = [Seat(), Seat()]
    private var copiers = [Seat(), Seat()]
    /// Processes whose id another one has taken over.
    private var twins: [TransactionalProcess] = []
    private var started = 0
    /// They read from the beginning, and when all is over, each topic.
    private var readers: [CommittedReader] = []
    private var lastReaders: [CommittedReader] = []
    private var isEnding = false
    /// The writers are asked to stop, and nobody takes their place.
    private var areWritersStopping = false
    private var committedBefore = 0

    init(_ internet: VirtualInternet, _ oracle: ClusterOracle, _ plan: ClusterPlan) {
        (self.internet, self.oracle, self.plan) = (internet, oracle, plan)
        chance = Chance(seed: oracle.world.seed ^ 0x7472_616e)
        truth = TransactionOracle(oracle)
        states = TransactionStateOracle(oracle)
        partitionCount = chance.number(in: 1...3)
        groupProtocol = chance.chance(50) ? .consumer : .classic
        let maker = ClusterClientProcess("o3", oracle.world, internet, oracle, plan.bootstrap)
        self.maker = maker
        repeatedMarkers = (maker.client.loop as? VirtualLoop).map { [chance] loop in
            RepeatedMarkers(VersionedConnections(maker.client, on: loop, internet), chance)
        }
        states.onEnd = { [repeatedMarkers] in repeatedMarkers?.add($0) }
    }

    func start() { maker.inside { self.create() } }

    private func create() {
        let client = maker.client
        Admin(client, timeout: .seconds(5)).createTopics(
            ClusterTransactions.topics.map { plan.topic($0, partitions: partitionCount) }
        ) { [self] result in
            let exists = { (error: ClientError?) in
                if case .refused(.topicAlreadyExists, _)? = error { true } else { error == nil }
            }
            guard case .success(let results) = result, results.allSatisfy({ exists($0.error) }) else {
                return maker.inside(after: 300_000_000) { self.create() }
            }
            readers = makeReaders("reader")
        }
    }

    private func makeReaders(_ name: String) -> [CommittedReader] {
        ClusterTransactions.topics.map { CommittedReader("\($0)-\(name)", of: $0, internet, oracle, plan, partitionCount) }
    }

    // MARK: Processes

    /// Has processes crash, and others take their ids.
    func maintain() {
        guard !readers.isEmpty, lastReaders.isEmpty else { return }
        if !isEnding { disturb() }
        for index in writers.indices where !areWritersStopping {
            maintain(&writers[index]) { name in
                let writer = TransactionalWriter(
                    name, of: "id-\(index)", internet, oracle, truth, plan, chance, partitionCount: partitionCount)
                writer.mayStall = !isEnding
                writer.start()
                return writer
            }
        }
        for index in copiers.indices {
            maintain(&copiers[index]) { name in
                let copier = TransactionalCopier(name, of: "copier-\(index)", internet, oracle, plan, chance, groupProtocol)
                copier.mayStall = !isEnding
                copier.start()
                return copier
            }
        }
    }

    private func disturb() {
        if chance.chance(5) { maker.inside { [states, repeatedMarkers] in repeatedMarkers?.sendOne { states.leaders[$0] } } }
        let processes = (writers + copiers).compactMap(\.process)
        guard !processes.isEmpty, chance.number(in: 0...500) == 0 else { return }
        let client = processes[chance.number(in: 0...processes.count - 1)].name
        let node = plan.nodes[chance.number(in: 0...plan.nodes.count - 1)].name
        let (from, to) = chance.chance(50) ? (client, node) : (node, client)
        let milliseconds = chance.number(in: 300...6000)
        oracle.world.addTrace("CUT \(from) -> \(to) for \(milliseconds) ms")
        internet.close(from: from, to: to, for: Int64(milliseconds) * 1_000_000)
    }

    private func maintain(_ seat: inout Seat, _ make: (String) -> TransactionalProcess) {
        let world = oracle.world
        if let process = seat.process, process.isOver {
            seat.committedInPast += process.committedCount
            seat.process = nil
            seat.startsAt = world.now + Int64(chance.number(in: 10...3000)) * 1_000_000
        }
        if seat.process == nil, seat.startsAt <= world.now {
            started += 1
            seat.process = make("x\(started)")
        } else if !isEnding, chance.number(in: 0...1000) == 0, let process = seat.process {
            if chance.chance(50) { return process.crash() }
            // It goes on until it learns that another one has its id.
            world.addTrace("\(process.name) gets a twin")
            twins.append(process)
            seat.process = nil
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
        for twin in twins { twin.crash() }
        for seat in writers + copiers { seat.process?.mayStall = false }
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
        guard let written = readers.first, let copied = readers.last, isAtEnd(written, end) else { return false }
        return (0..<Int32(partitionCount)).allSatisfy { (copied.values[$0]?.count ?? 0) >= (written.values[$0]?.count ?? 0) }
    }

    /// All readers have read each partition to the end of its log.
    func isRead(_ end: (TopicPartition) -> Int64?) -> Bool {
        if lastReaders.isEmpty { lastReaders = makeReaders("last") }
        return (readers + lastReaders).allSatisfy { isAtEnd($0, end) }
    }

    private func isAtEnd(_ reader: CommittedReader, _ end: (TopicPartition) -> Int64?) -> Bool {
        (0..<Int32(partitionCount)).allSatisfy { number in
            end(TopicPartition(reader.topic, number)).map { reader.ends[number] == $0 } ?? false
        }
    }

    func check() {
        for (reader, last) in zip(readers, lastReaders) {
            for number in 0..<Int32(partitionCount) where reader.values[number] ?? [] != last.values[number] ?? [] {
                let (was, now) = (reader.values[number] ?? [], last.values[number] ?? [])
                oracle.violate("T3 \(reader.topic)-\(number) was read as \(was) and is \(now)")
            }
        }
        guard let written = lastReaders.first, let copied = lastReaders.last else { return }
        truth.check(written.values.values.flatMap(\.self))
        for number in 0..<Int32(partitionCount) where written.values[number] ?? [] != copied.values[number] ?? [] {
            let difference = zip(written.values[number] ?? [], copied.values[number] ?? []).first { $0 != $1 }
            oracle.violate(
                "T5 partition \(number) has \(written.values[number]?.count ?? 0) records and \(copied.values[number]?.count ?? 0)"
                    + " copies; the first that differ: \(difference.map { "\($0.0) and \($0.1)" } ?? "the last")")
        }
    }
}
