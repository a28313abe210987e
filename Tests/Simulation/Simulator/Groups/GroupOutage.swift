// Repeatedly makes the followers of `__consumer_offsets` unreachable for 5 to 20 s while group members and manually
// assigned consumers restart. Each commits continuously and exits with commits in flight, so its successor fetches
// unstable offsets.
//
// Like librdkafka, the clients retry OffsetFetch only while the coordinator is loading; after any other error they
// never read their partitions. Invariants:
//
// 1. While the coordinator is unchanged, no OffsetFetch fails permanently.
// 2. No consumer starts below a commit that was acknowledged before its OffsetFetch.
// 3. Once the network heals, every consumer reads within seconds.

import Basics
import Broker
import ClientCore
import ClusterImage
import Environment
import KafkaProtocol

package final class GroupOutage {
    private let simulator: Simulator
    private let internet: VirtualInternet
    private let oracle: ClusterOracle
    private let machines: [Machine]
    private let slots: [OffsetReaderSlot]
    private let bootstrap = (2...4).map { SocketAddress(host: "n\($0)", port: 9092) }

    private init(seed: UInt64) {
        let simulator = Simulator(seed: seed)
        let internet = VirtualInternet(simulator)
        self.simulator = simulator
        self.internet = internet
        oracle = ClusterOracle(simulator, minInSync: 2)
        machines = (1...4).map {
            Machine(simulator, internet: internet, settings: GroupOutage.settings($0), name: "n\($0)")
        }
        slots = (0..<simulator.number(in: 2...4)).map { OffsetReaderSlot("g\($0)", joins: simulator.chance(50)) }
    }

    /// The controller is a separate node, so brokers stay registered while partitioned from each other.
    private static func settings(_ id: Int) -> [(key: String, value: String)] {
        [
            ("node.id", "\(id)"), ("cluster.id", "5L6g3nShT-eMCtK--X86sw"),
            ("process.roles", id == 1 ? "controller" : "broker"),
            ("listeners", id == 1 ? "CONTROLLER://n1:9093" : "PLAINTEXT://n\(id):9092"),
            ("controller.listener.names", "CONTROLLER"), ("controller.quorum.voters", "1@n1:9093"),
            ("offsets.topic.num.partitions", "1"), ("offsets.topic.replication.factor", "3"),
            ("min.insync.replicas", "2"),
            // Nobody leaves the in-sync set, so that commits wait for as long as the outage is.
            ("replica.lag.time.max.ms", "60000"), ("replica.socket.timeout.ms", "3000"),
            ("replica.fetch.backoff.ms", "200"),
            ("group.initial.rebalance.delay.ms", "0"), ("leader.imbalance.check.interval.seconds", "3600"),
        ]
    }

    /// Runs the scenario with one seed.
    package static func run(seed: UInt64) -> ProduceAndFetch.SimulationOutcome {
        let scenario = GroupOutage(seed: seed)
        scenario.run()
        let simulator = scenario.simulator
        return ProduceAndFetch.SimulationOutcome(
            violations: scenario.oracle.violations, trace: simulator.trace, traceHash: simulator.traceHash,
            events: simulator.eventCount, simulatedSeconds: Double(simulator.now) / 1e9)
    }

    // MARK: Phases

    private func run() {
        for machine in machines { machine.start() }
        guard makeTopics() else { return oracle.recordViolation("no topic was made") }
        for _ in 0..<simulator.number(in: 1...3) {
            pass(milliseconds: simulator.number(in: 500...8000))
            let duration = Int64(simulator.number(in: 5000...20_000)) * 1_000_000
            separate(for: duration)
            pass(milliseconds: Int(duration / 1_000_000))
            guard oracle.violations.isEmpty else { return }
        }
        internet.heal()
        for slot in slots { slot.isSettling = true }
        pass(milliseconds: 15_000)
        for slot in slots where slot.reader?.isReading != true {
            oracle.recordViolation("\(slot.group) has its partitions and does not read them")
        }
        for slot in slots where slot.acknowledged.isEmpty {
            oracle.recordViolation("\(slot.group) was never told of a commit")
        }
    }

    private var coordinator: NodeId? {
        let images = machines.dropFirst().compactMap { $0.broker?.image }
        guard images.allSatisfy({ $0.topic(named: "t") != nil }) else { return nil }
        let leaders = Set(images.map { $0.topic(named: "__consumer_offsets")?.partitions[0]?.leader })
        return images.count == 3 && leaders.count == 1 ? leaders.first ?? nil : nil
    }

    /// Creates the topics and waits until all brokers agree on the coordinator.
    private func makeTopics() -> Bool {
        let maker = ClusterClientProcess("maker", simulator, internet, oracle, bootstrap)
        let topic = CreateTopicsRequest.CreatableTopic {
            $0.name = "t"
            $0.numPartitions = Int32(OffsetReader.partitions)
            $0.replicationFactor = 1
        }
        func make() {
            let request = CreateTopicsRequest { $0.topics = [topic] }
            maker.client.request(request, to: .any, deadline: maker.client.loop.now + .seconds(5)) { _ in find() }
        }
        func find() {
            let request = FindCoordinatorRequest { $0.coordinatorKeys = ["g"] }
            maker.client.request(request, to: .any, deadline: maker.client.loop.now + .seconds(5)) { _ in
                guard self.coordinator == nil else { return }
                maker.onLoop(after: 500_000_000) { make() }
            }
        }
        maker.onLoop { make() }
        guard simulator.run(seconds: 60, until: { self.coordinator != nil }) else { return false }
        let id = machines[1].broker?.image.topic(named: "t")?.id ?? .zero
        for slot in slots { slot.topicId = id }
        pass(milliseconds: 1000)
        return true
    }

    /// Partitions the coordinator from the other brokers only.
    private func separate(for duration: Int64) {
        guard let coordinator else { return oracle.recordViolation("nobody coordinates") }
        simulator.addTrace("CUT n\(coordinator) off from its followers for \(duration / 1_000_000) ms")
        for other in 2...4 where Int32(other) != coordinator.rawValue {
            internet.close(from: "n\(coordinator)", to: "n\(other)", for: duration)
            internet.close(from: "n\(other)", to: "n\(coordinator)", for: duration)
        }
    }

    private func pass(milliseconds: Int) {
        let end = simulator.now + Int64(milliseconds) * 1_000_000
        while simulator.now < end, oracle.violations.isEmpty {
            let next = min(end, simulator.now + 50_000_000)
            simulator.after(next - simulator.now) {}
            guard simulator.run(seconds: 1, until: { self.simulator.now >= next }) else {
                return oracle.recordViolation("too much happens")
            }
            for slot in slots {
                slot.maintain(simulator) {
                    OffsetReader(
                        $0, number: $1, simulator: simulator, internet: internet, oracle: oracle, bootstrap: bootstrap)
                }
            }
        }
    }
}

/// Runs a group's consumer processes, one after another.
final class OffsetReaderSlot {
    let group: String
    /// Whether the processes are members of their group, under one static name.
    let joins: Bool
    /// The topic's id, which new versions of the requests go by.
    var topicId = Uuid.zero
    /// The highest acknowledged commit per partition.
    var acknowledged: [Int32: Int64] = [:]
    /// The present process stays.
    var isSettling = false
    private(set) var reader: OffsetReader?
    private var changesAt: Int64 = 0
    private var number = 0

    init(_ group: String, joins: Bool) {
        self.group = group
        self.joins = joins
    }

    func maintain(_ simulator: Simulator, make: (OffsetReaderSlot, Int) -> OffsetReader) {
        guard changesAt <= simulator.now, reader == nil || !isSettling else { return }
        if let reader {
            reader.end()
            self.reader = nil
            // What it has sent has arrived by then.
            changesAt = simulator.now + 300_000_000 + simulator.delay(upTo: 500_000)
        } else {
            number += 1
            reader = make(self, number)
            changesAt = simulator.now + Int64(simulator.number(in: 1000...12_000)) * 1_000_000
            reader?.begin()
        }
    }
}

/// A consumer that resumes from its group's offsets, with librdkafka's error handling.
final class OffsetReader: ClusterClientProcess {
    static let partitions = 3

    private let slot: OffsetReaderSlot
    private let internet: VirtualInternet
    private lazy var link = CoordinatorClient(client, key: slot.group)
    private var identity: (memberId: String, generation: Int32, instanceId: String?) = ("", -1, nil)
    private var offsets: [Int32: Int64] = [:]
    private var isOver = false
    /// It knows where to read each of its partitions.
    var isReading: Bool { !offsets.isEmpty }

    init(
        _ slot: OffsetReaderSlot, number: Int, simulator: Simulator, internet: VirtualInternet, oracle: ClusterOracle,
        bootstrap: [SocketAddress]
    ) {
        self.slot = slot
        self.internet = internet
        super.init("\(slot.group).\(number)", simulator, internet, oracle, bootstrap)
    }

    private var loop: any EventLoop { client.loop }

    func begin() {
        simulator.addTrace("\(name) begins, \(slot.joins ? "a member" : "by itself")")
        onLoop { self.slot.joins ? self.join() : self.fetchOffsets() }
    }

    /// Exits without leaving the group.
    func end() {
        simulator.addTrace("\(name) ends")
        isOver = true
        lifetime.isAlive = false
        internet.died(lifetime)
    }

    // MARK: Joining

    private func join() {
        let request = JoinGroupRequest {
            $0.groupId = slot.group
            $0.sessionTimeoutMs = 120_000
            $0.rebalanceTimeoutMs = 5000
            $0.groupInstanceId = "static"
            $0.protocolType = "consumer"
            $0.protocols = [JoinGroupRequest.JoinGroupRequestProtocol { $0.name = "range" }]
        }
        link.send(request, timeout: .seconds(10), deadline: .distantFuture, code: \.errorCode) { [self] result in
            guard !isOver else { return }
            guard case .success(let response) = result, !response.errorCode.isError else {
                return again { self.join() }
            }
            identity = (response.memberId, response.generationId, "static")
            sync()
        }
    }

    private func sync() {
        let request = SyncGroupRequest {
            $0.groupId = slot.group
            $0.generationId = identity.generation
            $0.memberId = identity.memberId
            $0.groupInstanceId = identity.instanceId
            $0.protocolType = "consumer"
            $0.protocolName = "range"
        }
        link.send(request, timeout: .seconds(10), deadline: .distantFuture, code: \.errorCode) { [self] result in
            guard !isOver else { return }
            guard case .success(let response) = result, !response.errorCode.isError else {
                return again { self.join() }
            }
            fetchOffsets()
        }
    }

    private func again(_ action: @escaping () -> Void) { onLoop(after: 100_000_000, action: action) }

    // MARK: Offsets

    private func fetchOffsets() {
        let known = slot.acknowledged
        let request = OffsetFetchRequest {
            $0.requireStable = true
            $0.groups = [
                OffsetFetchRequest.OffsetFetchRequestGroup {
                    $0.groupId = slot.group
                    $0.topics = [
                        OffsetFetchRequest.OffsetFetchRequestTopics {
                            $0.name = "t"
                            $0.topicId = slot.topicId
                            $0.partitionIndexes = (0..<OffsetReader.partitions).map { Int32($0) }
                        }
                    ]
                }
            ]
        }
        link.send(request, timeout: .seconds(20), deadline: .distantFuture, code: { _ in .none }) { [self] result in
            guard !isOver, case .success(let response) = result, let group = response.groups.first else { return }
            switch group.errorCode {
            case .none: read(group, known: known)
            case .coordinatorLoadInProgress: again { self.fetchOffsets() }
            default: oracle.recordViolation("\(name) is told \(group.errorCode), and never asks again")
            }
        }
    }

    private func read(_ group: OffsetFetchResponse.OffsetFetchResponseGroup, known: [Int32: Int64]) {
        for partition in group.topics.flatMap(\.partitions) {
            if partition.errorCode.isError {
                return oracle.recordViolation("\(name) is told \(partition.errorCode) of t-\(partition.partitionIndex)")
            }
            let offset = max(partition.committedOffset, 0)
            offsets[partition.partitionIndex] = offset
            guard offset < known[partition.partitionIndex] ?? 0 else { continue }
            let acknowledged = known[partition.partitionIndex] ?? 0
            oracle.recordViolation(
                "\(name) begins t-\(partition.partitionIndex) at \(offset), and was told of \(acknowledged)")
        }
        simulator.addTrace("\(name) reads \(offsets.sorted { $0.key < $1.key }.map { "\($0.key)@\($0.value)" })")
        commit()
    }

    /// Commits what it has read since, without waiting for the answer to the last commit.
    private func commit() {
        guard !isOver else { return }
        onLoop(after: 20_000_000 + simulator.delay(upTo: 200_000)) { self.commit() }
        let partition = Int32(simulator.number(in: 0...OffsetReader.partitions - 1))
        let offset = (offsets[partition] ?? 0) + 1
        offsets[partition] = offset
        let request = OffsetCommitRequest {
            $0.groupId = slot.group
            $0.memberId = identity.memberId
            $0.generationIdOrMemberEpoch = identity.generation
            $0.groupInstanceId = identity.instanceId
            $0.topics = [
                OffsetCommitRequest.OffsetCommitRequestTopic {
                    $0.name = "t"
                    $0.topicId = slot.topicId
                    $0.partitions = [
                        OffsetCommitRequest.OffsetCommitRequestPartition {
                            $0.partitionIndex = partition
                            $0.committedOffset = offset
                        }
                    ]
                }
            ]
        }
        // Sent once: a repetition would overtake later ones.
        var isFirst = true
        let once: () -> Bool = {
            defer { isFirst = false }
            return isFirst
        }
        link.send(request, while: once, timeout: .seconds(20), deadline: .distantFuture, code: { _ in .none }) {
            [self] result in
            guard case .success(let response) = result,
                response.topics.first?.partitions.first?.errorCode == ErrorCode.none
            else { return }
            slot.acknowledged[partition] = max(slot.acknowledged[partition] ?? 0, offset)
        }
    }
}
