// Simulates the share coordinator. Successive leaders read and write each share partition's state, which is
// occasionally reinitialized. The broker is stopped and killed, and loses power if its topics use fsync, during
// snapshots and log pruning. Unanswered requests are resent unchanged. Every read must return exactly the stored state,
// and former leaders must be fenced.

import Basics
import Broker
import KafkaProtocol

/// Acts as all clients of one share partition's state.
final class SimulatedShareState {
    private static let retried: Set<ErrorCode> = [
        .coordinatorNotAvailable, .coordinatorLoadInProgress, .notCoordinator,
    ]

    private let simulator: Simulator
    private let peer: Peer
    private let group: String
    private var remaining: Int
    private var topicId = Uuid.zero
    private var stateEpoch: Int32 = 0
    private var leaderEpoch: Int32 = 0
    private var start: Int64 = -1
    /// The start with which the epoch began.
    private var begunAt: Int64 = -1
    /// Acknowledged offsets at or after the start offset.
    private var done: Set<Int64> = []
    private(set) var violations: [String] = []
    /// Set from the start of a graceful shutdown until the broker starts again.
    var isBrokerStopping = false

    init(_ group: String, simulator: Simulator, internet: VirtualInternet, steps: Int) {
        self.simulator = simulator
        self.group = group
        remaining = steps
        peer = Peer("leaders of \(group)", simulator: simulator, internet: internet)
    }

    var isDone: Bool { remaining <= 0 }

    func begin() {
        peer.loop.enter(after: simulator.delay(upTo: 1000)) { [self] in
            // The log of the states has small segments, of which pruning deletes some.
            let settings = [("cleanup.policy", "delete"), ("retention.ms", "-1"), ("internal.segment.bytes", "3000")]
            create("__share_group_state", partitions: 2, settings: settings) {
                self.create(self.group, partitions: 1) { self.findTopic() }
            }
        }
    }

    // MARK: Requests

    /// Sends a request until it has a result. `code` returns nil without one.
    private func call<Request: RequestMessage>(
        _ request: Request, version: Int16, code: @escaping (Request.Response) -> ErrorCode?,
        completion: @escaping (Request.Response, ErrorCode) -> Void
    ) {
        let again = { [self] in
            peer.loop.enter(after: 20_000_000 + simulator.delay(upTo: 20_000)) {
                self.call(request, version: version, code: code, completion: completion)
            }
        }
        guard peer.isConnected else { return peer.connect { _ in again() } }
        peer.call(request, version: version) { response in
            guard let response, let code = code(response), !SimulatedShareState.retried.contains(code) else {
                return again()
            }
            completion(response, code)
        }
    }

    private func create(
        _ name: String, partitions: Int32, settings: [(String, String)] = [], completion: @escaping () -> Void
    ) {
        let request = CreateTopicsRequest {
            $0.topics = [
                CreateTopicsRequest.CreatableTopic {
                    $0.name = name
                    $0.numPartitions = partitions
                    $0.replicationFactor = 1
                    $0.configs = settings.map { key, value in
                        CreateTopicsRequest.CreatableTopicConfig {
                            $0.name = key
                            $0.value = value
                        }
                    }
                }
            ]
        }
        let result = { [self] (response: CreateTopicsResponse) -> ErrorCode? in
            let code = response.topics.first?.errorCode
            // As in Kafka, a broker in controlled shutdown gets no new partitions.
            return code == .invalidReplicationFactor && isBrokerStopping ? nil : code
        }
        call(request, version: 7, code: result) { [self] _, code in
            if code != .none, code != .topicAlreadyExists { recordViolation("the topic \(name) is not made: \(code)") }
            completion()
        }
    }

    private func findTopic() {
        let request = MetadataRequest { $0.topics = [MetadataRequest.MetadataRequestTopic { $0.name = group }] }
        call(request, version: 12, code: { $0.topics.first?.errorCode == ErrorCode.none ? ErrorCode.none : nil }) {
            response, _ in
            self.topicId = response.topics.first?.topicId ?? .zero
            self.findCoordinator()
        }
    }

    private func findCoordinator() {
        let request = FindCoordinatorRequest {
            $0.keyType = 2
            $0.coordinatorKeys = ["\(group):\(topicId):0"]
        }
        call(request, version: 6, code: { $0.coordinators.first?.errorCode }) { _, _ in self.initialize() }
    }

    // MARK: Steps

    private func next() {
        remaining -= 1
        guard !isDone else { return }
        peer.loop.enter(after: simulator.delay(upTo: 5000)) { [self] in
            switch simulator.number(in: 0...20) {
            case 0: initialize()
            case 20: repeatInitialization()
            case 1...3: read(asNewLeader: true)
            case 4...7: read(asNewLeader: false)
            case 8...9: writeLate()
            default: write()
            }
        }
    }

    private func recordViolation(_ text: String) { violations.append("\(group): \(text)") }

    private func initialize() {
        stateEpoch += 1
        start = stateEpoch == 1 ? -1 : Int64(simulator.number(in: 0...20))
        begunAt = start
        done = []
        sendInitialization { [self] code in
            simulator.addTrace("\(group) begins at \(start) in epoch \(stateEpoch): \(code)")
            if code != .none { recordViolation("a new epoch is refused with \(code)") }
        }
    }

    /// Repeats the epoch's initialization request, which must have no effect.
    private func repeatInitialization() {
        sendInitialization { [self] code in
            simulator.addTrace("\(group) got the call that begins epoch \(stateEpoch) again: \(code)")
            if code != .none { recordViolation("a repeated call is refused with \(code)") }
        }
    }

    private func sendInitialization(check: @escaping (ErrorCode) -> Void) {
        let request = InitializeShareGroupStateRequest { [self] in
            $0.groupId = group
            $0.topics = [
                InitializeShareGroupStateRequest.InitializeStateData {
                    $0.topicId = topicId
                    $0.partitions = [
                        InitializeShareGroupStateRequest.PartitionData {
                            $0.stateEpoch = stateEpoch
                            $0.startOffset = begunAt
                        }
                    ]
                }
            ]
        }
        call(request, version: 0, code: { $0.results.first?.partitions.first?.errorCode }) { [self] _, code in
            check(code)
            next()
        }
    }

    private func read(asNewLeader: Bool) {
        if asNewLeader { leaderEpoch += 1 }
        let request = ReadShareGroupStateRequest { [self] in
            $0.groupId = group
            $0.topics = [
                ReadShareGroupStateRequest.ReadStateData {
                    $0.topicId = topicId
                    $0.partitions = [ReadShareGroupStateRequest.PartitionData { $0.leaderEpoch = leaderEpoch }]
                }
            ]
        }
        call(request, version: 0, code: { $0.results.first?.partitions.first?.errorCode }) { [self] response, code in
            guard code == .none, let found = response.results.first?.partitions.first else {
                return recordViolation("the leader of epoch \(leaderEpoch) may not read: \(code)")
            }
            let offsets = found.stateBatches.flatMap { Array($0.firstOffset...$0.lastOffset) }
            simulator.addTrace("\(group) reads \(found.startOffset) and \(offsets.count) done in epoch \(leaderEpoch)")
            if found.startOffset != start || found.stateEpoch != stateEpoch || offsets != done.sorted() {
                recordViolation(
                    "stored \(start) with \(done.sorted()) in epoch \(stateEpoch), and read \(found.startOffset) with \(offsets) "
                        + "in epoch \(found.stateEpoch)")
            }
            next()
        }
    }

    private func write() {
        let first = max(start, 0) + Int64(simulator.number(in: 0...30))
        let last = first + Int64(simulator.number(in: 0...5))
        start = max(start, 0) + Int64(simulator.number(in: 0...4))
        done = done.union(first...last).filter { $0 >= start }
        write(start, range: first...last, epoch: leaderEpoch) { [self] code in
            if code != .none { recordViolation("the leader of epoch \(leaderEpoch) may not write: \(code)") }
        }
    }

    /// A former leader writes what it has done.
    private func writeLate() {
        guard leaderEpoch > 0 else { return write() }
        write(start + 50, range: start + 60...start + 70, epoch: leaderEpoch - 1) { [self] code in
            if code != .fencedLeaderEpoch {
                recordViolation("the leader of epoch \(leaderEpoch - 1) writes after its successor: \(code)")
            }
        }
    }

    private func write(_ start: Int64, range: ClosedRange<Int64>, epoch: Int32, check: @escaping (ErrorCode) -> Void) {
        let request = WriteShareGroupStateRequest { [self] in
            $0.groupId = group
            $0.topics = [
                WriteShareGroupStateRequest.WriteStateData {
                    $0.topicId = topicId
                    $0.partitions = [
                        WriteShareGroupStateRequest.PartitionData {
                            $0.stateEpoch = stateEpoch
                            $0.leaderEpoch = epoch
                            $0.startOffset = start
                            $0.stateBatches = [
                                WriteShareGroupStateRequest.StateBatch {
                                    $0.firstOffset = range.lowerBound
                                    $0.lastOffset = range.upperBound
                                    $0.deliveryState = 2
                                    $0.deliveryCount = 1
                                }
                            ]
                        }
                    ]
                }
            ]
        }
        call(request, version: 1, code: { $0.results.first?.partitions.first?.errorCode }) { [self] _, code in
            simulator.addTrace("\(group) stores \(start) and \(range) in epoch \(epoch): \(code)")
            check(code)
            next()
        }
    }
}

/// Runs the scenario with one seed.
package enum ShareStates {
    package static func run(seed: UInt64) -> ProduceAndFetch.SimulationOutcome {
        let simulator = Simulator(seed: seed)
        let internet = VirtualInternet(simulator)
        internet.breakChance = simulator.chance(30) ? 1 : 0
        let syncs = simulator.chance(40)
        let machine = Machine(
            simulator, internet: internet,
            settings: [
                ("log.retention.check.interval.ms", "\(simulator.number(in: 20...500))"),
                ("share.coordinator.snapshot.update.records.per.snapshot", "\(simulator.number(in: 0...6))"),
                ("share.coordinator.state.topic.prune.interval.ms", "\(simulator.number(in: 20...500))"),
                ("share.coordinator.cold.partition.snapshot.interval.ms", "\(simulator.number(in: 20...500))"),
                ("log.durability", syncs ? "fsync" : "page-cache"),
            ])
        let states = (0..<simulator.number(in: 1...5)).map { number in
            SimulatedShareState(
                "s\(number)", simulator: simulator, internet: internet, steps: simulator.number(in: 20...120))
        }
        var violations: [String] = []
        machine.start()
        for state in states { state.begin() }
        for _ in 0..<simulator.number(in: 0...5) {
            let moment = simulator.now + 100_000_000 + simulator.delay(upTo: 500_000)
            _ = simulator.run(seconds: 2, until: { simulator.now >= moment })
            if simulator.chance(30), machine.isServing {
                for state in states { state.isBrokerStopping = true }
                machine.stop()
            } else {
                machine.kill(power: syncs && simulator.chance(50))
            }
            _ = simulator.run(seconds: 1, until: { simulator.chance(1) })
            for state in states { state.isBrokerStopping = false }
            if machine.failure == nil { machine.start() }
            if let failure = machine.failure {
                violations.append(failure)
                break
            }
        }
        internet.breakChance = 0
        if !simulator.run(seconds: 60, until: { states.allSatisfy { $0.isDone || !$0.violations.isEmpty } }) {
            violations.append("the leaders do not come to an end")
        }
        violations += states.flatMap(\.violations)
        return ProduceAndFetch.SimulationOutcome(
            violations: violations, trace: simulator.trace, traceHash: simulator.traceHash,
            events: simulator.eventCount, simulatedSeconds: Double(simulator.now) / 1e9)
    }
}
